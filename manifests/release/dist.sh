#!/usr/bin/env bash
# Writes the release files, which docs/develop/releasing.md lists. The same programs always give the same files.
#   dist.sh PROGRAMS[:PROGRAMS...] OUTPUT    one directory of programs for each architecture
#
# KVORUM_GZIP_LEVEL    1 (fastest) to 9 (default: 6)
# KVORUM_REGISTRY      where the images will be published, for the charts and install.yaml
# KVORUM_RELEASE_URL   where the files will be published, for the krew manifest
# KVORUM_SOURCE_URL    where this commit can be browsed, for links to the manual
source "$(dirname "$0")/lib.sh"

release_url=${KVORUM_RELEASE_URL:-https://example.com/kvorum/v$version}

main() {
  [[ $# == 2 ]] || fail "usage: dist.sh PROGRAMS[:PROGRAMS...] OUTPUT"
  check_url RELEASE_URL "$release_url" "https://example.com/kvorum/v$version"
  [[ -z ${KVORUM_REGISTRY:-} ]] || check_registry "$KVORUM_REGISTRY"
  local prefix=${KVORUM_REGISTRY:+${KVORUM_REGISTRY%/}/}
  local output=$2 directories programs machine architecture name
  IFS=: read -ra directories <<<"$1"
  mkdir "$work/output"
  krew_header >"$work/output/kvorum.yaml"
  for programs in "${directories[@]}"; do
    machine=$(machine_of "$programs/kvorum")
    architecture=$(architecture_of "$machine")
    name=kvorum-$version-linux-$architecture
    [[ ! -e $work/$name ]] || fail "two directories have programs for $architecture"
    write_archive "$programs" "$machine" "$name"
    write_bench_archive "$programs" "$machine" "kvorum-bench-$version-linux-$architecture"
    package_images "$programs" "$work/output" "$prefix"
    write_etcd_archive "$work/$name/bin" "etcd-v$etcd_tag-linux-$architecture"
    write_packages "$work/$name/bin" "$machine" "$architecture"
    write_sbom "$machine" >"$work/output/$name.cdx.json"
    krew_platform "$architecture" "$name" >>"$work/output/kvorum.yaml"
  done
  package_charts "$work/output" "$prefix"
  (cd "$work/output" && sha256sum -- *) >"$work/SHA256SUMS"
  mkdir -p -- "$output"
  mv -- "$work"/output/* "$work/SHA256SUMS" "$output"
  echo "Wrote to $output:"
  cat -- "$output/SHA256SUMS"
}

write_archive() {
  local programs=$1 machine=$2 name=$3 directory=$work/$3 program
  mkdir -p "$directory/bin"
  for program in kvorum kvorumctl kvorum-operator kubectl-kvorum; do
    install_program "$machine" "$programs/$program" "$directory/bin"
  done
  ln -s kubectl-kvorum "$directory/bin/kubectl_complete-kvorum"
  install -m 644 "$root/LICENSE" "$directory"
  sed 's#manifests/samples/##' "$root/manifests/samples/three-members.yaml" >"$directory/three-members.yaml"
  pack "$work/output/$name.tar.gz" --directory "$work" "$name"
}

write_bench_archive() {
  local programs=$1 machine=$2 name=$3
  mkdir -p "$work/$name/bin"
  install_program "$machine" "$programs/kvorum-bench" "$work/$name/bin"
  install -m 644 "$root/LICENSE" "$work/$name"
  pack "$work/output/$name.tar.gz" --directory "$work" "$name"
}

# print_page PAGE: prints a page of the manual for use outside it. Links to other files lead to SOURCE_URL, or
# become plain text.
print_page() {
  local replacement='\1'
  [[ -z $source_url ]] || replacement="[\\1](${source_url%/}/${1%/*}/\\2)"
  sed -E "s|\[([^]]*)\]\(([^#:)][^:)]*)\)|$replacement|g" "$root/$1"
}

# Installers extract or copy single files, so the programs are copies and not links.
write_etcd_archive() {
  local programs=$1 name=$2 directory=$work/$2
  mkdir "$directory"
  cp "$programs/kvorum" "$directory/etcd"
  cp "$programs/kvorumctl" "$directory/etcdctl"
  cp "$programs/kvorumctl" "$directory/etcdutl"
  install -m 644 "$root/LICENSE" "$directory"
  print_page docs/hosts/install.md >"$directory/README.md"
  print_page docs/reference/kvorumctl.md >"$directory/README-etcdctl.md"
  print_page docs/hosts/snapshots.md >"$directory/README-etcdutl.md"
  mkdir "$directory/Documentation"
  { print_page docs/reference/server.md && echo && print_page docs/reference/flags.md; } >"$directory/Documentation/configuration.md"
  pack "$work/output/$name.tar.gz" --directory "$work" "$name"
}

# cargo-deb reads a Cargo manifest. This one has no dependencies, so it builds and downloads nothing.
write_packages() (
  local programs=$1 machine=$2 architecture=$3
  mkdir -p "$work/package-$machine/debian"
  cd "$work/package-$machine" || exit
  cp "$programs"/{kvorum,kvorumctl} "$root"/manifests/release/packages/* "$root"/{LICENSE,rust-toolchain.toml} .
  print_page docs/hosts/install.md >install-on-hosts.md
  cp after-install.sh debian/postinst
  cp before-remove.sh debian/prerm
  touch lib.rs
  cat - deb.toml >Cargo.toml <<END
[workspace]
[lib]
path = "lib.rs"
[package]
name = "kvorum"
version = "$version"
edition = "2024"
license = "Apache-2.0"
description = "Replicated key-value store that replaces etcd"
END
  export CARGO_TARGET_DIR=$PWD/target
  cargo-deb --quiet --offline --no-build --no-strip --fast --target "$machine-unknown-linux-gnu" \
    --output "$work/output/kvorum_$version-1_$architecture.deb" >/dev/null
  rpmbuild --quiet -bb --target "$machine" --define "package_version $version" --define "_topdir $PWD/rpm" \
    --define "_sourcedir $PWD" --define "_dbpath $PWD/rpm/db" --define "_binary_payload w$gzip_level.gzdio" kvorum.spec >/dev/null
  mv "rpm/RPMS/$machine"/*.rpm "$work/output"
)

# Prints a CycloneDX list of the crates that are linked into the programs.
write_sbom() {
  (cd "$root" && cargo tree --quiet --locked --package kvorum --target "$1-unknown-linux-gnu" \
    --edges normal,no-proc-macro --prefix none --format '{p}|{l}|') |
    jq --raw-input --null-input --arg version "$version" '
      [inputs | capture("^(?<name>[^ ]+) v(?<version>[^ |]+)(?<path> \\(/)?[^|]*\\|(?<license>[^|]*)")] | unique
      | map(select(.name != "kvorum") | {type: "library", name, version}
          + if .path then {} else {purl: "pkg:cargo/\(.name)@\(.version | @uri)"} end
          + if .license == "" then {} else {licenses: [{expression: (.license | gsub(" */ *"; " OR "))}]} end)
      | {bomFormat: "CycloneDX", specVersion: "1.5", version: 1, components: .,
         metadata: {component: {type: "application", name: "kvorum", version: $version}}}'
}

krew_header() {
  cat <<END
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: kvorum
spec:
  version: v$version
  shortDescription: Operate Kvorum clusters
  description: Shows the status of the etcd-compatible clusters that the Kvorum operator manages, and operates them.
  platforms:
END
}

krew_platform() {
  local architecture=$1 name=$2
  cat <<END
    - selector:
        matchLabels: {os: linux, arch: $architecture}
      uri: ${release_url%/}/$name.tar.gz
      sha256: $(sha256sum <"$work/output/$name.tar.gz" | cut -d ' ' -f 1)
      files:
        - {from: $name/bin/kubectl-kvorum, to: .}
        - {from: $name/LICENSE, to: .}
      bin: kubectl-kvorum
END
}

main "$@"

#!/usr/bin/env bash
# Tests the archives and the descriptions of the release files, and runs the programs in them: archive.sh FILES
source "$(dirname "$0")/lib.sh"
files=$(realpath "${1:?usage: archive.sh FILES}")
cd "$work" || exit

cut -c 67- "$files/SHA256SUMS" | xargs --delimiter '\n' -I {} ln -s "$files/{}" .
ln -s "$files/SHA256SUMS" .
sha256sum --check --strict --quiet SHA256SUMS
for chart in "$root"/charts/*; do
  helm lint --strict --quiet "${chart##*/}-$version.tgz"
done
prints "kvorum-operator:$version" grep image: install.yaml

for archive in "kvorum-$version"-linux-*.tar.gz; do
  name=${archive%.tar.gz}
  architecture=${name##*-}
  tar -xzf "$archive"
  tar -xzf "etcd-v$etcd_tag-linux-$architecture.tar.gz"
  tar -xzf "kvorum-bench-$version-linux-$architecture.tar.gz"
  ! grep -rE --include '*.md' '\]\([^#:)][^:)]*\)' "etcd-v$etcd_tag-linux-$architecture" ||
    fail "the archive's pages link to files that it lacks"
  cmp "$name/LICENSE" "$root/LICENSE"
  for program in {"$name","kvorum-bench-$version-linux-$architecture"}/bin/* "etcd-v$etcd_tag-linux-$architecture"/etcd{,ctl,utl}; do
    [[ $(readelf --sections "$program") != *.debug_info* ]] || fail "$program has debug information"
    prints .symtab readelf --sections "$program"
    machine=$(machine_of "$program")
    prints "$architecture" architecture_of "$machine"
  done
  # Other files have the programs of the calling test, with this machine's glibc.
  if [[ -n ${KVORUM_RELEASE_FILES:-} ]]; then
    for program in "$name"/bin/*; do
      ! may_copy_slowly "$program" || fail "$program has an old glibc: run 'tests/tools/install.sh glibc', and build again"
    done
  fi
  prints "$(sha256sum <"$archive" | cut -d ' ' -f 1)" grep -A 1 "/$archive\$" kvorum.yaml
  prints "$architecture" dpkg-deb --field "kvorum_$version-1_$architecture.deb" Architecture
  prints "$machine" rpm --query --package --queryformat '%{ARCH}' "kvorum-$version-1.$machine.rpm"
  prints "pkg:cargo/openraft@" jq -r '.components[].purl' "$name.cdx.json"
  jq -e '.components | all(.licenses and .name != "proptest")' "$name.cdx.json" >/dev/null ||
    fail "the SBOM lacks a license or lists a test dependency"
done

installed=$PWD/kvorum-$version-linux-$host_architecture
prints status "$installed/bin/kubectl_complete-kvorum" sta
"$root/tests/packaging/dist/cluster.sh" "$installed/bin" "$installed/three-members.yaml"
"$root/tests/packaging/dist/examine.sh" "$installed/bin"

prints "put, 100 clients" "kvorum-bench-$version-linux-$host_architecture/bin/kvorum-bench" versus-etcd \
  --kvorum "$installed/bin/kvorum" --kvorum-only --rows put-100 --rounds 1 --seconds 30 --scale 0.01

etcd=$PWD/etcd-v$etcd_tag-linux-$host_architecture
prints "etcd Version: $etcd_version" "$etcd/etcd" --version
prints "etcdctl version: $etcd_version" "$etcd/etcdctl" version
prints "etcdutl version: $etcd_version" "$etcd/etcdutl" version
"$root/tests/packaging/dist/server.sh" "$etcd"/etcd{,ctl,utl}

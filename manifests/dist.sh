#!/usr/bin/env bash
# Writes the release files: an archive of the stripped programs, both charts, install.yaml and SHA256SUMS.
#   dist.sh PROGRAMS OUTPUT    both are directories; the programs must be built for this machine
#
# KVORUM_GZIP_LEVEL   1 (fastest) to 9 (default: 6)
source "$(dirname "$0")/images/archive.sh"
source "$(dirname "$0")/release.sh"

main() {
  [[ $# == 2 ]] || fail "usage: dist.sh PROGRAMS OUTPUT"
  local programs=$1 output=$2 name
  name=kvorum-$version-linux-$(architecture)
  mkdir "$work/output"
  collect_files "$programs" "$work/$name"
  # The same programs always give the same archive.
  tar --create --sort name --mtime 2000-01-01T00:00Z --owner 0 --group 0 --numeric-owner --directory "$work" "$name" |
    gzip --no-name "-$gzip_level" >"$work/output/$name.tar.gz"
  package_charts "$work/output"
  (cd "$work/output" && sha256sum -- *) >"$work/SHA256SUMS"
  mkdir -p -- "$output"
  mv -- "$work"/output/* "$work/SHA256SUMS" "$output"
  echo "Wrote to $output:"
  cat -- "$output/SHA256SUMS"
}

collect_files() {
  local programs=$1 directory=$2 program
  mkdir -p "$directory/bin"
  for program in kvorum kvorumctl kvorum-operator kubectl-kvorum; do
    [[ -x $programs/$program ]] || fail "$programs/$program is missing: run 'make build'"
    [[ $(readelf --program-headers "$programs/$program") != *INTERP* ]] ||
      fail "$programs/$program is not statically linked: unset RUSTFLAGS and rebuild it"
    strip -o "$directory/bin/$program" "$programs/$program"
  done
  chmod 755 "$directory"/bin/*
  ln -s kubectl-kvorum "$directory/bin/kubectl_complete-kvorum"
  install -m 644 "$root/LICENSE" "$directory"
  sed 's#manifests/samples/##' "$root/manifests/samples/three-members.yaml" >"$directory/three-members.yaml"
}

main "$@"

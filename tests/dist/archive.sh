#!/usr/bin/env bash
# Tests the files of `make dist`, and runs a cluster from the archive: archive.sh PROGRAMS
source "$(dirname "$0")/lib.sh"
programs=$(realpath "${1:?usage: archive.sh PROGRAMS}")
cd "$work" || exit

refuses "absent/kvorum is missing" "$root/manifests/dist.sh" absent "release files"
[[ ! -e "release files" ]] || fail "a failed run wrote output"
"$root/manifests/dist.sh" "$programs" "release files"
cd "release files" || exit
sha256sum --check --strict --quiet SHA256SUMS
for file in *.tar.gz *.tgz install.yaml; do
  prints "  $file" cat SHA256SUMS
done
helm lint --strict --quiet "kvorum-operator-$version.tgz" "kvorum-cluster-$version.tgz"
prints "image: kvorum-operator:$version" grep image: install.yaml

tar -xzf "kvorum-$version"-linux-*.tar.gz --strip-components 1
cmp LICENSE "$root/LICENSE"
for program in bin/*; do
  [[ ! $(readelf --sections "$program") =~ \.symtab|\.debug_info ]] || fail "$program is not stripped"
done
prints status bin/kubectl_complete-kvorum sta
"$root/tests/dist/cluster.sh" "$PWD/bin" "$PWD/three-members.yaml"

#!/usr/bin/env bash
# Uploads the released images and charts to a registry on loopback, and pulls them as a node and Helm do: pull.sh FILES
source "$(dirname "$0")/lib.sh"
source "$root/manifests/release/registry.sh"
files=$(realpath "${1:?usage: pull.sh FILES}")
isolate "$files"
cd "$work" || exit
start_registry
KVORUM_PLAIN_HTTP=1 use_registry "$host/team"
mapfile -t archives < <(cut -c 67- "$files/SHA256SUMS" | grep -E "^kvorum-$version-linux-[a-z0-9]+\.tar\.gz$")
((${#archives[@]} != 0)) || fail "$files has no archive of the programs"

for image in "${release_images[@]}"; do
  name=${image%:*}
  combine "$files" "$name" >/dev/null
  push_image "$image"
  for archive in "${archives[@]}"; do
    directory=${archive%.tar.gz}
    pull_image "$image" "${directory##*-}" "$name-$directory"
    tar -xzOf "$files/$archive" "$directory/bin/${name/etcd/kvorum}" | cmp - "$name-$directory/usr/local/bin/$name" ||
      fail "the image $image and $archive have different programs"
  done
done
for chart in "$root"/charts/*; do
  name=${chart##*/}
  push_chart "$files" "$name"
  helm pull --plain-http "oci://$registry/charts/$name" --version "$version"
  cmp "$name-$version.tgz" "$files/$name-$version.tgz"
done
echo "ok: the pulled images have the programs of the archives, and the pulled charts are the released ones"

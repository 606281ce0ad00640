#!/usr/bin/env bash
# Unpacks the release files in DIRECTORY/files to DIRECTORY/programs and DIRECTORY/images: unpack.sh DIRECTORY
source "$(dirname "$0")/../../manifests/release/lib.sh"
cd "${1:?usage: unpack.sh DIRECTORY}" || exit
[[ $(id -u) == 0 ]] || fail "the release check needs root, for Kubernetes and the packages"

architecture=$(architecture_of "$(uname -m)")
mkdir programs images
for name in kvorum kvorum-bench; do
  tar -xzf "files/$name-$version-linux-$architecture.tar.gz" --directory programs --strip-components 2 --wildcards '*/bin/*'
done
for image in "${release_images[@]}"; do
  gzip --decompress <"files/$(image_file "${image%:*}" "$architecture")" >"images/${image%:*}.tar"
done

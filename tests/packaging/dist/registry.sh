#!/usr/bin/env bash
# Tests `make push` against a registry on loopback, and pulls everything back: registry.sh PROGRAMS[:PROGRAMS...]
source "$(dirname "$0")/lib.sh"
programs=$(absolute "${1:?usage: registry.sh PROGRAMS[:PROGRAMS...]}")
isolate "$@"
cd "$work" || exit

start_registry
registry=$host/team/db
push=$root/manifests/release/push.sh

for invalid in "" team team/db "http://$host" "$host/Team" "$host/db:1" "$host/a b" "$host/a&b"; do
  refuses "REGISTRY is '$invalid'" "$push" --check "$invalid"
done
KVORUM_PLAIN_HTTP=no refuses "use 0 or 1" "$push" --check "$registry"

KVORUM_PLAIN_HTTP=0 refuses "HTTP response to HTTPS client" "$push" "$registry" "$programs" output
[[ ! -e output/install.yaml ]] || fail "a failed push wrote install.yaml"
KVORUM_PLAIN_HTTP=1 "$push" "$registry/" "$programs" output

for chart in "$root"/charts/*; do
  helm pull --plain-http "oci://$registry/charts/${chart##*/}" --version "$version"
done
prints "kind: KvorumCluster" helm template db "kvorum-cluster-$version.tgz"
"$root/manifests/release/render.sh" --print "kvorum-operator-$version.tgz" | diff - output/install.yaml

for name in kvorum kvorum-operator; do
  grep -qF ": $registry/$name:$version" output/install.yaml || fail "install.yaml does not use $registry/$name"
done
for chart in kvorum-*.tgz; do
  ! tar -xzOf "$chart" --wildcards '*/values.yaml' | grep -E '^ +repository: "?kvorum(-operator)?"?$' ||
    fail "$chart names an image without the registry"
done

IFS=: read -ra directories <<<"$programs"
for directory in "${directories[@]}"; do
  machine=$(machine_of "$directory/kvorum")
  architecture=$(architecture_of "$machine")
  for image in "${release_images[@]}"; do
    name=${image%:*}
    pulled=$name-$architecture
    pull_image "$image" "$architecture" "$pulled"
    prints "$machine" machine_of "$pulled/usr/local/bin/$name"
    if [[ $architecture == "$host_architecture" ]]; then
      prints "$("$directory/${name/etcd/kvorum}" --version)" "$pulled/usr/local/bin/$name" --version
    fi
  done
done
echo "ok: the published images, the charts and install.yaml match"

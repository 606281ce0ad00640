#!/usr/bin/env bash
# Tests `make push` against a registry on loopback, and pulls everything back: registry.sh PROGRAMS
source "$(dirname "$0")/lib.sh"
programs=$(realpath "${1:?usage: registry.sh PROGRAMS}")
isolate "$@"
cd "$work" || exit

# Keeps the user's logins and caches out of the test.
export HOME=$work DOCKER_CONFIG=$work REGISTRY_AUTH_FILE=$work/auth.json HELM_REGISTRY_CONFIG=$work/auth.json
echo '{"auths": {}}' >auth.json
host=127.0.0.1:5000
registry=$host/team/db
push=$root/manifests/push.sh

for invalid in "" team team/db "http://$host" "$host/Team" "$host/db:1" "$host/a b" "$host/a&b"; do
  refuses "REGISTRY is '$invalid'" "$push" --check "$invalid"
done
KVORUM_PLAIN_HTTP=no refuses "use 0 or 1" "$push" --check "$registry"

cat >registry.yaml <<END
version: 0.1
storage: {filesystem: {rootdirectory: "$work/storage"}}
http: {addr: "$host"}
END
# The server takes every REGISTRY_* variable for a setting.
env --ignore-environment "PATH=$PATH" OTEL_TRACES_EXPORTER=none docker-registry serve registry.yaml >registry.log 2>&1 &
wait_for registry.log grep "listening on" registry.log

KVORUM_PLAIN_HTTP=0 refuses "HTTP response to HTTPS client" "$push" "$registry" "$programs" output
[[ ! -e output/install.yaml ]] || fail "a failed push wrote install.yaml"
KVORUM_PLAIN_HTTP=1 "$push" "$registry/" "$programs" output

for chart in kvorum-operator kvorum-cluster; do
  helm pull --plain-http "oci://$registry/charts/$chart" --version "$version"
done
prints "kind: KvorumCluster" helm template db "kvorum-cluster-$version.tgz"
"$root/manifests/render.sh" --print "kvorum-operator-$version.tgz" | diff - output/install.yaml

for name in kvorum kvorum-operator; do
  image=$registry/$name:$version
  grep -qF ": $image" output/install.yaml || fail "install.yaml does not use $image"
  skopeo copy --quiet --src-tls-verify=false "docker://$image" "dir:$name"
  layer=$(jq -r '.layers[0].digest' "$name/manifest.json")
  tar -xzf "$name/${layer#sha256:}" --no-same-owner --directory "$name"
  prints "$("$programs/$name" --version)" "$name/usr/local/bin/$name" --version
done
echo "ok: the published images, the charts and install.yaml match"

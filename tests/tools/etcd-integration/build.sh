#!/usr/bin/env bash
# Builds etcd's tests/integration into $1/etcd-integration, with members that are processes.
# PACKAGE/test runs the tests of a package. PACKAGE links to etcd's own layout, where the tests find their certificates.
set -euo pipefail
cd "$(dirname "$0")"

module=go.etcd.io/etcd/tests/v3
packages=(. clientv3 clientv3/{concurrency,connectivity,experimental/recipes,lease,naming,watch} proxy/grpcproxy)
output=$1/etcd-integration

# edit FILE COMMAND...: runs each sed command on a file of the module, and fails if one changes nothing.
edit() {
  local file=tests/$1 command
  for command in "${@:2}"; do
    sed -E -i.before "$command" "$file"
    if cmp -s "$file" "$file.before"; then
      echo "'$command' does not match $file: adapt it to this version of etcd" >&2
      return 1
    fi
  done
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -rL . "$work"
cd "$work"
go mod download "$module"
cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' "$module")" tests
go mod edit -replace "$module=./tests"

mv member.go external tests/framework/integration
# Removes what member.go replaces, the check of the bbolt file, and the imports that only they use.
edit framework/integration/cluster.go \
  's/^(\tServer +)\*etcdserver\.EtcdServer$/\1*Server\n\tconfig MemberConfig/' \
  's/^\tm := &Member\{$/&\n\t\tconfig: mcfg,/' \
  '/^func \(m \*Member\) (Launch|Pause|Resume)\(/,/^\}/d' \
  '/^func \(d dialer\) Dial\(/,/^\}/d' \
  '/^\tif !m\.Closed \{/,/^\t\}/d' \
  '/^\t(\w+ )?"(crypto\/tls|log|.*\/(httptest|cmux|tlsutil|etcdhttp|v3client|v3election|v3lock|v3rpc|verify))"$/d'
# Processes on a shared machine need an election timeout above 100 ms. Two tests have their own copy of the tick.
for file in framework/config/cluster.go integration/clientv3/{kv_test.go,watch/watch_test.go}; do
  edit "$file" 's/([tT]ickDuration +:?=) 10 \*/\1 60 */'
done
# These use the server as a library, or need the module go.etcd.io/etcd/cache/v3.
rm tests/integration/{cache,corrupt,tracing,utl_wal_version}_test.go

go vet -trimpath "$module/framework/integration/..."
for package in "${packages[@]}"; do
  name=${package##*/}
  go test -c -vet=off -trimpath -ldflags='-s -w' -o "$output/integration/$package/test" "$module/integration/$package"
  ln -s "integration/$package" "$output/${name/#./server}"
done
cp -r tests/fixtures "$output"
cp -r tests/integration/fixtures-expired "$output/integration"

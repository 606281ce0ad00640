#!/usr/bin/env bash
# Builds two unmodified packages of Kubernetes' test/integration into $1/apiserver-tests. They start `etcd` from PATH.
# PACKAGE/test runs the tests of a package, and tests.txt names them all. The module and the flags are those of ../kube,
# so that the two share their compiled packages.
set -euo pipefail
cd "$(dirname "$0")"
# Kubernetes needs a newer Go than the other tools. The go command downloads it as a module.
export GOTOOLCHAIN=go1.27.5

output=$1/apiserver-tests

# copy_testdata SOURCE DESTINATION
copy_testdata() { mkdir -p "$output/$2" && cp -r --no-preserve=mode "$1/testdata" "$output/$2"; }

for name in apiserver etcd; do
  package=k8s.io/kubernetes/test/integration/$name
  go test -c -vet=off -trimpath -ldflags='-s -w' -o "$output/test/integration/$name/test" "$package"
  ln -s "test/integration/$name" "$output/$name"
  sed -En "s|^func (Test\w+)\(\w+ \*testing\.T\).*|apiserver/$name.\1|p" \
    "$(go list -f '{{.Dir}}' "$package")"/*_test.go >>"$output/tests.txt"
done

# TestEtcdStoragePath finds these by a relative path in Kubernetes' own layout.
copy_testdata "$(go list -m -f '{{.Dir}}' k8s.io/api)" staging/src/k8s.io/api
# The test servers find their certificates at their trimmed source path, below $TEST_SRCDIR/$TEST_WORKSPACE.
for package in k8s.io/kubernetes/cmd/kube-apiserver/app/testing k8s.io/apiextensions-apiserver/pkg/cmd/server/testing; do
  module=$(go list -f '{{.Module.Path}}@{{.Module.Version}}' "$package")
  copy_testdata "$(go list -f '{{.Dir}}' "$package")" "$module${package#"${module%@*}"}"
done

#!/usr/bin/env bash
# Tests `make dist` itself, and then the files that it writes: files.sh PROGRAMS[:PROGRAMS...]
#
# KVORUM_RELEASE_FILES   the tests of the files install these instead
source "$(dirname "$0")/lib.sh"
programs=$(absolute "${1:?usage: files.sh PROGRAMS[:PROGRAMS...]}")
cd "$work" || exit
dist=$root/manifests/release/dist.sh files="release files"
export KVORUM_REGISTRY=127.0.0.1:5000/team KVORUM_SOURCE_URL=https://example.com/source

refuses "absent/kvorum is missing" "$dist" absent "$files"
KVORUM_RELEASE_URL="a b" refuses "RELEASE_URL is 'a b'" "$dist" "$programs" "$files"
KVORUM_SOURCE_URL="a|b" refuses "SOURCE_URL is 'a|b'" "$dist" "$programs" "$files"
KVORUM_REGISTRY=team refuses "REGISTRY is 'team'" "$dist" "$programs" "$files"
[[ ! -e $files ]] || fail "a failed run wrote output"
"$dist" "$programs" "$files"
(umask 077 && TZ=Asia/Tokyo "$dist" "$programs" again >/dev/null)
diff "$files/SHA256SUMS" again/SHA256SUMS || fail "the release files are not reproducible"
for file in "$files"/*; do
  [[ $file == */SHA256SUMS ]] || prints "  ${file##*/}" cat "$files/SHA256SUMS"
done
prints "runbook_url: $KVORUM_SOURCE_URL/docs/operate/monitoring.md#" \
  helm template "$files/kvorum-operator-$version.tgz" --set monitoring.alerts.enabled=true

"$root/tests/packaging/dist/publish.sh" "$files"

files=${KVORUM_RELEASE_FILES:-$files}
"$root/tests/packaging/dist/archive.sh" "$files"
"$root/tests/packaging/dist/pull.sh" "$files"
if [[ $(id -u) == 0 || ${CI:-} == true ]]; then
  "$root/tests/packaging/dist/packages.sh" "$files"
else
  echo "skipped: installing the deb and the rpm needs root"
fi

#!/usr/bin/env bash
# Tests check.sh with short parts: results, skips, interruption, resumption and separate machines.
source "$(dirname "$0")/../packaging/dist/lib.sh"
cd "$work" || exit
mkdir files
release() { echo "$1" >files/program && (cd files && sha256sum program >SHA256SUMS); }
check=("$root/tests/long/check.sh" files results)
export KVORUM_RELEASE_PARTS=$work/parts.sh STATE=$work
cat >parts.sh <<'END'
parts=(install-first second)
prepare() { :; }
part_install_first() { cat "$files/program" >>"$STATE/runs"; }
part_second() { source "$STATE/second.sh"; }
END
runs() { [[ $(xargs <runs) == "$1" ]] || fail "the first part ran on '$(xargs <runs)', and not on '$1'"; }

refuses "has no release files" "${check[@]}"
release a
refuses "PART is 'third'" "${check[@]}" third
refuses "| second                  | NOT RUN |" "${check[@]}" install
echo 'false; echo continued' >second.sh
refuses "| second                  | FAILED  |" "${check[@]}"
echo 'echo "skipped: needs root"' >second.sh
refuses "| second                  | SKIPPED |" "${check[@]}"

# shellcheck disable=SC2016  # the part expands the variables
echo 'sleep 600 & echo $! >"$STATE/sleeper"; wait' >second.sh
"${check[@]}" >interrupted.log 2>&1 &
running=$!
wait_for interrupted.log test -s sleeper
refuses "another release check is running" "${check[@]}"
kill "$running"
! wait "$running" || fail "an interrupted check succeeded"
has_ended() { ! grep -qs '^State:.[RSD]' "/proc/$1/status"; }
wait_for interrupted.log has_ended "$(cat sleeper)"
refuses "| second                  | NOT RUN |" "${check[0]}" --status files results

echo true >second.sh
prints "2 passed, 0 failed" "${check[@]}"
prints "2 passed, 0 failed" "${check[@]}"
runs a

echo b >files/program
refuses "differ from their SHA256SUMS" "${check[@]}"
release b
refuses "0 passed, 2 failed" "${check[0]}" --status files results
prints "2 passed, 0 failed" "${check[@]}"
runs "a b"

# As in the release workflow, each part has its own copy of the results, and a failed part is repeated alone.
only() { "${check[0]}" --only files "$@"; }
prints $'install-first\nsecond' "${check[0]}" --list
refuses "are from an unknown commit" only built second
"${check[0]}" --built files built
for part in "" install "install-first second"; do refuses "PART is '$part'" only built "$part"; done
for job in first failed repeated stale; do cp -R built "$job"; done
prints "1 passed, 0 failed" only first install-first
echo false >second.sh
refuses "0 passed, 1 failed" only failed second
for job in first failed; do cp -R "$job/." built; done
refuses "1 passed, 1 failed" "${check[0]}" --status files built
echo true >second.sh
prints "1 passed, 0 failed" only repeated second
cp -R repeated/. built
prints "2 passed, 0 failed" "${check[0]}" --status files built
runs "a b b"
echo 0123abc | tee stale/*/commit >/dev/null
refuses "are from 0123abc" only stale second

#!/usr/bin/env bash
# Tests check.sh with short parts in a small repository: what is due, skips, interruption and separate machines.
source "$(dirname "$0")/../packaging/dist/lib.sh"
cd "$work" || exit
create_checkout LICENSE <<'END'
part-table: ; @printf '%s\n' 'install @files manifests' 'server @programs src' 'model tests/model'
unpack-release: ; @cp $(RELEASE_DIR)/files/program $(RELEASE_DIR)/unpacked
long-install: ; @echo install-$$(cat $(RELEASE_DIR)/unpacked) >>../runs
long-server: ; @echo server-$$(cat $(RELEASE_DIR)/unpacked)$$KVORUM_TEST_SERVER >>../runs
long-model: ; @echo model$(RELEASE_DIR) >>../runs; PROGRESS=$(PROGRESS) bash -e ../model.sh
END
mkdir files
touch runs
script=checkout/tests/long/check.sh
check() { "$script" run files results "$@"; }
status() { "$script" status files results; }
# release CONTENT [RESULTS]
release() { "$script" build files "${2:-results}" sh -c "cd files && echo $1 >program && sha256sum program >SHA256SUMS"; }
# ran RUNS: compares the runs since the last call.
ran() {
  [[ $(xargs <runs) == "$1" ]] || fail "the parts '$(xargs <runs)' ran, but '$1' should have"
  : >runs
}
row() { printf '| %-23s | %-7s |' "$@"; }

refuses "an input of the part model does not exist" status
mkdir checkout/tests/model
echo 1 >checkout/tests/model/bounds
refuses "0 passed, 3 due (3 without a duration)" status
refuses "has no release files" check
release a
refuses "PART is 'third'" check third
prints "1 passed, 0 due" check install
ran install-a

# A failed or skipped part stays due, and the environment cannot select another server.
echo 'false; echo continued' >model.sh
KVORUM_TEST_SERVER=etcd refuses "$(row model FAILED)" check
ran "server-a model"
echo 'echo "skipped: needs root"' >model.sh
refuses "$(row model SKIPPED)" check
ran model

# An interrupted part stays due, and finds its progress again.
# shellcheck disable=SC2016  # the part expands the variables
echo 'echo half >"$PROGRESS"; sleep 600 & echo $! >../sleeper; wait' >model.sh
"$script" run files results >interrupted.log 2>&1 &
running=$!
wait_for interrupted.log test -s sleeper
refuses "another release check is running" check
kill "$running"
! wait "$running" || fail "an interrupted check succeeded"
has_ended() { ! grep -qs '^State:.[RSD]' "/proc/$1/status"; }
wait_for interrupted.log has_ended "$(cat sleeper)"
refuses "$(row model due)" status
# shellcheck disable=SC2016
echo 'grep half "$PROGRESS"' >model.sh
prints "3 passed, 0 due" check
prints "3 passed, 0 due" check
ran "model model"

# A commit of the same content, and a change outside all inputs, repeat nothing.
git_ add --all && git_ commit --quiet --message model
prints "3 passed, 0 due" status
echo text >checkout/CHANGELOG.md
refuses "not from this checkout" status
refuses "not from this checkout" check
release a
prints "3 passed, 0 due" check
ran ""

# Other files repeat only the install check.
echo b >files/program
refuses "differ from their SHA256SUMS" check
release b
echo 120 >results/install/seconds
refuses "2 passed, 1 due, which last took 2 minutes" status
prints "3 passed, 0 due" check
ran install-b

# An uncommitted edit, a new file and another recipe each make their part due. The earlier pass counts again afterwards.
echo 2 >checkout/tests/model/bounds
refuses "$(row model due)" status
git_ checkout --quiet tests/model
touch checkout/src/new.rs
refuses "$(row server due)" status
rm checkout/src/new.rs
sed -i 's/bash -e/bash -eu/' checkout/Makefile
refuses "$(row model due)" status
prints "$(row server passed)" cat <(status)
git_ checkout --quiet Makefile
prints "3 passed, 0 due" status
[[ $(git_ status --porcelain) == "?? CHANGELOG.md" ]] || fail "the check changed the repository's index"

# An edit during the build or during a part records nothing.
refuses "changed during the build" "$script" build files results touch checkout/src/late.rs
refuses "not from this checkout" check
rm checkout/src/late.rs
echo 2 >checkout/tests/model/bounds
release b
echo 'echo 3 >tests/model/bounds' >model.sh
refuses "not recorded" check
refuses "$(row model due)" status
echo 2 >checkout/tests/model/bounds
refuses "$(row model due)" status
ran model

# As in the release workflow, each part has its own copy of the results, and a failed part is repeated alone.
release c built
for job in first failed repeated; do cp -R built "$job"; done
prints "2 passed, 0 due" "$script" run files first install server
echo false >model.sh
refuses "0 passed, 1 due" "$script" run files failed model
for job in first failed; do cp -R "$job/." built; done
refuses "2 passed, 1 due" "$script" status files built
echo true >model.sh
prints "1 passed, 0 due" "$script" run files repeated model
cp -R repeated/. built
prints "3 passed, 0 due" "$script" status files built
ran "install-c server-c model model"

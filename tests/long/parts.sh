# The parts of the release check. Sourced by check.sh, which sets these directories:
#
#   $files      the release files
#   $programs   the programs from their archives
#   $images     the image archives, uncompressed
#
# Only test drivers and samples come from the checkout. tests/tidy checks that each area of docs/guarantees.md has a part.
# shellcheck shell=bash disable=SC2154,SC2034  # check.sh sets and uses the variables.

parts=(
  install-manifest install-chart install-subchart install-kubeadm install-image install-archive install-packages
  install-registry
  upgrade-hosts upgrade-kubernetes upgrade-client-side upgrade-helm-rollback
  guarantee-data guarantee-backups guarantee-availability guarantee-access guarantee-moving guarantee-operators
  guarantee-tenants
  conformance-apiserver conformance-common conformance-e2e conformance-integration conformance-kubernetes
  conformance-robustness
)
last_release=0.5

# The C dependencies are rebuilt whenever this changes, so the drivers could not share their build with `make test`.
export -n SOURCE_DATE_EPOCH

# prepare PART...: unpacks the files, and builds the tools and drivers so that no part's time includes a build.
prepare() {
  [[ $(id -u) == 0 ]] || fail "the release check needs root, for Kubernetes and the packages"
  local architecture image part set sets=(etcd dist) drivers=()
  architecture=$(architecture_of "$(uname -m)")
  mkdir "$programs" "$images"
  tar -xzf "$files/kvorum-$version-linux-$architecture.tar.gz" --directory "$programs" --strip-components 2 --wildcards '*/bin/*'
  tar -xzf "$files/kvorum-bench-$version-linux-$architecture.tar.gz" --directory "$programs" --strip-components 2
  for image in "${release_images[@]}"; do
    gzip --decompress <"$files/$(image_file "${image%:*}" "$architecture")" >"$images/${image%:*}.tar"
  done
  for part in "$@"; do
    case $part in
      install-manifest | install-chart | install-subchart | guarantee-operators) sets+=(all) ;;
      install-kubeadm) sets+=(all kubeadm) ;;
      upgrade-hosts) sets+=("kvorum-$last_release") drivers+=(--test upgrade) ;;
      upgrade-kubernetes) sets+=(all "kvorum-$last_release") drivers+=(--test kube) ;;
      upgrade-*) sets+=(kube "kvorum-$last_release") ;;
      guarantee-*) sets+=(all faults switch) drivers+=(--test it --test ctl --test faults --test kube) ;;
      conformance-*) sets+=(conformance) ;;
    esac
  done
  for set in $(printf '%s\n' "${sets[@]}" | sort -u); do tests/tools/install.sh "$set" >/dev/null; done
  ((${#drivers[@]} == 0)) || cargo test --no-run "${drivers[@]}"
}

# Runs a command on the release files, whatever the caller's environment selects.
released() {
  env --unset=KVORUM_TEST_{SERVER,CTL} --unset=KVORUM_KUBE_{KEEP,INSTALLED,EXTERNAL,STORE} \
    KVORUM_RELEASE_FILES="$files" KVORUM_TEST_PROGRAMS="$programs" KVORUM_IMAGES="$images" \
    KVORUM_KUBE_SERVER="$programs/kvorum" KVORUM_UPGRADE_FROM="$last_release" "$@"
}

# run_tests SUITE NAME...: fails unless each name matches a test that passes. A name must not match an ignored test,
# unless the caller sets $include_ignored.
run_tests() {
  local name
  for name in "${@:2}"; do
    released cargo test --test "$1" -- --nocapture --test-threads 2 ${include_ignored:+--include-ignored} "$name" |
      tee "$work/output"
    grep -qE '^test result: ok\. [1-9][0-9]* passed; 0 failed; 0 ignored' "$work/output" ||
      fail "'$name' matches no test of $1, or an ignored one"
  done
}

run_scenarios() { released cargo test --test kube -- "$@"; }

run_conformance() { tests/interop/conformance/run.sh -o "${CARGO_TARGET_DIR:-target}/conformance" "$programs/kvorum" "$1"; }

part_install_manifest() { released tests/packaging/dist/kubernetes.sh "$images" manifest; }
part_install_chart() { released tests/packaging/dist/kubernetes.sh "$images" chart; }
part_install_subchart() { released tests/packaging/subchart/run.sh "$programs" "$images" releases names permissions; }
part_install_kubeadm() { released tests/packaging/dist/kubeadm.sh "$images/etcd.tar"; }
part_install_image() { tests/packaging/dist/image.sh "$images/etcd.tar"; }
part_install_archive() { tests/packaging/dist/archive.sh "$files"; }
part_install_packages() { tests/packaging/dist/packages.sh "$files"; }
part_install_registry() { tests/packaging/dist/pull.sh "$files"; }

part_upgrade_hosts() { run_tests upgrade "from_${last_release//./_}::"; }
part_upgrade_kubernetes() { run_scenarios upgrade; }
part_upgrade_client_side() { released tests/packaging/dist/kubernetes.sh "$images" client-side; }
part_upgrade_helm_rollback() { released tests/packaging/dist/kubernetes.sh "$images" helm-rollback; }

part_guarantee_data() {
  run_tests it killing_each_member_and_then_all_loses_nothing golden:: \
    watchers_on_every_member_have_no_gap_and_no_double_across_leader_changes
}

part_guarantee_backups() {
  run_tests ctl every_restore_is_exact_or_refused_with_even_seeds backup::golden::
  run_scenarios restore-point-in-time restore-drill
}

part_guarantee_availability() {
  run_tests it killing_the_leader_again_and_again_loses_nothing_and_another_leads_soon
  run_tests faults seeded::seed_01 seeded::leases_01
  run_scenarios replace-leader majority-lost-automatic
}

part_guarantee_access() {
  run_tests it every_route_denies_by_default secrets_reach_neither_logs_nor_the_wal
  run_scenarios auth-required
}

# The test with two API servers is ignored by default, because it needs Kubernetes' programs.
part_guarantee_tenants() {
  include_ignored=yes run_tests it tenants:: a_user_that_holds_all_its_watchers_leaves_some_for_another
}

part_guarantee_moving() {
  run_tests it a_cluster_under_load_keeps_every_write_and_cannot_return_to_its_original_files
  SOURCES=etcd VICTIMS="none follower" tests/long/switch/run.sh "$programs" "${KVORUM_TOOLS_BIN:-$HOME/.cache/kvorum-tools/bin}"
}

part_guarantee_operators() { released tests/packaging/subchart/run.sh "$programs" "$images" operators aliases; }

part_conformance_apiserver() { run_conformance apiserver; }
part_conformance_common() { run_conformance common; }
part_conformance_e2e() { run_conformance e2e; }
part_conformance_integration() { run_conformance integration; }
part_conformance_kubernetes() { run_conformance kubernetes; }
part_conformance_robustness() { run_conformance robustness; }

# Adds the subchart to a release a second time, and changes its alias.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_renames() {
  local ready='.status.conditions[?(@.type=="Ready")].reason'
  release_aliases etcd
  await_ready app-etcd-kv
  await "the Service accepts a write" as_root app put key first

  release_aliases etcd second
  await_ready app-second-kv

  release_aliases other second
  await "the renamed cluster is held" has_field kvc/app-other-kv "$ready" PredecessorHasData
  expect "the ID of the renamed cluster" "" "$(field kvc/app-other-kv .status.clusterId)"

  release_aliases etcd second
  await_ready app-etcd-kv
  await "the Service accepts a write again" as_root app put other value
  expect "the value after the revert" first "$(as_root app get key --print-value-only)"

  release_aliases other second
  await "the renamed cluster is held again" has_field kvc/app-other-kv "$ready" PredecessorHasData
  helm upgrade app "$work/aliased" --set other.migration.ignoreSource=true >/dev/null
  await_ready app-other-kv
}

# release_aliases ALIAS...: installs or upgrades a chart that depends on the subchart once for each alias.
release_aliases() {
  rm -rf "$work/aliased"
  mkdir "$work/aliased"
  cp -R "$work/parent/charts" "$work/aliased/"
  printf '%s\n' 'apiVersion: v2' 'name: aliased' 'version: 1.0.0' 'dependencies:' >"$work/aliased/Chart.yaml"
  printf '  - {name: kvorum-etcd, alias: %s, version: "*"}\n' "$@" >>"$work/aliased/Chart.yaml"
  parent=aliased release app
}

#!/usr/bin/env bash
# Tests the alert rules as the chart renders them. Needs helm and promtool on PATH, but no Kubernetes.
set -euo pipefail

cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp ./*.test.yaml "$work"

fail() {
  echo "check.sh: $*" >&2
  exit 1
}

render() { helm template kvorum-operator ../../../charts/kvorum-operator --namespace kvorum-system "$@"; }

# test_rules TEST_FILE [HELM_FLAG...]
test_rules() {
  render --values values.yaml --show-only templates/prometheusrule.yaml "${@:2}" | sed '1,/^spec:/d' >"$work/rules.yaml"
  promtool check rules --lint-fatal "$work/rules.yaml" >&2
  promtool test rules "$work/$1" >&2
}

# rejects SETTING MESSAGE
rejects() {
  if render --values values.yaml --set "monitoring.$1" >"$work/output" 2>&1; then fail "the chart accepts $1"; fi
  grep -q "$2" "$work/output" || fail "unexpected error for $1: $(cat "$work/output")"
}

test_rules alerts.test.yaml
diff <(sed -n 's|.*runbook_url: https://example.com/docs/operate/monitoring.md#||p' "$work/rules.yaml") \
  <(sed -n 's/^### \(.*\)/\L\1/p' ../../../docs/operate/monitoring.md) >&2 || fail "the runbook links and headings differ"
test_rules overrides.test.yaml --values overrides.yaml

rejects alerts.overrides.KvorumTypo.enabled=false 'KvorumTypo is not an alert'
rejects alerts.overrides.KvorumNoLeader.threshold=1 'has no threshold'
rejects alerts.runbookBaseUrl=example.com runbookBaseUrl
rejects podMonitor.interval=soon interval

# The key is missing after `helm upgrade --reuse-values` from 0.1.
{ render; render --set monitoring=null; } >"$work/output"
if grep -E 'monitoring.coreos.com|grafana_dashboard' "$work/output"; then fail "monitoring must be off by default"; fi

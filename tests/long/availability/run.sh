#!/usr/bin/env bash
# Does what administrators ordinarily do, to etcd and to Kvorum, and takes the way out of each refusal. It needs root.
#
#   run.sh PROGRAMS TOOLS [CASE...]   the directories of Kvorum's programs, and of etcd, CoreDNS and Kvorum 0.7
#
# Each case has its own namespaces, in which each host is on a private bridge. SERVERS and JOBS limit the run.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/long/availability/site.sh
source "$here/site.sh"
# shellcheck source=tests/long/availability/events.sh
source "$here/events.sh"
# shellcheck source=tests/long/availability/refusals.sh
source "$here/refusals.sh"

main() {
  PATH=$(realpath "$1"):$(realpath "$2"):$PATH
  local cases=("${@:3}") name server
  ((${#cases[@]})) || mapfile -t cases < <(compgen -A function | sed -nE 's/^(event|refusal)_//p')
  for name in "${cases[@]}"; do
    for server in ${SERVERS:-etcd kvorum}; do
      if [[ $server == kvorum ]] || has_function "event_$name"; then echo "$name $server"; fi
    done
  done | xargs -P "${JOBS:-4}" -L 1 "$0" --report
}

has_function() { declare -F "$1" >/dev/null; }

# report CASE SERVER: prints one row, and the logs after a failure.
report() {
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  if "$here/../../tools/isolate.sh" env -i -C "$work" HOME="$work" PATH="$PATH:/usr/sbin" \
    timeout 300 "$here/run.sh" --isolated "$@" >"$work/case.log" 2>&1; then
    printf '%-44s %-7s %s\n' "$1" "$2" "$(<"$work/result")"
  else
    printf '%-44s %-7s FAILED\n%s\n' "$1" "$2" "$(tail -n 8 "$work"/*.log)"
    return 1
  fi
}

# etcd's result is only recorded. Kvorum must serve, or the manual must list the difference and its way out must work.
run_case() {
  local name=$1 result=serves
  create_site "$2"
  if has_function "refusal_$name"; then "refusal_$name"; else "event_$name"; fi
  if ! wait_until 45 serves; then
    result="does not serve"
    if [[ $2 == kvorum ]]; then
      grep -qF "\`$name\`" "$here/../../../docs/start/compatibility.md" || fail "Kvorum does not serve"
      "way_out_$name"
      wait_until 45 serves || fail "Kvorum does not serve after its way out"
      result="serves after its way out"
    fi
  elif [[ $2 == kvorum ]] && has_function "way_out_$name"; then
    fail "Kvorum serves without the way out, so its fence is gone"
  fi
  echo "$result" >result
}

case ${1:?usage: run.sh PROGRAMS TOOLS [CASE...]} in
  --report) report "${@:2}" ;;
  --isolated) run_case "${@:2}" ;;
  *) main "$@" ;;
esac

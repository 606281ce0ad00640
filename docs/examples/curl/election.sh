#!/usr/bin/env bash
# Elects a leader, then fails over to a standby.
set -euo pipefail
source "$(dirname "$0")/lib.sh"

name=$(b64 /elections/scheduler)

# Blocks until the candidate is elected, then prints its leader key.
campaign() {
  post election/campaign "{\"name\": \"$name\", \"lease\": \"$(grant 30)\", \"value\": \"$(b64 "$1")\"}" | jq -c .leader
}

resign() { post election/resign "{\"leader\": $1}" >/dev/null; }

print_leader() { post election/leader "{\"name\": \"$name\"}" | jq -r '"leader: " + (.kv.value | @base64d)'; }

active=$(campaign node-a)
exec 3< <(campaign node-b)
print_leader

resign "$active"
read -r standby <&3
print_leader
resign "$standby"

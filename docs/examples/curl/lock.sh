#!/usr/bin/env bash
# Protects a counter with a distributed lock.
set -euo pipefail
source "$(dirname "$0")/lib.sh"

read_counter() { post kv/range "{\"key\": \"$(b64 /counter)\"}" | jq -r '.kvs[0].value | @base64d'; }

# If this process crashes, the lease expires and releases the lock.
increment() {
  local key
  key=$(post lock/lock "{\"name\": \"$(b64 /locks/counter)\", \"lease\": \"$(grant 30)\"}" | jq -r .key)
  put /counter $(($(read_counter) + 1))
  post lock/unlock "{\"key\": \"$key\"}" >/dev/null
}

put /counter 0
for _ in {1..5}; do increment & done
wait
echo "counter: $(read_counter)"

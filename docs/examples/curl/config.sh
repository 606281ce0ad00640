#!/usr/bin/env bash
# Reads a setting and watches it for changes.
set -euo pipefail
source "$(dirname "$0")/lib.sh"

key=/config/log-level
put "$key" info
current=$(post kv/range "{\"key\": \"$(b64 "$key")\"}")
echo "log level: $(jq -r '.kvs[0].value | @base64d' <<<"$current")"

# The watch starts at the revision after the read, so it misses no change.
revision=$(($(jq -r .header.revision <<<"$current") + 1))
exec 3< <(exec curl --silent --no-buffer "$gateway/watch" \
  --data "{\"create_request\": {\"key\": \"$(b64 "$key")\", \"start_revision\": $revision}}")
trap 'kill $!' EXIT
read -r _ <&3 # The first line confirms the watch.

put "$key" debug
read -r change <&3
echo "log level: $(jq -r '.result.events[0].kv.value | @base64d' <<<"$change")"

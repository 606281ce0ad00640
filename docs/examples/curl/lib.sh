# Helpers for the JSON gateway. Keys and values are base64, and 64-bit integers are strings.
# shellcheck shell=bash

gateway=http://localhost:2379/v3

b64() { printf %s "$1" | base64 | tr -d '\n'; }

# post PATH JSON
post() { curl --silent --show-error --fail-with-body "$gateway/$1" --data "$2"; }

# put KEY VALUE [LEASE]
put() { post kv/put "{\"key\": \"$(b64 "$1")\", \"value\": \"$(b64 "$2")\", \"lease\": \"${3:-0}\"}" >/dev/null; }

# grant SECONDS: prints the ID of a new lease.
grant() { post lease/grant "{\"TTL\": $1}" | jq -r .ID; }

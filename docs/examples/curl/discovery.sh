#!/usr/bin/env bash
# Registers two service instances with leases. The one that stops renewing disappears.
set -euo pipefail
source "$(dirname "$0")/lib.sh"

# A prefix range ends at the prefix with its last byte incremented: "/" becomes "0".
list_instances() {
  post kv/range "{\"key\": \"$(b64 /services/web/)\", \"range_end\": \"$(b64 /services/web0)\"}" |
    jq -r '[.kvs[]?.value | @base64d] | join(" ")'
}

healthy=$(grant 5)
put /services/web/web-1:8080 web-1:8080 "$healthy"
put /services/web/web-2:8080 web-2:8080 "$(grant 5)" # Never renewed, as if it had crashed.
echo "instances: $(list_instances)"

while [[ $(list_instances) == *web-2* ]]; do
  post lease/keepalive "{\"ID\": \"$healthy\"}" >/dev/null
  sleep 1
done
echo "instances: $(list_instances)"
post lease/revoke "{\"ID\": \"$healthy\"}" >/dev/null

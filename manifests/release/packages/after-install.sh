#!/bin/sh
# Runs after dpkg or rpm has installed or upgraded the package. It never starts or restarts the service, because
# members must be configured first and restarted one at a time.
set -e

getent group kvorum >/dev/null || groupadd --system kvorum
getent passwd kvorum >/dev/null ||
  useradd --system --gid kvorum --home-dir /var/lib/kvorum --no-create-home --shell /usr/sbin/nologin kvorum
[ -d /var/lib/kvorum ] || install -d -m 700 -o kvorum -g kvorum /var/lib/kvorum
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi

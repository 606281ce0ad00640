#!/bin/sh
# Stops the services if the package is removed, but not if it is upgraded. The data and the user always stay.
# dpkg passes "remove", and rpm the number of versions that remain.
set -e

if [ "$1" = remove ] || [ "$1" = 0 ]; then
  if [ -d /run/systemd/system ]; then
    systemctl disable --now kvorum-backup.timer kvorum-archive.service
    systemctl stop kvorum-backup.service
    systemctl disable --now kvorum.service
  fi
fi

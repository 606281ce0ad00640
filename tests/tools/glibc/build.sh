#!/usr/bin/env bash
# Puts the static libraries and start files of Debian 13's glibc for x86-64 into $1/glibc. Needs apt, but no root.
# conda-forge's glibc 2.39 is no alternative, because it runs only on x86-64-v3.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

if ! command -v apt-get >/dev/null; then
  echo "cannot get Debian's glibc without apt" >&2
  exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# apt reads the keyring as its own user.
chmod 755 "$work"

keyring=/usr/share/keyrings/debian-archive-keyring.gpg
if [[ ! -f $keyring ]]; then
  apt_unpack "$work/keys" debian-archive-keyring
  keyring=$work/keys$keyring
fi
echo "deb [signed-by=$keyring] http://deb.debian.org/debian trixie main" >"$work/sources.list"
cat >"$work/apt.conf" <<END
Dir::Etc::SourceList "$work/sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::State::status "/dev/null";
APT::Architecture "amd64";
APT::Architectures { "amd64"; };
END
APT_CONFIG=$work/apt.conf apt_unpack "$work/glibc" libc6-dev

libraries=/usr/lib/x86_64-linux-gnu
mkdir "$1/glibc"
cp "$work/glibc$libraries"/*.[ao] "$1/glibc"
# This linker script would name the machine's own libraries.
sed -i "s#$libraries/##g" "$1/glibc/libm.a"

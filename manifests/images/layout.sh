#!/usr/bin/env bash
# Writes the files of an image, for build.sh and the Dockerfile: layout.sh server|operator PROGRAMS DIRECTORY
set -euo pipefail
umask 022
source "$(dirname "$0")/../release/programs.sh"

main() {
  [[ $# == 3 && $1 =~ ^(server|operator)$ ]] || fail "usage: layout.sh server|operator PROGRAMS DIRECTORY"
  local programs=$2 directory=$3 bin=$3/usr/local/bin machine
  machine=$(machine_of "$programs/kvorum")
  write_base "$directory"
  if [[ $1 == operator ]]; then
    install_program "$machine" "$programs/kvorum-operator" "$bin"
    return
  fi
  install_program "$machine" "$programs/kvorum" "$bin"
  install_program "$machine" "$programs/kvorumctl" "$bin"
  ln -s kvorum "$bin/etcd"
  ln -s kvorumctl "$bin/etcdctl"
  ln -s kvorumctl "$bin/etcdutl"
  mkdir -p "$directory"/var/{etcd,lib/etcd}
  mkdir -m 700 "$directory/var/lib/kvorum"
  # See src/server/bootstrap/image_paths.rs.
  touch "$directory/etc/kvorum-image"
}

# The users and directories that etcd's base image has too.
write_base() {
  local ca_bundle
  ca_bundle=$(find_ca_bundle)
  mkdir -p "$1"/{etc,home,run,usr/local/bin,var/log}
  mkdir -m 1777 "$1/tmp" "$1/var/tmp"
  mkdir -m 700 "$1/root" "$1/home/nonroot"
  ln -s ../run "$1/var/run"
  cat >"$1/etc/passwd" <<END
root:x:0:0:root:/root:/sbin/nologin
kvorum:x:$image_user:$image_user:kvorum:/nonexistent:/sbin/nologin
nonroot:x:$image_user:$image_user:nonroot:/home/nonroot:/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin
END
  printf '%s:\n' root:x:0 {kvorum,nonroot}:x:"$image_user" nobody:x:65534 >"$1/etc/group"
  echo "hosts: files dns" >"$1/etc/nsswitch.conf"
  install -D -m 644 "$ca_bundle" "$1/etc/ssl/certs/ca-certificates.crt"
}

# Without CAs, the images could not reach a cloud object store.
find_ca_bundle() {
  # Debian, Alpine and Arch; Fedora and RHEL; SUSE; macOS and the BSDs.
  local file files=(/etc/ssl/certs/ca-certificates.crt /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem
    /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem)
  [[ -z ${KVORUM_CA_BUNDLE:-} ]] || files=("$KVORUM_CA_BUNDLE")
  for file in "${files[@]}"; do
    if grep -qs -e '-----BEGIN CERTIFICATE-----' "$file"; then
      echo "$file"
      return
    fi
  done
  fail "no CA certificates in ${files[*]}; install the package ca-certificates, or set KVORUM_CA_BUNDLE to a PEM file"
}

main "$@"

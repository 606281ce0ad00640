#!/usr/bin/env bash
# Generates the test certificates that rcgen cannot: X.509 v1, with PKCS #1 and SEC 1 keys.
# Needs OpenSSL 3.0 or 3.1, because later releases issue only v3 certificates.
set -euo pipefail
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
touch index
printf '%s\n' '[ca]' default_ca=test '[test]' database=index serial=serial new_certs_dir=. \
  default_md=sha256 default_crl_days=1 policy=policy '[policy]' commonName=supplied >config

issue() {
  openssl req -new -key "$1.key" -subj "/CN=$1" -out request
  openssl ca -config config -batch -notext -rand_serial -keyfile ca.key -in request -out "$1.crt" \
    -startdate 20200101000000Z -enddate 21200101000000Z "${@:2}"
}

openssl genrsa -out ca.key 2048
openssl genrsa -traditional -out rsa.key 2048
openssl ecparam -genkey -name secp384r1 -out ecdsa.key
issue ca -selfsign
cp ca.crt "$out/ca.pem"
for name in rsa ecdsa; do
  issue "$name" -cert ca.crt
  cat "$name.crt" "$name.key" >"$out/$name.pem"
done
openssl ca -config config -keyfile ca.key -cert ca.crt -revoke rsa.crt
openssl ca -config config -keyfile ca.key -cert ca.crt -gencrl -out "$out/rsa-revoked.pem"

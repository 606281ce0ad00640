#!/usr/bin/env bash
# Usage: sets.sh GROUP IP
# Generates certificate sets under ./sets, as OpenSSL and company CAs make them. Each set has ca.pem, and leaf.pem and
# leaf.key for the address IP. A set may have its own client.pem and client.key. One that Kvorum must refuse has the
# expected message in `error`. Needs OpenSSL 3.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
top=$PWD
CA='basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign'
LEAF="subjectAltName=IP:$2"
POLICY=certificatePolicies=critical,1.3.6.1.4.1.32473

# key NAME TYPE
key() {
  case $2 in
    # Generating this one takes up to a minute.
    rsa8192) cp "$here/rsa8192.key" "$1.key" ;;
    rsa*) openssl genrsa -out "$1.key" "${2#rsa}" ;;
    ed25519) openssl genpkey -algorithm ed25519 -out "$1.key" ;;
    *) openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" -out "$1.key" ;;
  esac
}

# sign NAME ISSUER EXTENSIONS [OPTION...]. Without extensions, OpenSSL 3.0 makes an X.509 v1 certificate.
sign() {
  local options=(-CA "$2.pem" -CAkey "$2.key")
  [[ $1 != "$2" ]] || options=(-signkey "$1.key")
  printf '%b\n[corp]\nO=Corp\n[other]\nO=Other\n' "$3" >extensions
  [[ -z $3 ]] || options+=(-extfile extensions)
  openssl req -new -key "$1.key" -subj "/O=Corp/CN=$1" | openssl x509 -req -days 2 "${options[@]}" "${@:4}" -out "$1.pem"
}

# start NAME [CA_KEY [LEAF_KEY [OPTION...]]] makes a plain set, which the caller may then change.
start() {
  mkdir -p "$top/sets/$1"; cd "$top/sets/$1"
  key ca "${2:-P-256}"; sign ca ca "$CA" "${@:4}"
  key leaf "${3:-P-256}"; sign leaf ca "$LEAF" "${@:4}"
}

# chain NAME INTERMEDIATE_EXTENSIONS LEAF_EXTENSIONS
chain() {
  start "$1"
  key sub P-256; sign sub ca "$CA\n$2"
  sign leaf sub "$LEAF$3"; cat sub.pem >>leaf.pem
}

# convert OPENSSL_ARGUMENT... rewrites the leaf's key.
convert() {
  openssl "$@" -in leaf.key -out converted; mv converted leaf.key
}

relabel() {
  sed -Ei "s/(BEGIN|END) [A-Z ]*-/\1 $1-/" leaf.key
}

algorithms() {
  start p521 P-521 P-521 -sha512
  start p521-ca-with-sha256 P-521 rsa2048 -sha256
  start p256-with-sha512 P-256 P-256 -sha512
  start p384-with-sha512 P-384 P-384 -sha512
  start rsa8192 rsa8192 rsa8192 -sha512
  start rsa2560 P-256 rsa2560
  start rsa-pss rsa2048 ed25519 -sha384 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest
  start sha1-root-in-the-chain; sign ca ca "$CA" -sha1; cat ca.pem >>leaf.pem
  start retired-ca-in-the-bundle; key old rsa1024; sign old old "$CA"; cat old.pem >>ca.pem
}

key_forms() {
  start sec1-without-public-key P-256 P-521; convert ec -no_public
  start pkcs8-without-public-key; convert ec -no_public; convert pkcs8 -topk8 -nocrypt
  start pkcs8-labeled-rsa P-256 rsa2048; relabel 'RSA PRIVATE KEY'
  start pkcs8-labeled-ec; relabel 'EC PRIVATE KEY'
  start pkcs1-labeled-pkcs8 P-256 rsa2048; convert rsa -traditional; relabel 'PRIVATE KEY'
  start sec1-labeled-pkcs8; convert ec; relabel 'PRIVATE KEY'
  start labeled-ecdsa; convert ec; relabel 'ECDSA PRIVATE KEY'
  start labeled-ed25519 P-256 ed25519; relabel 'ED25519 PRIVATE KEY'
  start ed25519-from-ring P-256 ed25519
  {
    printf '\x30\x53\x02\x01\x01'; openssl pkey -in leaf.key -outform der | tail -c 43
    printf '\xa1\x23\x03\x21\x00'; openssl pkey -in leaf.key -outform der -pubout | tail -c 32
  } >key.der
  printf '%s\n' '-----BEGIN PRIVATE KEY-----' "$(openssl base64 <key.der)" '-----END PRIVATE KEY-----' >leaf.key
  start header-and-crlf; sed -i -e '1a Comment: web\n' leaf.key; sed -i 's/$/\r/' leaf.key
  start parameters-first; openssl ecparam -genkey -name prime256v1 -out leaf.key; sign leaf ca "$LEAF"
  start exponent-3; openssl genrsa -3 -out leaf.key 2048; sign leaf ca "$LEAF"
}

extensions() {
  start critical-policies; sign leaf ca "$LEAF\n$POLICY.1"
  chain inhibit-any-policy "$POLICY.1\ninhibitAnyPolicy=critical,0" ''
  chain explicit-policy "$POLICY.1\npolicyConstraints=critical,requireExplicitPolicy:0" "\n$POLICY.1"
  chain email-constraint 'nameConstraints=critical,permitted;email:corp.test' ,email:ops@corp.test
  chain uri-constraint 'nameConstraints=critical,permitted;URI:.corp.test' ,URI:spiffe://db.corp.test/a
  chain directory-constraint 'nameConstraints=permitted;dirName:corp' ''

  start year-1; touch index
  printf '%s\n' '[ca]' default_ca=test '[test]' database=index serial=serial new_certs_dir=. policy=policy \
    x509_extensions=leaf '[policy]' commonName=supplied '[leaf]' "$LEAF" >config
  openssl req -new -key leaf.key -subj /CN=leaf -out request
  openssl ca -config config -batch -notext -rand_serial -md sha256 -keyfile ca.key -cert ca.pem -in request \
    -startdate 00010101000000Z -days 2 -out leaf.pem

  chain v1-client-with-unordered-chain '' ''; key low P-256; sign low sub "$CA"
  key client P-256; sign client low ''; cat sub.pem low.pem >>client.pem
  start v1-client-of-constrained-ca; sign ca ca "$CA\nnameConstraints=critical,permitted;DNS:corp.test"
  key client P-256; sign client ca ''
}

refused() {
  start rsa1024 P-256 rsa1024
  echo 'certificate CN=leaf has an RSA key of 1024 bits' >error
  start rsa1024-ca rsa1024
  echo 'certificate CN=leaf is signed by an RSA key of 1024 bits' >error
  start sha1; sign leaf ca "$LEAF" -sha1
  echo 'certificate CN=leaf is signed with the unsupported algorithm' >error
  start p224-ca P-224
  echo 'certificate CN=ca has a key on the unsupported curve' >error
  chain critical-extension 1.3.6.1.4.1.32473.2=critical,ASN1:NULL ''
  echo 'certificate CN=sub has the unsupported or malformed critical extension 1.3.6.1.4.1.32473.2' >error
  chain other-email 'nameConstraints=critical,permitted;email:corp.test' ,email:ops@other.test
  echo 'ops@other.test' >error
  chain other-directory 'nameConstraints=permitted;dirName:other' ''
  echo 'which the name constraints of CN=sub do not permit' >error
  chain other-name 'nameConstraints=permitted;otherName:1.2.3;UTF8:a' ',otherName:1.2.3;UTF8:a'
  echo 'a name of a kind that Kvorum cannot compare' >error
  chain other-policy "$POLICY.1\npolicyConstraints=requireExplicitPolicy:0" "\n$POLICY.2"
  echo 'certificate CN=sub requires an explicit policy' >error
  # The one valid set.
  start ../valid
}

"$1"

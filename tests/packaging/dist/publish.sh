#!/usr/bin/env bash
# Tests `make publish` against a registry on loopback, and verifies the signatures: publish.sh FILES
# The files must be built for the registry 127.0.0.1:5000/team.
source "$(dirname "$0")/lib.sh"
original=$(realpath "${1:?usage: publish.sh FILES}")
isolate "$original"
cd "$work" || exit
start_registry
registry=$host/team
cp -R "$original" files

# A repository of its own can have the tag. One short part stands in for the release check.
create_checkout CHANGELOG.md charts <<'END'
part-table: ; @echo one @gate @programs Cargo.toml
unpack-release: ; @:
long-one: ; test ! -e ../failing
END
export KVORUM_PLAIN_HTTP=1 KVORUM_TAG=v$version
export COSIGN_PASSWORD=secret KVORUM_SIGNING_KEY=$work/cosign.key
unset KVORUM_REPOSITORY ACTIONS_ID_TOKEN_REQUEST_URL GITHUB_WORKFLOW_REF
cosign generate-key-pair
checked=(files logs checkout/tests/long/results.txt)
check() { checkout/tests/long/check.sh build "${checked[@]}" true && checkout/tests/long/check.sh run "${checked[@]}"; }
publish() { checkout/manifests/release/publish.sh "${1:-$registry}" "${checked[@]}"; }

refuses "have not passed the release check" publish
check
refuses "the tag v$version does not exist" publish
git_ tag "v$version"
KVORUM_TAG=v0.0.1 refuses "TAG is 'v0.0.1'" publish
KVORUM_SIGNING_KEY="" refuses "no signing identity" publish
COSIGN_PASSWORD=wrong refuses "cosign cannot open" publish
refuses "does not name $host/other" publish "$host/other"
touch checkout/edited && check
refuses "differ from v$version" publish
rm checkout/edited
refuses "have not passed the release check" publish
touch failing
refuses FAILED check
refuses "have not passed the release check" publish
rm failing && check
[[ ! -e storage ]] || fail "a refused run uploaded something"

publish
publish

verify=(--key cosign.pub --insecure-ignore-tlog)
cosign verify-blob "${verify[@]}" --bundle files/SHA256SUMS.sigstore.json files/SHA256SUMS
cosign verify-blob-attestation "${verify[@]}" --type slsaprovenance1 --bundle files/provenance.sigstore.json files/SHA256SUMS
refuses "signature" cosign verify-blob "${verify[@]}" --bundle files/SHA256SUMS.sigstore.json files/install.yaml
attestation() {
  cosign verify-attestation "${verify[@]}" --allow-http-registry --type "$1" "$registry/$2" 2>>verify.log |
    jq --raw-output '.payload | @base64d'
}
for name in "${release_images[@]}" charts/kvorum-{operator,cluster,etcd}:"$version"; do
  prints "/cosign/sign/v1" cosign verify "${verify[@]}" --allow-http-registry "$registry/$name" 2>>verify.log
  prints "$(git_ rev-parse HEAD)" attestation slsaprovenance1 "$name"
done
prints "pkg:cargo/openraft@" attestation cyclonedx "kvorum:$version"

# Other files of the same version, whose first image is the operator's.
image=$(image_file kvorum "$host_architecture")
cp "files/$(image_file kvorum-operator "$host_architecture")" "files/$image"
refuses "differ from their SHA256SUMS" publish
(cd files && cut -c 67- "$original/SHA256SUMS" | xargs sha256sum >SHA256SUMS)
refuses "have not passed the release check" publish
check
refuses "$registry/kvorum:$version already exists with other contents" publish
echo "ok: only checked files of the tagged commit are published, and their signatures verify"

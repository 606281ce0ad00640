#!/usr/bin/env bash
# Publishes and signs the release files that passed the release check. It builds nothing.
#   publish.sh REGISTRY FILES LOGS RESULTS    the last three are those of tests/long/check.sh
#
# A run can be repeated. It never replaces a published image or chart with another one.
#
# KVORUM_TAG           the Git tag to publish, vVERSION
# KVORUM_REPOSITORY    OWNER/NAME on GitHub, which gets a release with the files. Without it, upload FILES yourself
# KVORUM_SIGNING_KEY   a cosign key. Without it, cosign signs with the workflow's identity and the public log
# KVORUM_PLAIN_HTTP=1  the registry has no TLS
source "$(dirname "$0")/lib.sh"
source "$root/manifests/release/registry.sh"

main() {
  [[ $# == 4 ]] || fail "usage: publish.sh REGISTRY FILES LOGS RESULTS"
  use_registry "$1"
  files=$2
  check_files "$3" "$4"
  configure_signing

  local image chart name
  local -A digests=()
  local new_images=() new_charts=()
  # All conflicts are found before the first upload.
  for image in "${release_images[@]}"; do
    digests[$image]=$(combine "$files" "${image%:*}")
    is_image_published "$image" "${digests[$image]}" || new_images+=("$image")
  done
  for chart in "$root"/charts/*; do
    is_chart_published "${chart##*/}" || new_charts+=("${chart##*/}")
  done

  write_provenance >"$work/provenance.json"
  # The images go first, so that a published chart never names a missing or unsigned image.
  for image in "${new_images[@]}"; do push_image "$image"; done
  for image in "${release_images[@]}"; do sign_image "$registry/${image%:*}@${digests[$image]}"; done
  for name in "${new_charts[@]}"; do push_chart "$files" "$name"; done
  for chart in "$root"/charts/*; do
    name=charts/${chart##*/}
    find_digest "$name:$version" || fail "$registry/$name:$version is missing after its upload"
    sign_reference "$registry/$name@$found_digest"
  done
  sign_files
  if [[ -n ${KVORUM_REPOSITORY:-} ]]; then
    create_github_release
  else
    echo "Published to $registry. Upload the files that $files/SHA256SUMS lists, that file, and *.sigstore.json."
  fi
}

# check_files LOGS RESULTS
check_files() {
  local tag=${KVORUM_TAG:-} checked
  [[ $tag == "v$version" ]] || fail "TAG is '$tag', but Cargo.toml has version $version: use TAG=v$version"
  verify_files "$files"
  grep -qF ": $registry/kvorum-operator:$version" "$files/install.yaml" ||
    fail "$files/install.yaml does not name $registry: run 'make release-check REGISTRY=$registry'"
  "$root/tests/long/check.sh" status "$files" "$@" ||
    fail "these files have not passed the release check: run 'make release-check'"
  commit=$(git -C "$root" rev-parse --quiet --verify "refs/tags/$tag^{commit}") ||
    fail "the tag $tag does not exist: run 'git tag $tag'"
  checked=$("$root/tests/long/check.sh" sources)
  [[ $checked == "$("$root/tests/long/check.sh" sources "$commit")" ]] ||
    fail "the checked sources differ from $tag: run 'make release-check' on a clean checkout of $tag"
}

configure_signing() {
  sign_flags=(--yes)
  [[ -z ${KVORUM_SIGNING_KEY:-} ]] ||
    sign_flags+=(--key "$KVORUM_SIGNING_KEY" --use-signing-config=false --tlog-upload=false)
  [[ -n ${KVORUM_SIGNING_KEY:-}${ACTIONS_ID_TOKEN_REQUEST_URL:-} ]] ||
    fail "there is no signing identity: set SIGNING_KEY to a key from 'cosign generate-key-pair'"
  [[ -z ${KVORUM_SIGNING_KEY:-} ]] || cosign public-key --key "$KVORUM_SIGNING_KEY" >/dev/null ||
    fail "SIGNING_KEY is '$KVORUM_SIGNING_KEY', which cosign cannot open: check the path and COSIGN_PASSWORD"
  registry_flags=()
  [[ $verify_tls == true ]] || registry_flags=(--allow-http-registry)
}

# find_digest NAME:TAG: sets found_digest, or returns 1 if the registry has no such tag.
find_digest() {
  if skopeo inspect --raw "${skopeo_flags[@]}" "--tls-verify=$verify_tls" "docker://$registry/$1" \
    >"$work/manifest" 2>"$work/error"; then
    found_digest=sha256:$(sha256sum <"$work/manifest" | cut -d ' ' -f 1)
    return
  fi
  # Some registries deny access to a repository that does not exist yet.
  grep -qiE 'manifest unknown|name unknown|denied|403 \(?forbidden' "$work/error" ||
    fail "cannot read $registry/$1: $(cat "$work/error")"
  return 1
}

# is_image_published NAME:TAG DIGEST
is_image_published() {
  find_digest "$1" || return
  [[ $found_digest == "$2" ]] || refuse_overwrite "$1"
}

# Helm adds the time to each upload, so this compares the packages.
is_chart_published() {
  find_digest "charts/$1:$version" || return
  grep -qF "$(sha256sum <"$files/$1-$version.tgz" | cut -d ' ' -f 1)" "$work/manifest" ||
    refuse_overwrite "charts/$1:$version"
}

refuse_overwrite() {
  fail "$registry/$1 already exists with other contents. Nodes keep what they have pulled, so release a new version"
}

# Prints a SLSA v1 provenance predicate.
write_provenance() {
  local server=${GITHUB_SERVER_URL:-https://github.com} builder=urn:kvorum:local source=urn:kvorum:checkout run=""
  [[ -z ${KVORUM_REPOSITORY:-} ]] || source=git+$server/$KVORUM_REPOSITORY@refs/tags/v$version
  if [[ -n ${GITHUB_WORKFLOW_REF:-} ]]; then
    builder=$server/$GITHUB_WORKFLOW_REF run=$server/$GITHUB_REPOSITORY/actions/runs/$GITHUB_RUN_ID
  fi
  jq --null-input --arg builder "$builder" --arg source "$source" --arg commit "$commit" --arg run "$run" \
    --arg registry "$registry" --arg tag "v$version" '{
      buildDefinition: {
        buildType: "urn:kvorum:make-release-check",
        externalParameters: {$tag, $registry},
        resolvedDependencies: [{uri: $source, digest: {gitCommit: $commit}}]},
      runDetails: {builder: {id: $builder}, metadata: {invocationId: $run}}}'
}

sign_reference() {
  cosign sign "${sign_flags[@]}" "${registry_flags[@]}" "$1"
  cosign attest "${sign_flags[@]}" "${registry_flags[@]}" --type slsaprovenance1 --predicate "$work/provenance.json" "$1"
}

sign_image() {
  local sbom
  sign_reference "$1"
  while read -r sbom; do
    cosign attest "${sign_flags[@]}" "${registry_flags[@]}" --type cyclonedx --predicate "$files/$sbom" "$1" </dev/null
  done < <(listed_files | grep '\.cdx\.json$')
}

# SHA256SUMS covers every other file.
sign_files() {
  cosign sign-blob "${sign_flags[@]}" --bundle "$files/SHA256SUMS.sigstore.json" "$files/SHA256SUMS" >/dev/null
  cosign attest-blob "${sign_flags[@]}" --type slsaprovenance1 --predicate "$work/provenance.json" \
    --bundle "$files/provenance.sigstore.json" "$files/SHA256SUMS" >/dev/null
}

listed_files() { cut -c 67- "$files/SHA256SUMS"; }

# The release stays a draft until it has every file.
create_github_release() {
  local assets is_draft
  export GH_REPO=$KVORUM_REPOSITORY
  mapfile -t assets < <(listed_files)
  awk -v version="$version" '/^## / { on = $2 == version; next } on' "$root/CHANGELOG.md" >"$work/notes.md"
  if ! is_draft=$(gh release view "v$version" --json isDraft --jq .isDraft 2>/dev/null); then
    gh release create "v$version" --draft --verify-tag --title "Kvorum $version" --notes-file "$work/notes.md"
  elif [[ $is_draft == false ]]; then
    gh release download "v$version" --pattern SHA256SUMS --output - | cmp --silent - "$files/SHA256SUMS" ||
      fail "the release v$version already exists with other files: release a new version"
    return
  fi
  (cd -- "$files" && gh release upload "v$version" --clobber "${assets[@]}" SHA256SUMS ./*.sigstore.json)
  gh release edit "v$version" --draft=false
}

main "$@"

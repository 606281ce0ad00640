# Upgrades and rolls back the operator with the commands of docs/operate/upgrade.md. Sourced by kubernetes.sh.
# shellcheck shell=bash disable=SC2154  # kubernetes.sh sets the variables.

# Unpacks the last release into OLD, as the page calls it, and loads its images.
prepare_old_release() {
  local release=${KVORUM_UPGRADE_FROM:?name the last release, such as 0.7} commit program
  commit=$(awk '/release.sh/ { print $(NF - 1) }' "$root/tests/tools/kvorum-$release/build.sh")
  old_version=$release.0
  mkdir "$work/OLD"
  git -C "$root" archive "$commit" | tar -x -C "$work/OLD"
  for program in kvorum kvorumctl kvorum-operator; do ln -s "$tools/$program-$release" "$work/OLD/$program"; done
  KVORUM_BINARIES=$work/OLD "$work/OLD/manifests/images/build.sh" "$work/OLD/images" >/dev/null
  "$here/images.sh" "$work"/OLD/images/kvorum{,-operator}.tar
}

create_old_cluster() {
  as_user '
    kubectl wait --for=condition=Established crd/kvorumclusters.kvorum.dev
    sed s/three-members/db/ OLD/manifests/samples/three-members.yaml | kubectl apply -f -
    kubectl wait --for=condition=Ready kvc/db --timeout=5m
    kubectl exec svc/db-client -- kvorumctl put greeting hello'
  member_pods=$(pod_uids)
}

pod_uids() { kubectl get pods --selector kvorum.dev/cluster=db --output 'jsonpath={.items[*].metadata.uid}'; }

# The generation changes with the schema.
crd_generations() { kubectl get crds --output 'jsonpath={.items[*].metadata.uid} {.items[*].metadata.generation}'; }

# check_versions OPERATOR CRDS: also checks that this operator manages the cluster, and has restarted no member.
check_versions() {
  local found
  kubectl -n kvorum-system rollout status deployment/kvorum-operator --timeout=5m
  wait_for 120 "only the operator $1 runs" runs_operator "$1"
  found=$(kubectl get crds --output 'jsonpath={.items[*].metadata.labels.app\.kubernetes\.io/version}')
  [[ $found == "$2 $2 $2" ]] || fail "the CRDs have the versions '$found', but should have $2"
  found=$(kubectl patch kvc/db --type merge --patch "{\"spec\": {\"pod\": {\"labels\": {\"step\": \"$SECONDS\"}}}}" \
    --output 'jsonpath={.metadata.generation}')
  kubectl wait kvc/db "--for=jsonpath={.status.observedGeneration}=$found" --timeout=5m
  kubectl wait kvc/db --for=condition=Ready --timeout=5m
  [[ $(pod_uids) == "$member_pods" ]] || fail "the operator $1 replaced Pods"
  check_cluster db 3
}

runs_operator() {
  [[ $(kubectl -n kvorum-system get pods --output 'jsonpath={.items[*].spec.containers[0].image}') =~ ^[^\ ]*:"$1"$ ]]
}

# roll_back HEADING
roll_back() {
  local before
  before=$(crd_generations)
  follow docs/operate/upgrade.md "$1"
  check_versions "$old_version" "$version"
  [[ $(crd_generations) == "$before" ]] || fail "the rollback changed the CRDs"
}

test_client_side() {
  prepare_old_release
  as_user 'kubectl apply -f OLD/manifests/install.yaml'
  create_old_cluster
  follow docs/operate/upgrade.md "If you installed with a client-side apply"
  check_versions "$version" "$version"
  roll_back "Roll back with kubectl"
  # Only the first server-side apply needs force.
  follow docs/operate/upgrade.md "Upgrade the operator"
  check_versions "$version" "$version"
}

test_helm_rollback() {
  prepare_old_release
  # With crds.keep=false, only the page's first command keeps Helm from deleting the CRDs.
  as_user 'helm install kvorum-operator OLD/charts/kvorum-operator -n kvorum-system --create-namespace --wait \
    --set crds.keep=false,commonLabels.team=a'
  create_old_cluster
  follow docs/operate/upgrade.md "Upgrade the operator" 2
  check_versions "$version" "$version"

  roll_back "Roll back with Helm"
  [[ -n $(kubectl -n kvorum-system get deployments --selector team=a --output name) ]] ||
    fail "the rollback lost the release's values"
  follow docs/operate/upgrade.md "Roll back with Helm" 2
  check_versions "$version" "$version"
  [[ $(as_user 'helm get manifest kvorum-operator -n kvorum-system') == *"kind: CustomResourceDefinition"* ]] ||
    fail "the release does not manage the CRDs again"

  # The page warns of this.
  as_user 'helm rollback kvorum-operator 1 -n kvorum-system'
  check_versions "$old_version" "$old_version"
  check_kept_policies
}

# Runs the last release's operator under this release's admission policies.
check_kept_policies() {
  as_user 'helm upgrade kvorum-operator charts/kvorum-operator -n kvorum-system --wait --reset-values'
  kubectl patch kvc/db --type merge --patch 'spec: {deletionProtection: true}'
  kubectl wait pvc/db-{0,1,2} '--for=jsonpath={.metadata.labels.kvorum\.dev/deletion-protection}=true' --timeout=5m

  as_user "helm upgrade kvorum-operator charts/kvorum-operator -n kvorum-system --wait --set image.tag=$old_version"
  wait_for 120 "only the old operator runs" runs_operator "$old_version"
  scale_in db 1
  check_protected db

  as_user 'helm upgrade kvorum-operator charts/kvorum-operator -n kvorum-system --wait --reset-values'
  check_protected db
  check_cluster db 1
}

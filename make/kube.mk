##@ Test on Kubernetes

# These compile the newest Kubernetes. The other targets use a packaged one; see tests/tools/install.sh.
NEWEST_KUBE := 1.38
test-long figures fleet: export KVORUM_KUBE_VERSION ?= $(NEWEST_KUBE)

kube-up: ## start a three-node test Kubernetes on this machine (needs root)
	tests/kube/up.sh --check
	tests/tools/install.sh all
	$(PROGRAMS)
	KVORUM_KUBE_SERVER=$(or $(KVORUM_KUBE_SERVER),$(BIN)/kvorum) tests/kube/up.sh

kube-down: ## stop the test Kubernetes and delete its state
	tests/kube/down.sh

# CI needs neither an object store nor Prometheus.
kube-tools = $(if $(filter-out ci,$(or $(SCENARIOS),all)),all,kube)
test-install: kube-tools = kube
long-gitops: kube-tools = all

build-test-images = KVORUM_BINARIES=$(BIN) manifests/images/build.sh $(TEST_IMAGES)

# A recipe rather than a prerequisite, because its callers use different profiles.
define prepare-kube
tests/kube/up.sh --check
tests/tools/install.sh $(kube-tools)
cargo test $(BUILD) --no-run --test kube
$(build-test-images)
endef

test-install: ## run README's commands on an empty Kubernetes, or other CASES of the manual (needs root)
	$(prepare-kube)
	$(if $(filter client-side helm-rollback,$(CASES)),tests/tools/install.sh kvorum-$(LAST_RELEASE))
	for case in $(or $(CASES),manifest); do \
	  KVORUM_UPGRADE_FROM=$(LAST_RELEASE) KVORUM_KUBE_SERVER=$(BIN)/kvorum tests/packaging/dist/kubernetes.sh $(TEST_IMAGES) $$case; \
	done

test-kube: export KVORUM_KUBE_NETWORK = $(filter ipv6 policies,$(SCENARIOS))
test-kube: export KVORUM_MUTATED_OPERATOR = $(abspath $(CARGO_TARGET_DIR))/operator-mutations/kvorum-operator.tar
test-kube: ## run the Kubernetes scenarios, or some with SCENARIOS="name ..." (needs root)
	$(prepare-kube)
	$(if $(filter upgrade sequences,$(SCENARIOS)),tests/tools/install.sh kvorum-$(LAST_RELEASE))
	$(if $(filter sequences,$(SCENARIOS)),tests/kube/sequences/mutations.sh $(dir $(KVORUM_MUTATED_OPERATOR)) $(BIN))
	$(foreach tool,$(filter flux policies,$(SCENARIOS)),tests/tools/install.sh $(tool);)
	KVORUM_IMAGES=$(TEST_IMAGES) cargo test $(BUILD) --test kube -- $(SCENARIOS)

# Only test-kube-external may select another cluster, whatever the environment says.
unexport KVORUM_KUBE_EXTERNAL

test-kube-external: ## run the scenarios that need no node access on the cluster of TEST_KUBECONFIG=file
	@[[ -f $${TEST_KUBECONFIG:-} ]] || \
	  { echo "TEST_KUBECONFIG is '$${TEST_KUBECONFIG:-}': name the kubeconfig file of a disposable cluster" >&2; exit 1; }
	tests/tools/install.sh kube-clients
	KVORUM_KUBE_EXTERNAL="$$TEST_KUBECONFIG" KVORUM_KUBE_REGISTRY="$${REGISTRY:-}" \
	  cargo test $(BUILD) --test kube -- $(SCENARIOS)

.PHONY: kube-up kube-down test-install test-kube test-kube-external

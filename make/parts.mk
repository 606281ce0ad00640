##@ Long tests

# The parts of `make test-long` and of `make release-check`. A part is a recipe long-NAME and a list inputs-NAME.
#
# The release check repeats a part only if its expanded recipe or one of its inputs has changed. An input is a path in
# this repository, or one of these words:
#
#   @programs   The release check runs the part on the release programs, images and charts. Other parts build their own.
#   @files      The same, and the part is also due if any release file has changed.
#
# Set a part's variables in its recipe. The check does not see a variable that is only exported.

# In running order. The model checks take hours, so they are last.
PARTS = docs dist install subchart gitops kubeadm oldest arm64 dockerfile \
        upgrade guarantees $(if $(SLOWEST),slowest) differential conformance examples clients patroni \
        availability faults memory power-cuts soak crash fault-table simulation \
        migration switch convert tenants backups stores timings counts fleet \
        kube kube-upgrade kube-sequences kube-flux kube-ipv6 kube-policies $(EXPLORE_PARTS)
# The modules of src/operator/planner/plan/tests/explore/long.rs. tests/tidy checks this list and the next.
EXPLORE_PARTS := explore-small explore-three explore-five explore-five-full explore-nodes \
                 explore-loss-small explore-loss-automatic explore-loss-confirm explore-loss-five
# The groups of tests/kube/catalog.rs that the part `kube` runs together. `make test-long` can also run one alone.
KUBE_GROUPS := kube-aging kube-backups kube-basics kube-commands kube-mistakes kube-nodes kube-outages kube-platform \
               kube-recovery kube-security

# $(call check-parts,KNOWN...)
check-parts = $(foreach part,$(filter-out $(1),$(PART)),$(error unknown PART '$(part)': use one of $(strip $(1))))

test-long: ## run the long tests on dev programs, or some with PART="name ..." (many need root)
	$(call check-parts,$(PARTS) $(KUBE_GROUPS))
	@$(MAKE) --no-print-directory --keep-going $(addprefix long-,$(or $(PART),$(PARTS)))

# For tests/long/check.sh.
part-table:
	@$(foreach part,$(PARTS),echo '$(part) $(or $(inputs-$(part)),$(error set inputs-$(part) in make/parts.mk))';)

unpack-release:
	tests/long/unpack.sh $(RELEASE_DIR)

# check.sh sets this on the command line. The recipes then build only the test drivers.
RELEASE_DIR :=
ifneq ($(RELEASE_DIR),)
BIN := $(RELEASE_DIR)/programs
TEST_IMAGES := $(RELEASE_DIR)/images
PROGRAMS :=
build-test-images :=
export KVORUM_TEST_PROGRAMS := $(BIN)
export KVORUM_RELEASE_FILES := $(RELEASE_DIR)/files
endif

.PHONY: test-long part-table unpack-release $(addprefix long-,$(PARTS) $(KUBE_GROUPS))

RUST          := Cargo.toml Cargo.lock .cargo rust-toolchain.toml
DRIVERS       := tests/kit tests/tools .config
ON_HOSTS      := @programs src $(RUST) $(DRIVERS)
ON_KUBERNETES := $(ON_HOSTS) charts crds manifests tests/kube
SUITE_IT      := tests/it manifests/samples
INSTALLS      := @files $(ON_KUBERNETES) tests/packaging/dist README.md docs/start/install.md docs/operate/upgrade.md

# --- Packaging ---

inputs-docs := docs README.md ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md SECURITY.md charts \
               tests/README.md tests/kube/README.md tests/packaging/docs tests/tools
long-docs: docs
	tests/tools/install.sh browser
	tests/packaging/docs/browser.sh $(CARGO_TARGET_DIR)/docs $(CARGO_TARGET_DIR)/docs-screenshots

inputs-dist := @files $(ON_HOSTS) charts crds manifests tests/packaging/dist tests/long/check.sh docs/operate
long-dist: tools
	tests/tools/install.sh dist
	$(PROGRAMS)
	tests/packaging/dist/files.sh $(BIN)
	tests/packaging/dist/registry.sh $(BIN)
	$(build-test-images)
	tests/packaging/dist/image.sh $(TEST_IMAGES)/etcd.tar
	tests/packaging/dist/cargo-install.sh

inputs-install := $(INSTALLS)
long-install:
	@$(MAKE) test-install CASES="manifest chart local-volumes client-side helm-rollback"

inputs-subchart := @files $(ON_KUBERNETES) tests/packaging/lib.sh tests/packaging/subchart tests/packaging/charts
long-subchart:
	$(prepare-kube)
	tests/packaging/subchart/run.sh $(BIN) $(TEST_IMAGES) $(SCENARIOS)

inputs-gitops := @files $(ON_KUBERNETES) tests/packaging/lib.sh tests/packaging/gitops tests/packaging/charts
long-gitops:
	tests/tools/install.sh gitops
	$(prepare-kube)
	tests/packaging/gitops/run.sh $(BIN) $(TEST_IMAGES) $(SCENARIOS)

inputs-kubeadm := @files $(ON_KUBERNETES) tests/packaging/dist
long-kubeadm:
	tests/tools/install.sh kubeadm
	$(prepare-kube)
	KVORUM_KUBE_SERVER=$(BIN)/kvorum tests/packaging/dist/kubeadm.sh $(TEST_IMAGES)/etcd.tar

# The oldest Kubernetes and Helm that docs/start/install.md supports.
inputs-oldest := $(INSTALLS) tests/packaging/lib.sh tests/packaging/subchart tests/packaging/charts tests/tidy/charts.sh
on-oldest = KVORUM_KUBE_VERSION=1.31 KVORUM_HELM=$(TOOLS)/helm-3.14
long-oldest:
	tests/tools/install.sh old-helms
	tests/tidy/charts.sh $(TOOLS)/helm-3.14 $(TOOLS)/helm-3.9
	@$(MAKE) $(on-oldest) test-install CASES="manifest chart"
	@$(MAKE) $(on-oldest) test-kube SCENARIOS="ci wrong-specs platform-validation backup-validation"
	@$(MAKE) $(on-oldest) long-subchart SCENARIOS=releases

inputs-arm64 := src $(RUST) tests/tools charts crds manifests tests/packaging/dist
long-arm64: ARCHS = amd64 arm64
long-arm64:
	tests/tools/install.sh dist
	tests/tools/install.sh qemu
	$(RELEASE_PROGRAMS)
	tests/packaging/dist/server.sh $(call bin-of,$(target-arm64))/{kvorum,kvorumctl,kvorumctl} qemu-aarch64
	tests/packaging/dist/files.sh $(RELEASE_BINS)
	tests/packaging/dist/registry.sh $(RELEASE_BINS)

inputs-dockerfile := Dockerfile .dockerignore $(RUST) manifests/images manifests/release tests/packaging/dist tests/tools
long-dockerfile: export KVORUM_PULL = $(PULL)
long-dockerfile:
	$(if $(HOST),tests/tools/install.sh dockerfile)
	tests/packaging/dist/dockerfile.sh

# --- Compatibility ---

inputs-upgrade := $(ON_HOSTS) tests/upgrade manifests/samples
long-upgrade: tools
	tests/tools/install.sh kvorum-$(LAST_RELEASE)
	$(LONG_TESTS) --test upgrade

inputs-differential := $(ON_HOSTS) tests/differential
long-differential: test-differential

inputs-conformance := $(ON_HOSTS) tests/interop/conformance
long-conformance: conformance

# These three test other projects' clients, so they are due only if the server's API layer changes.
API := @programs src/server/daemon src/shared/proto src/shared/tls Cargo.lock tests/tools

inputs-examples := $(API) tests/interop/examples docs/examples
long-examples:
	$(if $(SERVER),,$(PROGRAMS))
	tests/interop/examples/run.sh $(or $(SERVER),$(BIN)/kvorum)

inputs-clients := $(API) tests/interop/clients
long-clients:
	$(if $(SERVER),,$(PROGRAMS))
	tests/interop/clients/run.sh $(or $(SERVER),$(BIN)/kvorum)

inputs-patroni := $(API) src/server/bootstrap tests/interop/patroni
long-patroni:
	tests/tools/install.sh patroni
	$(if $(SERVER),,$(PROGRAMS))
	tests/interop/patroni/run.sh $(or $(SERVER),$(BIN)/kvorum)

# --- Tests of `make test` and `make test-slow` ---

inputs-guarantees := $(ON_HOSTS) $(SUITE_IT) tests/ctl tests/golden
long-guarantees: tools
	$(call run-tests,guarantees) --test it --test ctl

inputs-slowest := $(ON_HOSTS) tests docs README.md manifests
long-slowest: tools
	EXPECTED_NAMES='$(SLOWEST)' $(call run-tests,quick) --workspace --ignore-default-filter $(SLOWEST)

# --- Faults ---

inputs-availability := $(ON_HOSTS) tests/faults tests/long/availability docs/start/compatibility.md
long-availability:
	tests/tools/install.sh availability
	$(LONG_TESTS) --test faults -- availability::
	tests/long/availability/run.sh $(BIN) $(TOOLS) $(CASES)

inputs-faults := $(ON_HOSTS) tests/faults
long-faults:
	tests/tools/install.sh faults
	$(LONG_TESTS) --test faults -- --skip availability:: --skip memory:: --skip disk_full:: --skip power_cut::

# Needs optimized programs. A member has eight API threads from 15 cores, and the mix of requests then needs 256 MiB.
inputs-memory := $(ON_HOSTS) tests/faults
memory-tests = $(if $(RELEASE_DIR),,KVORUM_TEST_PROGRAMS=$(dir $(BIN))release )$(LONG_TESTS) --test faults
long-memory: $(if $(RELEASE_DIR),,build)
	tests/tools/install.sh faults
	$(memory-tests) -- memory:: disk_full::
	KVORUM_API_THREADS=8 $(memory-tests) -- memory::mix::

inputs-power-cuts := $(ON_HOSTS) tests/faults
long-power-cuts:
	tests/tools/install.sh power-cuts
	$(LONG_TESTS) --test faults -- power_cut::

inputs-soak := $(ON_HOSTS) tests/soak
long-soak:
	tests/tools/install.sh faults
	$(LONG_TESTS) --test soak -- injected::
	@$(MAKE) soak UPGRADE=$(LAST_RELEASE)

inputs-crash := src/server/state src/server/storage src/server/snapshot src/shared $(RUST) .config
long-crash:
	KVORUM_CRASH_POINTS=all $(LONG_TESTS) --lib engine::tests

inputs-fault-table := src/server src/shared $(RUST) .config tests/simulation
long-fault-table:
	KVORUM_FAULT_TABLE=all $(LONG_TESTS) --success-output never --test simulation seed_20000000

# Tests the simulator. Most of its known bugs are patches to the Raft crate.
inputs-simulation := tests/simulation src/server/raft
long-simulation:
	tests/simulation/mutations.sh $(abspath $(CARGO_TARGET_DIR))/mutations $(BUILD)

# --- Moving and protecting data ---

inputs-migration := $(ON_HOSTS) $(SUITE_IT)
long-migration: tools
	tests/tools/install.sh kube
	$(LONG_TESTS) --test it -- --ignored migration:: undo_apiserver::

inputs-switch := $(ON_HOSTS) tests/long/switch
long-switch:
	tests/tools/install.sh switch
	$(PROGRAMS)
	tests/long/switch/run.sh $(BIN) $(TOOLS)

inputs-convert := $(ON_HOSTS) $(SUITE_IT)
long-convert:
	tests/tools/install.sh convert
	$(LONG_TESTS) --test it -- --ignored snapshot::convert::

inputs-tenants := $(ON_HOSTS) $(SUITE_IT) docs/operate/tenants.md
long-tenants: tools
	tests/tools/install.sh kube
	$(LONG_TESTS) --test it -- --ignored connection_secrets:: tenants::

inputs-backups := $(ON_HOSTS) tests/ctl
long-backups: tools
	KVORUM_SEED=new KVORUM_BACKUP_SCHEDULES=60 $(LONG_TESTS) --test ctl -- backup::model

# One test at a time, because newer SeaweedFS builds also listen on a fixed port.
inputs-stores := $(ON_HOSTS) tests/ctl tests/interop/identity
long-stores:
	tests/tools/install.sh stores
	$(LONG_TESTS) --test ctl --test-threads 1 -- --ignored backup::
	tests/interop/identity/run.sh $(BIN) $(TOOLS)

# --- Speed. Each is due only if the area that it measures changes. ---

inputs-timings := @programs src/server/raft src/server/bootstrap src/server/daemon src/shared/client Cargo.lock $(DRIVERS) tests/it
long-timings: timings

# The committed figures are those of the release profile, without link-time optimization.
inputs-counts := src/server src/shared $(RUST) tests/long/counts
long-counts: profile = release
long-counts:
	tests/tools/install.sh counts
	$(PROGRAMS)
	KVORUM_UPDATE= tests/long/counts/count.py $(BIN)/kvorum
	tests/long/counts/mutations.sh $(abspath $(CARGO_TARGET_DIR))/count-mutations $(HOST)

inputs-fleet := @programs src/operator Cargo.lock manifests/install.yaml $(DRIVERS) tests/fleet
long-fleet:
	tests/tools/install.sh fleet
	KVORUM_FLEET_SIZES=40 cargo test $(BUILD) --test fleet

# --- Kubernetes ---

# check.sh names a file PROGRESS for each set of inputs, so that a repeated run skips the scenarios that have passed.
inputs-kube := $(ON_KUBERNETES) tests/golden tests/packaging/docs/walk-through.md tests/packaging/monitoring \
               README.md docs/start/install.md docs/fix/quorum-on-kubernetes.md docs/operate/monitoring.md
PROGRESS :=
long-kube:
	@$(if $(PROGRESS),KVORUM_KUBE_PASSED=$(PROGRESS) )$(MAKE) test-kube SCENARIOS=

# These need their own Kubernetes or programs.
inputs-kube-upgrade   := $(ON_KUBERNETES)
inputs-kube-sequences := $(ON_KUBERNETES)
inputs-kube-flux      := $(ON_KUBERNETES)
inputs-kube-ipv6      := $(ON_KUBERNETES)
inputs-kube-policies  := $(ON_KUBERNETES)

# `basics` includes CI's scenarios, so that they also run on the newest Kubernetes.
$(addprefix long-,$(filter kube-%,$(PARTS)) $(KUBE_GROUPS)): long-kube-%:
	@$(MAKE) test-kube SCENARIOS="$(patsubst basics,ci basics,$*)"

# --- Model checks. They are deterministic, so only the planner and its dependencies count. ---

$(foreach part,$(EXPLORE_PARTS),$(eval inputs-$(part) := src/operator/planner src/operator/api src/shared/core $(RUST)))
$(addprefix long-,$(EXPLORE_PARTS)): long-explore-%:
	@$(MAKE) explore FILTER=$(subst -,_,$*)::

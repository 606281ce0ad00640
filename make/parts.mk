##@ Long tests

# The parts of `make test-long` and of `make release-check`. A part is a recipe long-NAME and a list inputs-NAME.
# Split a part that takes over an hour on two cores.
#
# The release check lists the commits that have changed a part's inputs since its pass, and records no result if they
# change during the run. An input is a path in this repository, or one of these words:
#
#   @programs              The release check runs the part on the release programs, images and charts. Other parts build their own.
#   @kube                  The part runs on the Kubernetes of KVORUM_KUBE_VERSION. A pass counts only on the default one.
#   @always-kube=VERSION   The part selects its own Kubernetes.

# These must pass on the final release files. They run last, because every fix makes them due again.
GATE := dist install upgrade guarantees differential kube-basics
# In running order.
PARTS = $(filter-out $(GATE),$(call pieces-of,$(BEFORE_GATE))) $(GATE)
BEFORE_GATE = docs subchart gitops kubeadm oldest arm64 dockerfile \
              $(if $(SLOWEST),slowest) conformance examples clients patroni \
              availability faults memory power-cuts soak crash fault-table simulation \
              migration switch convert tenants backups stores timings counts fleet \
              kube kube-upgrade kube-sequences kube-flux kube-ipv6 kube-policies $(EXPLORATIONS) $(SPLIT_EXPLORATIONS)
# The modules of src/operator/planner/plan/tests/explore/long.rs.
EXPLORATIONS       := explore-small explore-five explore-nodes explore-loss-small explore-loss-five explore-loss-accepted
SPLIT_EXPLORATIONS := explore-three explore-five-full explore-loss-automatic explore-loss-confirm

# Each of these names stands for its pieces, which are parts with its inputs. tests/tidy checks that they cover it.
SPLIT := gitops conformance fault-table switch kube $(SPLIT_EXPLORATIONS)
pieces-gitops      := $(addprefix gitops-,argocd velero flux)
pieces-conformance := $(addprefix conformance-,apiserver common e2e integration kubernetes robustness)
pieces-fault-table := $(addprefix fault-table-,1 2 3 4 5 6)
pieces-switch      := $(addprefix switch-,etcd etcd-3.6 etcd-3.5 kvorum)
pieces-kube        := $(addprefix kube-,aging backups basics commands mistakes nodes outages platform recovery security)
$(foreach name,$(SPLIT_EXPLORATIONS),$(eval pieces-$(name) := $(addprefix $(name)-,pod volume node network)))
pieces-of = $(foreach name,$(1),$(or $(pieces-$(name)),$(name)))

# In test-long, these variables select from the whole instead.
selection-gitops      = $(SCENARIOS)
selection-conformance = $(TESTS)
selection-switch      = $(SOURCES)
selected = $(foreach name,$(1),$(if $(selection-$(name)),$(name),$(call pieces-of,$(name))))

check-parts = $(foreach part,$(filter-out $(PARTS) $(SPLIT),$(PART)),$(error unknown PART '$(part)': use one of $(PARTS) $(SPLIT)))

test-long: ## run the long tests on dev programs, or some with PART="name ..." (many need root)
	$(check-parts)
	@$(MAKE) --no-print-directory --keep-going $(addprefix long-,$(call selected,$(or $(PART),$(PARTS))))

# For tests/long/check.sh.
words-of = $(if $(filter $(1),$(GATE)),@gate) \
           $(patsubst @kube,@kube=$(NEWEST_KUBE),$(or $(inputs-$(1)),$(error set inputs-$(1) in make/parts.mk)))
part-table:
	@$(foreach part,$(PARTS),echo '$(part) $(strip $(call words-of,$(part)))';)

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

.PHONY: test-long part-table unpack-release long-gitops long-conformance long-switch $(addprefix long-,$(PARTS))

RUST          := Cargo.toml Cargo.lock .cargo build.rs rust-toolchain.toml
DRIVERS       := tests/kit tests/tools .config
ON_HOSTS      := @programs src $(RUST) $(DRIVERS)
ON_KUBERNETES := @kube $(ON_HOSTS) charts crds manifests tests/kube
SUITE_IT      := tests/it manifests/samples
INSTALLS      := $(ON_KUBERNETES) tests/packaging/dist README.md docs/start/install.md docs/operate/upgrade.md

# --- Packaging ---

inputs-docs := docs README.md ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md SECURITY.md charts \
               tests/README.md tests/kube/README.md tests/packaging/docs tests/tools
long-docs: docs
	tests/tools/install.sh browser
	tests/packaging/docs/browser.sh $(CARGO_TARGET_DIR)/docs $(CARGO_TARGET_DIR)/docs-screenshots

inputs-dist := $(ON_HOSTS) charts crds manifests tests/packaging/dist tests/long/check.sh tests/long/results.sh docs/operate
long-dist: tools
	tests/tools/install.sh dist
	$(PROGRAMS)
	tests/packaging/dist/files.sh $(BIN)
	tests/packaging/dist/registry.sh $(BIN)
	$(build-test-images)
	tests/packaging/dist/image.sh $(TEST_IMAGES)/etcd.tar
	tests/packaging/dist/profiled.sh
	tests/packaging/dist/cargo-install.sh

inputs-install := $(INSTALLS)
long-install:
	@$(MAKE) test-install CASES="manifest chart local-volumes client-side helm-rollback"

inputs-subchart := $(ON_KUBERNETES) tests/packaging/lib.sh tests/packaging/subchart tests/packaging/charts
long-subchart:
	$(prepare-kube)
	tests/packaging/subchart/run.sh $(BIN) $(TEST_IMAGES) $(SCENARIOS)

inputs-gitops := $(ON_KUBERNETES) tests/packaging/lib.sh tests/packaging/gitops tests/packaging/charts
long-gitops:
	tests/tools/install.sh gitops
	$(prepare-kube)
	tests/packaging/gitops/run.sh $(BIN) $(TEST_IMAGES) $(SCENARIOS)
$(addprefix long-,$(pieces-gitops)): long-gitops-%:
	@$(MAKE) long-gitops SCENARIOS=$*

inputs-kubeadm := $(ON_KUBERNETES) tests/packaging/dist
long-kubeadm:
	tests/tools/install.sh kubeadm
	$(prepare-kube)
	KVORUM_KUBE_SERVER=$(BIN)/kvorum tests/packaging/dist/kubeadm.sh $(TEST_IMAGES)/etcd.tar

# The oldest Kubernetes and Helm that docs/start/install.md supports.
OLDEST_KUBE   := 1.31
inputs-oldest := @always-kube=$(OLDEST_KUBE) $(filter-out @kube,$(INSTALLS)) \
                 tests/packaging/lib.sh tests/packaging/subchart tests/packaging/charts tests/tidy/charts.sh
on-oldest = KVORUM_KUBE_VERSION=$(OLDEST_KUBE) KVORUM_HELM=$(TOOLS)/helm-3.14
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
$(addprefix long-,$(pieces-conformance)): long-conformance-%:
	@$(MAKE) conformance TESTS=$*

# These three test other projects' clients, so only the server's API layer is an input.
API := @programs src/server/daemon src/shared/proto src/shared/tls Cargo.lock tests/tools

inputs-examples := @kube $(API) tests/interop/examples docs/examples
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
	$(LONG_TESTS) --test soak -- --skip all_features
	@$(MAKE) soak UPGRADE=$(LAST_RELEASE)

inputs-crash := src/server/state src/server/storage src/server/snapshot src/shared $(RUST) .config
long-crash:
	KVORUM_CRASH_POINTS=all $(LONG_TESTS) --lib engine::tests

inputs-fault-table := src/server src/shared $(RUST) .config tests/simulation
$(addprefix long-,$(pieces-fault-table)): long-fault-table-%:
	KVORUM_FAULT_TABLE=all $(LONG_TESTS) --success-output never --test simulation seed_20000000 \
	  --partition count:$*/$(words $(pieces-fault-table))

# Tests the simulator. Most of its known bugs are patches to the Raft crate.
inputs-simulation := tests/simulation src/server/raft
long-simulation:
	tests/simulation/mutations.sh $(abspath $(CARGO_TARGET_DIR))/mutations $(BUILD)

# --- Moving and protecting data ---

inputs-migration := @kube $(ON_HOSTS) $(SUITE_IT)
long-migration: tools
	tests/tools/install.sh kube
	$(LONG_TESTS) --test it -- --ignored migration:: undo_apiserver:: distributed_tracing::

inputs-switch := @kube $(ON_HOSTS) tests/long/switch
long-switch:
	tests/tools/install.sh switch
	$(PROGRAMS)
	tests/long/switch/run.sh $(BIN) $(TOOLS)
$(addprefix long-,$(pieces-switch)): long-switch-%:
	@$(MAKE) long-switch SOURCES=$*

inputs-convert := $(ON_HOSTS) $(SUITE_IT)
long-convert:
	tests/tools/install.sh convert
	$(LONG_TESTS) --test it -- --ignored snapshot::convert::

inputs-tenants := @kube $(ON_HOSTS) $(SUITE_IT) docs/operate/tenants.md manifests/kamaji.yaml
long-tenants: tools
	tests/tools/install.sh kube
	$(LONG_TESTS) --test it -- --ignored connection_secrets:: tenants::

inputs-backups := $(ON_HOSTS) tests/ctl
long-backups: tools
	KVORUM_SUCCESSION_EVENTS=5 $(LONG_TESTS) --lib succession::model
	KVORUM_SEED=new KVORUM_BACKUP_SCHEDULES=60 $(LONG_TESTS) --test ctl -- backup::model

# One test at a time, because newer SeaweedFS builds also listen on a fixed port.
inputs-stores := $(ON_HOSTS) tests/ctl tests/interop/identity
long-stores:
	tests/tools/install.sh stores
	$(LONG_TESTS) --test ctl --test-threads 1 -- --ignored backup::
	tests/interop/identity/run.sh $(BIN) $(TOOLS)

# --- Speed. The input of each is the area that it measures. ---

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

inputs-fleet := @kube @programs src/operator Cargo.lock manifests/install.yaml $(DRIVERS) tests/fleet
long-fleet:
	tests/tools/install.sh fleet
	KVORUM_FLEET_SIZES=40 cargo test $(BUILD) --test fleet

# --- Kubernetes ---

inputs-kube := $(ON_KUBERNETES) tests/golden tests/packaging/docs/walk-through.md tests/packaging/monitoring \
               README.md docs/start/install.md docs/fix/quorum-on-kubernetes.md docs/operate/monitoring.md

# These need their own Kubernetes or programs.
inputs-kube-upgrade   := $(ON_KUBERNETES)
inputs-kube-sequences := $(ON_KUBERNETES)
inputs-kube-flux      := $(ON_KUBERNETES)
inputs-kube-ipv6      := $(ON_KUBERNETES)
inputs-kube-policies  := $(ON_KUBERNETES)

# `basics` includes CI's scenarios, so that they also run on the newest Kubernetes.
$(addprefix long-,$(filter kube-%,$(PARTS))): long-kube-%:
	@$(MAKE) test-kube SCENARIOS="$(patsubst basics,ci basics,$*)"

# --- Model checks. They are deterministic, so only the planner and its dependencies count. ---

PLANNER := src/operator/planner src/operator/api src/shared/core $(RUST)
$(foreach name,$(EXPLORATIONS) $(SPLIT_EXPLORATIONS),$(eval inputs-$(name) := $(PLANNER)))
$(addprefix long-,$(EXPLORATIONS)): long-explore-%:
	@$(MAKE) explore FILTER=$(subst -,_,$*)::
# The last word of a piece's name is its module within the exploration.
$(addprefix long-,$(call pieces-of,$(SPLIT_EXPLORATIONS))): piece = $(lastword $(subst -, ,$*))
$(addprefix long-,$(call pieces-of,$(SPLIT_EXPLORATIONS))): long-explore-%:
	@$(MAKE) explore FILTER=$(subst -,_,$(*:%-$(piece)=%))::$(piece)::

$(foreach name,$(SPLIT),$(foreach part,$(pieces-$(name)),$(eval inputs-$(part) := $(inputs-$(name)))))

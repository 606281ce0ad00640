# `make help` lists the targets.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# Expanded on first use, because rust.sh checks the machine and installs Rust if it is missing.
HOST     = $(eval HOST := $$(or $$(shell tests/tools/rust.sh $(MACHINE_CHECK)),$$(error cannot build on this machine; see above)))$(HOST)
export PATH := $(or $(CARGO_HOME),$(HOME)/.cargo)/bin:$(PATH)
CARGO_TARGET_DIR ?= target

RELEASE_STEPS := release-check release-build release-part release-status

# Each target has a default Cargo profile. PROFILE=name overrides it.
profile  = $(or $(PROFILE),dev)
build clients images push figures explore simulate: profile = $(or $(PROFILE),release)
dist $(RELEASE_STEPS) bench workloads bulk noisy-neighbour large-store: profile = $(or $(PROFILE),lto)
# The profile lto is only for the server, and PROGRAMS then is several commands.
base-profile = $(patsubst lto,release,$(profile))

BUILD    = --profile $(profile) --target $(HOST)
BIN      = $(abspath $(CARGO_TARGET_DIR))/$(HOST)/$(patsubst dev,debug,$(profile))
# There are no examples. The flag makes Cargo resolve features as for `cargo test`, so the two share one build.
PROGRAMS = $(call build-with,cargo build --target,$(HOST),$(if $(filter dev,$(profile)),--examples))
# $(call build-with,COMMAND,TARGET,FLAGS) leaves all programs in the directory of the profile.
build-with = $(1) $(2) --profile $(base-profile) --workspace --bins $(3)$(if $(filter lto,$(profile)),; $(add-lto-server))
add-lto-server = $(1) $(2) --profile lto --no-default-features --features server --bin kvorum; \
  cp -pf $(call bin-of,$(2))/../release/{kvorumctl,kvorum-operator,kubectl-kvorum,kvorum-bench} $(call bin-of,$(2))
# Only the facade differs from the build of `make test`, because the features of dependencies stay the same.
DEMO_BINS = --no-default-features --features server,operator,ctl --bin kvorum --bin kvorum-operator --bin kvorumctl
# $(call run-tests,PROFILE) takes a profile of .config/nextest.toml.
run-tests = tests/kit/run.sh $(1) --cargo-profile $(profile) --target $(HOST)
LONG_TESTS = $(call run-tests,long)
# The architectures of `make dist`, `make images` and `make push`. The default is this machine's.
ARCHS   ?=
target-amd64 := x86_64-unknown-linux-gnu
target-arm64 := aarch64-unknown-linux-gnu
target-of    = $(or $(target-$(1)),$(error ARCHS has '$(1)': use amd64, arm64 or both))
bin-of       = $(subst /$(HOST)/,/$(1)/,$(BIN))
RELEASED     = $(or $(foreach arch,$(sort $(ARCHS)),$(call target-of,$(arch))),$(HOST))
# The directories of their programs, separated by colons.
RELEASE_BINS = $(subst $() ,:,$(foreach target,$(RELEASED),$(call bin-of,$(target))))
build-for    = $(if $(filter $(HOST),$(1)),$(PROGRAMS),$(call build-with,manifests/release/cross.sh,$(1),))
RELEASE_PROGRAMS = $(foreach target,$(RELEASED),$(call build-for,$(target));)
IMAGES  := $(abspath $(CARGO_TARGET_DIR))/images
# Kept apart from IMAGES, so that a test never replaces the release images.
TEST_IMAGES = $(BIN)/test-images
TOOLS   := $(or $(KVORUM_TOOLS_BIN),$(or $(KVORUM_TOOLS),$(HOME)/.cache/kvorum-tools)/bin)
export KVORUM_TOOLS_BIN := $(TOOLS)
FUZZ    := --manifest-path tests/fuzz/Cargo.toml

# The parts of `make test-long`. kube-NAME is a part in tests/kube/catalog.rs, and explore-NAME is a module in
# src/operator/planner/plan/tests/explore/long.rs. tests/tidy checks that none is missing here.
KUBE_PARTS    := kube-aging kube-backups kube-basics kube-commands kube-flux kube-ipv6 kube-mistakes kube-nodes kube-outages kube-platform kube-policies kube-recovery kube-security kube-upgrade
EXPLORE_PARTS := explore-small explore-three explore-five explore-five-full explore-nodes \
                 explore-loss-small explore-loss-automatic explore-loss-confirm explore-loss-five
LONG_PARTS    := upgrade differential conformance examples docs availability faults memory crash migration tenants backups stores \
                 fault-table switch convert dist dockerfile arm64 kubeadm fleet simulation patroni subchart threads timings clients \
                 install oldest power-cuts counts soak rustdoc licenses $(KUBE_PARTS) $(EXPLORE_PARTS)
comma         := ,
UNKNOWN_PARTS  = $(filter-out $(LONG_PARTS),$(PART))

RELEASES := 0.6
# The releases that the upgrade tests start from. `make test-kube SCENARIOS=upgrade` takes the last one.
FROM  ?= $(RELEASES)
# $(call install-since,RELEASE...) also installs the later releases, because the operator does not skip one.
install-since = for release in $(1) $$(printf '%s\n' $(RELEASES) | sed '0,/^$(firstword $(sort $(1)))$$/d'); do \
  tests/tools/install.sh kvorum-$$release || exit; done
# These compile the newest Kubernetes. The other targets use a packaged one; see tests/tools/install.sh.
test-long release-check release-part figures fleet: export KVORUM_KUBE_VERSION ?= 1.37

# REPOSITORY=owner/name on GitHub sets the three addresses of a release.
ifdef REPOSITORY
owner       := $(shell echo '$(firstword $(subst /, ,$(REPOSITORY)))' | tr A-Z a-z)
version     := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
export REGISTRY ?= ghcr.io/$(owner)
RELEASE_URL ?= https://github.com/$(REPOSITORY)/releases/download/v$(version)
SOURCE_URL  ?= https://github.com/$(REPOSITORY)/blob/v$(version)
endif
DIST    := $(CARGO_TARGET_DIR)/dist
RESULTS := $(CARGO_TARGET_DIR)/release-check

.PHONY: help build demo test test-unit test-slow timings test-long test-differential soak simulate explore lint verify fix generate images bench figures \
        clients $(RELEASE_STEPS) release-matrix publish advisories long-parts update-counts test-install \
        dist push fleet bench-tools workloads bulk noisy-neighbour large-store test-kube-external docs \
        conformance update-conformance fuzz kube-up kube-down kube-programs test-kube tools $(addprefix long-,$(LONG_PARTS))
.NOTPARALLEL:

help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 27
	@printf '\nPROFILE=dev, release or lto overrides the Cargo profile of a target.\n'
	@echo 'Parts of test-long: $(LONG_PARTS)' | fold -s -w 110

build: ## build the programs (release profile)
	$(PROGRAMS)

clients: MACHINE_CHECK = --clients
clients: ## build only kvorumctl and the kubectl plugin, which also compile for macOS
	cargo build $(BUILD) --locked --no-default-features --features ctl,plugin --bin kvorumctl --bin kubectl-kvorum
	$(BIN)/kvorumctl version
	$(BIN)/kubectl-kvorum --version

demo: ## run the operator and a three-member cluster on this machine
	$(subst --bins,$(DEMO_BINS),$(PROGRAMS))
	test -e .kvorum/three-members.yaml || install -D -m 644 -t .kvorum manifests/samples/three-members.yaml
	$(BIN)/kvorum-operator local -f .kvorum/three-members.yaml --server-binary $(BIN)/kvorum

# Cargo runs these itself, so nothing is installed. It skips the model checks and the one test that needs a tool.
test-unit: ## run the unit tests, which need no tools
	cargo test $(BUILD) --lib -- --test-threads $$((2 * $$(nproc))) \
	  --skip explore:: --skip job::tests::cluster:: --skip tests::compare::

test: export EXPECTED_NAMES = $(TESTS)
test: tools ## run all but the slowest tests, or any that match TESTS="name ..."; JOBS=n
	$(if $(TESTS),,cargo test $(BUILD) --doc)
	$(call run-tests,quick) $(if $(TESTS),--ignore-default-filter $(foreach test,$(TESTS),'$(test)'))

test-slow: tools ## run the tests that `make test` leaves out; CI runs both
	$(call run-tests,quick) --ignore-default-filter --filterset 'not default()'

timings: tools ## benchmark elections, failovers and stops against their limits, on an idle machine; SERVER=path
	KVORUM_TIMED=1 $(if $(SERVER),KVORUM_TEST_SERVER=$(abspath $(SERVER)) )JOBS=1 $(call run-tests,timings) --test it

test-long: ## run the long tests, or one part with PART=name (the parts on Kubernetes need root)
	$(if $(UNKNOWN_PARTS),$(error unknown PART '$(UNKNOWN_PARTS)': use one of $(LONG_PARTS)))
	@$(MAKE) --no-print-directory --keep-going $(addprefix long-,$(or $(PART),$(LONG_PARTS)))

# The matrices of the nightly and release workflows.
print-matrix = @echo 'parts=["$(subst $() ,"$(comma) ",$(strip $(1)))"]'
long-parts:
	$(call print-matrix,$(LONG_PARTS))
release-matrix:
	$(call print-matrix,$(shell tests/long/check.sh --list))

long-upgrade: tools
	$(call install-since,$(FROM))
	$(LONG_TESTS) --test upgrade -- $(addprefix from_,$(subst .,_,$(FROM)))

long-differential: test-differential

long-conformance: conformance

long-timings: timings

long-examples:
	$(if $(SERVER),,$(PROGRAMS))
	tests/interop/examples/run.sh $(or $(SERVER),$(BIN)/kvorum)

long-clients:
	$(if $(SERVER),,$(PROGRAMS))
	tests/interop/clients/run.sh $(or $(SERVER),$(BIN)/kvorum)

long-docs: docs
	tests/tools/install.sh browser
	tests/packaging/docs/browser.sh $(CARGO_TARGET_DIR)/docs $(CARGO_TARGET_DIR)/docs-screenshots

long-availability:
	tests/tools/install.sh availability
	$(LONG_TESTS) --test faults -- availability::
	tests/long/availability/run.sh $(BIN) $(TOOLS) $(CASES)

long-faults:
	tests/tools/install.sh faults
	$(LONG_TESTS) --test faults -- --skip availability:: --skip memory:: --skip disk_full:: --skip power_cut::

long-power-cuts:
	tests/tools/install.sh power-cuts
	$(LONG_TESTS) --test faults -- power_cut::

long-soak:
	tests/tools/install.sh faults
	$(LONG_TESTS) --test soak -- injected::
	@$(MAKE) soak UPGRADE=$(lastword $(FROM))

long-crash:
	KVORUM_CRASH_POINTS=all $(LONG_TESTS) --lib engine::tests

long-fault-table:
	KVORUM_FAULT_TABLE=all $(LONG_TESTS) --success-output never --test simulation seed_20000000

long-simulation:
	tests/simulation/mutations.sh $(abspath $(CARGO_TARGET_DIR))/mutations $(BUILD)

long-counts update-counts: profile = release
long-counts:
	tests/tools/install.sh counts
	$(PROGRAMS)
	KVORUM_UPDATE= tests/long/counts/count.py $(BIN)/kvorum
	tests/long/counts/mutations.sh $(abspath $(CARGO_TARGET_DIR))/count-mutations $(HOST)

update-counts: ## update the instruction and allocation counts that `make test-long PART=counts` checks
	tests/tools/install.sh counts
	$(PROGRAMS)
	KVORUM_UPDATE=1 tests/long/counts/count.py $(BIN)/kvorum

long-migration: tools
	tests/tools/install.sh kube
	$(LONG_TESTS) --test it -- --ignored migration:: undo_apiserver::

long-switch: build
	tests/tools/install.sh switch
	tests/long/switch/run.sh $(BIN) $(TOOLS)

long-tenants: tools
	tests/tools/install.sh kube
	$(LONG_TESTS) --test it -- --ignored connection_secrets:: tenants::

long-backups: tools
	KVORUM_SEED=new KVORUM_BACKUP_SCHEDULES=60 $(LONG_TESTS) --test ctl -- backup::model

# One test at a time, because newer SeaweedFS builds also listen on a fixed port.
long-stores:
	tests/tools/install.sh stores
	$(LONG_TESTS) --test ctl --test-threads 1 -- --ignored backup::
	tests/interop/identity/run.sh $(BIN) $(TOOLS)

long-dist: tools
	tests/tools/install.sh dist
	$(PROGRAMS)
	tests/packaging/dist/files.sh $(BIN)
	tests/packaging/dist/registry.sh $(BIN)
	KVORUM_BINARIES=$(BIN) manifests/images/build.sh $(TEST_IMAGES)
	tests/packaging/dist/image.sh $(TEST_IMAGES)/etcd.tar
	tests/packaging/dist/cargo-install.sh

long-dockerfile: export KVORUM_PULL = $(PULL)
long-dockerfile:
	$(if $(HOST),tests/tools/install.sh dockerfile)
	tests/packaging/dist/dockerfile.sh

long-arm64: ARCHS = amd64 arm64
long-arm64:
	tests/tools/install.sh dist
	tests/tools/install.sh qemu
	$(RELEASE_PROGRAMS)
	tests/packaging/dist/server.sh $(call bin-of,$(target-arm64))/{kvorum,kvorumctl,kvorumctl} qemu-aarch64
	tests/packaging/dist/files.sh $(RELEASE_BINS)
	tests/packaging/dist/registry.sh $(RELEASE_BINS)

long-kubeadm:
	tests/tools/install.sh kubeadm
	$(prepare-kube)
	KVORUM_KUBE_SERVER=$(BIN)/kvorum tests/packaging/dist/kubeadm.sh $(TEST_IMAGES)/etcd.tar

long-convert:
	tests/tools/install.sh convert
	$(LONG_TESTS) --test it -- --ignored snapshot::convert::

long-fleet:
	tests/tools/install.sh fleet
	KVORUM_FLEET_SIZES=40 cargo test $(BUILD) --test fleet

long-patroni:
	tests/tools/install.sh patroni
	$(if $(SERVER),,$(PROGRAMS))
	tests/interop/patroni/run.sh $(or $(SERVER),$(BIN)/kvorum)

long-subchart:
	$(prepare-kube)
	tests/packaging/subchart/run.sh $(BIN) $(TEST_IMAGES) $(SCENARIOS)

long-install:
	@$(MAKE) test-install CASES="manifest chart local-volumes client-side helm-rollback"

# The oldest Kubernetes and Helm that docs/start/install.md supports.
long-oldest: export KVORUM_HELM = $(TOOLS)/helm-3.14
long-oldest:
	tests/tools/install.sh old-helms
	tests/tidy/charts.sh $(KVORUM_HELM) $(TOOLS)/helm-3.9
	@$(MAKE) KVORUM_KUBE_VERSION=1.31 test-install CASES="manifest chart"
	@$(MAKE) KVORUM_KUBE_VERSION=1.31 test-kube SCENARIOS="ci wrong-specs platform-validation backup-validation"
	@$(MAKE) KVORUM_KUBE_VERSION=1.31 long-subchart SCENARIOS=releases
# The chart of 0.5 needs Kubernetes 1.33.
	@$(MAKE) KVORUM_KUBE_VERSION=1.34 test-install CASES=helm-rollback

long-rustdoc:
	$(if $(HOST),RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" cargo doc --no-deps --document-private-items --quiet)

long-licenses:
	$(if $(HOST),tests/tools/install.sh deny)
	$(TOOLS)/cargo-deny --workspace --log-level error check licenses bans sources

long-memory: build
	tests/tools/install.sh faults
	KVORUM_TEST_PROGRAMS=$(dir $(BIN))release $(LONG_TESTS) --test faults -- memory:: disk_full::

# A member has this many API threads by default from 15 cores.
long-threads:
	@KVORUM_API_THREADS=8 $(MAKE) long-memory long-faults

long-kube-upgrade:
	@for release in $(FROM); do $(MAKE) test-kube SCENARIOS=upgrade FROM=$$release || exit; done

# Includes CI's scenarios, so that they also run on the newest Kubernetes.
long-kube-basics:
	@$(MAKE) test-kube SCENARIOS="ci basics"

$(addprefix long-,$(filter-out kube-basics kube-upgrade,$(KUBE_PARTS))): long-kube-%:
	@$(MAKE) test-kube SCENARIOS=$*

$(addprefix long-,$(EXPLORE_PARTS)): long-explore-%:
	@$(MAKE) explore FILTER=$(subst -,_,$*)::

test-differential: tools ## compare Kvorum with etcd 3.7.3 on random requests from a new seed
	KVORUM_SEED=new KVORUM_DIFFERENTIAL_SECONDS=300 $(LONG_TESTS) --test differential

soak: ## run all features together under random faults for 15 minutes; DURATION=seconds, SEED=n, UPGRADE=0.6
	tests/tools/install.sh faults
	$(if $(UPGRADE),tests/tools/install.sh kvorum-$(UPGRADE))
	KVORUM_SEED=$(or $(SEED),new) KVORUM_SOAK_SECONDS=$(or $(DURATION),900) $(if $(UPGRADE),KVORUM_UPGRADE_FROM=$(UPGRADE)) \
	  $(LONG_TESTS) --no-capture --test soak -- all_features

conformance: ## run etcd's and Kubernetes' test suites, or some with TESTS="name ..."; SERVER=path, JOBS=n
	tests/tools/install.sh conformance
	$(if $(SERVER),,$(PROGRAMS))
	tests/interop/conformance/run.sh $(if $(JOBS),-j $(JOBS)) -o $(CARGO_TARGET_DIR)/conformance \
	  $(or $(SERVER),$(BIN)/kvorum) $(foreach test,$(TESTS),'$(test)')

update-conformance: ## list the tests of the suite `apiserver` that pass on etcd, on an idle machine
	tests/tools/install.sh conformance
	tests/interop/conformance/record.sh $(CARGO_TARGET_DIR)/conformance-etcd

fuzz: ## fuzz each parser for five minutes, or some with TARGETS="name ..."; FUZZ_SECONDS=n
	$(if $(HOST),tests/fuzz/run.sh $(TARGETS))

simulate: ## simulate Raft on new seeds for five minutes; DURATION=seconds, SEED=n to replay one, MODEL=switch
	cargo test $(BUILD) -p kvorum-simulator --test $(or $(MODEL),simulation) -- $(if $(SEED),--seed $(SEED),--search $(or $(DURATION),300))

# One test at a time, because each one uses all cores. A release optimizes the planner for size, which is slower.
explore: ## model-check the planner with large bounds (all explore-* parts; several hours on two cores)
	cargo test $(BUILD) --config profile.release.package.kvorum-planner.opt-level=3 -p kvorum-planner \
	  --lib explore::long::$(FILTER) -- --ignored --nocapture --test-threads 1

verify: lint long-rustdoc long-licenses ## run the linters, and check doc comments and licenses

lint: ## check the formatting and lints of every language, the charts and the dependencies
	$(if $(HOST),tests/tools/install.sh lint)
	cargo fmt --all --check
	cargo fmt $(FUZZ) --check
	tests/tidy/files.sh shell | xargs -d '\n' $(TOOLS)/shellcheck --external-sources --source-path SCRIPTDIR
	$(TOOLS)/actionlint -shellcheck $(TOOLS)/shellcheck
	tests/tidy/charts.sh $(TOOLS)/helm
	tests/tidy/go.sh
	tests/tidy/examples.sh
	tests/tidy/dependencies.sh
	$(TOOLS)/cargo-machete --with-metadata --skip-target-dir
	cargo clippy --workspace --all-targets --locked -- -D warnings
# --all-targets omits the tests with `test = false`. Only those are compiled here.
	cargo clippy --test '*' --locked -- -D warnings
# CUSTOM_LIBFUZZER_PATH skips the C++ build of libFuzzer, which clippy does not link.
	CUSTOM_LIBFUZZER_PATH=/unused/libfuzzer.a \
	  cargo clippy $(FUZZ) --target-dir $(CARGO_TARGET_DIR) --locked -- -D warnings

advisories: ## check the dependencies against RustSec's advisories (needs the internet)
	$(if $(HOST),tests/tools/install.sh deny)
	$(TOOLS)/cargo-deny --workspace --locked check advisories

fix: generate ## format the code, apply lint fixes and update generated files
	cargo clippy --fix --allow-dirty --allow-staged --all-targets
	cargo clippy --fix --allow-dirty --allow-staged --test '*'
	cargo fmt --all
	cargo fmt $(FUZZ)
	cargo update $(FUZZ) --workspace

generate: ## update the CRD, install.yaml, the generated docs and the planner traces
	tests/tools/install.sh helm
	$(PROGRAMS)
	KVORUM_UPDATE=1 cargo test $(BUILD) --test tidy -- generated:: --skip install_yaml
	manifests/release/render.sh
	KVORUM_UPDATE=1 cargo test $(BUILD) --test tidy generated
	KVORUM_UPDATE=1 cargo test $(BUILD) --lib plan::tests::traces

docs: ## build the manual as a searchable site in target/docs, and check its links
	tests/tools/install.sh mdbook
	docs/site/build.sh $(TOOLS)/mdbook $(CARGO_TARGET_DIR)/docs

images: ## build the images as Docker archives, without a container engine; ARCHS="amd64 arm64"
	$(RELEASE_PROGRAMS)
	$(foreach target,$(RELEASED),KVORUM_BINARIES=$(call bin-of,$(target)) \
	  manifests/images/build.sh $(IMAGES)$(addprefix /,$(filter-out $(HOST),$(target)));)

dist: export KVORUM_REGISTRY = $(REGISTRY)
dist: export KVORUM_RELEASE_URL = $(RELEASE_URL)
dist push: export KVORUM_SOURCE_URL = $(SOURCE_URL)
dist: ## write the release files to target/dist; ARCHS, and REPOSITORY or REGISTRY, RELEASE_URL and SOURCE_URL
	$(if $(HOST),tests/tools/install.sh packages)
	$(RELEASE_PROGRAMS)
	manifests/release/dist.sh $(RELEASE_BINS) $(DIST)

# Dev programs have their own results, so that their check never allows a release.
release-check: dist ## test the release files, and resume after an interruption (needs root); PART=install
	tests/long/check.sh $(DIST) $(RESULTS)/$(base-profile) $(PART)

# The steps of release-check, which the release workflow runs on separate machines.
release-build: dist
	tests/long/check.sh --built $(DIST) $(RESULTS)/$(base-profile)

release-part:
	$(if $(HOST),tests/long/check.sh --only $(DIST) $(RESULTS)/$(base-profile) '$(PART)')

release-status:
	tests/long/check.sh --status $(DIST) $(RESULTS)/$(base-profile)

publish: export KVORUM_TAG = $(TAG)
publish: export KVORUM_REPOSITORY = $(REPOSITORY)
publish: export KVORUM_SIGNING_KEY = $(SIGNING_KEY)
publish: ## publish and sign the checked release files; TAG=vVERSION, and REPOSITORY or REGISTRY
	manifests/release/push.sh --check "$${REGISTRY:-}"
	tests/tools/install.sh publish
	manifests/release/publish.sh "$$REGISTRY" $(DIST) $(RESULTS)/release

push publish: export KVORUM_PLAIN_HTTP = $(PLAIN_HTTP)
push: ## publish the images and charts to REGISTRY=host/path, and write target/push/install.yaml; ARCHS
	manifests/release/push.sh --check "$${REGISTRY:-}"
	tests/tools/install.sh push
	$(RELEASE_PROGRAMS)
	manifests/release/push.sh "$$REGISTRY" $(RELEASE_BINS) $(CARGO_TARGET_DIR)/push

# EARLIER=0.6 adds that release to a comparison with etcd.
COMPARED = --kvorum $(BIN)/kvorum --etcd $(TOOLS)/etcd$(if $(EARLIER), --earlier $(TOOLS)/kvorum-$(EARLIER)-optimized)

bench-tools: tools
	$(PROGRAMS)
	$(if $(EARLIER),tests/tools/install.sh kvorum-$(EARLIER)-optimized)

bench: bench-tools ## benchmark the server against etcd and update docs/benchmarks.md; EARLIER=0.6
	tests/tools/install.sh benchmark
	$(BIN)/kvorum-bench versus-etcd $(COMPARED) \
	  --benchmark-tool $(TOOLS)/etcd-benchmark --rounds 4 --seconds 600 $(or $(BENCH_FLAGS),--out docs/benchmarks.md)
	$(if $(BENCH_FLAGS),,@$(MAKE) --no-print-directory workloads)

workloads: bench-tools ## benchmark idle, light and Kubernetes loads against etcd and update docs/benchmarks.md (needs root)
	tests/tools/install.sh perf
	tests/tools/install.sh fleet
	$(BIN)/kvorum-bench workloads $(COMPARED) --rounds 3 --kube-apiserver $(TOOLS)/kube-apiserver \
	  $(or $(BENCH_FLAGS),--out docs/benchmarks.md)

bulk: bench-tools ## benchmark moving data and distant members against etcd and update docs/benchmarks.md; MB=n
	$(BIN)/kvorum-bench bulk $(COMPARED) --rounds 3 --kvorumctl $(BIN)/kvorumctl \
	  $(if $(EARLIER),--earlier-kvorumctl $(TOOLS)/kvorumctl-$(EARLIER)-optimized) \
	  --etcdctl $(TOOLS)/etcdctl --etcdutl $(TOOLS)/etcdutl $(if $(MB),--mb $(MB) )$(or $(BENCH_FLAGS),--out docs/benchmarks.md)

noisy-neighbour: bench-tools ## benchmark what one user's load does to another, beside etcd, and update docs/benchmarks.md
	$(BIN)/kvorum-bench noisy-neighbour $(COMPARED) --rounds 3 $(or $(BENCH_FLAGS),--out docs/benchmarks.md)

large-store: ## measure maintenance with 30 GB and update docs/benchmarks.md (needs root); GB=n
	$(PROGRAMS)
	$(BIN)/kvorum-bench large-store --kvorum $(BIN)/kvorum --kvorumctl $(BIN)/kvorumctl \
	  $(if $(GB),--gb $(GB) )--out docs/benchmarks.md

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

# A recipe rather than a prerequisite, because its callers use different profiles.
define prepare-kube
tests/kube/up.sh --check
tests/tools/install.sh $(kube-tools)
cargo test $(BUILD) --no-run --test kube
KVORUM_BINARIES=$(BIN) manifests/images/build.sh $(TEST_IMAGES)
endef

kube-programs:
	$(prepare-kube)

test-install: ## run README's commands on an empty Kubernetes, or other CASES of tests/packaging/dist/kubernetes.sh (needs root)
	$(prepare-kube)
	$(if $(filter client-side helm-rollback,$(CASES)),tests/tools/install.sh kvorum-$(lastword $(FROM)))
	for case in $(or $(CASES),manifest); do \
	  KVORUM_UPGRADE_FROM=$(lastword $(FROM)) KVORUM_KUBE_SERVER=$(BIN)/kvorum tests/packaging/dist/kubernetes.sh $(TEST_IMAGES) $$case; \
	done

test-kube: export KVORUM_KUBE_NETWORK = $(filter ipv6 policies,$(SCENARIOS))
test-kube: ## run the Kubernetes scenarios, or some with SCENARIOS="name ..." (needs root)
	$(prepare-kube)
	$(if $(filter upgrade,$(SCENARIOS)),$(call install-since,$(lastword $(FROM))))
	$(foreach tool,$(filter flux policies,$(SCENARIOS)),tests/tools/install.sh $(tool);)
	KVORUM_UPGRADE_FROM=$(lastword $(FROM)) KVORUM_IMAGES=$(TEST_IMAGES) cargo test $(BUILD) --test kube -- $(SCENARIOS)

# Only test-kube-external may select another cluster, whatever the environment says.
unexport KVORUM_KUBE_EXTERNAL
# Only the tests of the release check may replace its parts.
unexport KVORUM_RELEASE_PARTS

test-kube-external: ## run the scenarios that need no node access on the cluster of TEST_KUBECONFIG=file
	@[[ -f $${TEST_KUBECONFIG:-} ]] || \
	  { echo "TEST_KUBECONFIG is '$${TEST_KUBECONFIG:-}': name the kubeconfig file of a disposable cluster" >&2; exit 1; }
	tests/tools/install.sh kube-clients
	KVORUM_KUBE_EXTERNAL="$$TEST_KUBECONFIG" KVORUM_KUBE_REGISTRY="$${REGISTRY:-}" \
	  cargo test $(BUILD) --test kube -- $(SCENARIOS)

# Only the programs need the release profile, so the drivers of `figures` and `fleet` share their build with `make test`.
figures: build ## benchmark the operator on Kubernetes and update docs/benchmarks.md (needs root)
	tests/kube/up.sh --check
	tests/tools/install.sh all
	KVORUM_BINARIES=$(BIN) manifests/images/build.sh $(TEST_IMAGES)
	KVORUM_FIGURES=docs/benchmarks.md KVORUM_IMAGES=$(TEST_IMAGES) KVORUM_TEST_PROGRAMS=$(BIN) \
	  cargo test --test kube -- figures

fleet: build ## benchmark one operator with up to 1,000 clusters and update docs/benchmarks.md; SIZES="1 100"
	tests/tools/install.sh fleet
	KVORUM_FLEET_SIZES="$(or $(SIZES),1 1000)" KVORUM_FIGURES=docs/benchmarks.md \
	  KVORUM_TEST_PROGRAMS=$(dir $(BIN))release cargo test $(BUILD) --test fleet

tools: ## install the programs that `make test` uses, such as etcd
	$(if $(HOST),tests/tools/install.sh test)

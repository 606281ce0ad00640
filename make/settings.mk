# Profiles, directories and build commands that all targets share.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.NOTPARALLEL:

# Expanded on first use, because rust.sh checks the machine and installs Rust if it is missing.
HOST     = $(eval HOST := $$(or $$(shell tests/tools/rust.sh $(MACHINE_CHECK)),$$(error cannot build on this machine; see above)))$(HOST)
clients: MACHINE_CHECK = --clients
export PATH := $(or $(CARGO_HOME),$(HOME)/.cargo)/bin:$(PATH)
CARGO_TARGET_DIR ?= target

# Each target has a default Cargo profile. PROFILE=name overrides it.
profile  = $(or $(PROFILE),dev)
build clients images push figures explore simulate: profile = $(or $(PROFILE),release)
dist release-candidate release-check release-build release-part release-status release-void release-matrix release-collect \
  bench workloads bulk costs noisy-neighbour large-store: profile = $(or $(PROFILE),lto)
# The profile lto is only for the server, and PROGRAMS then is several commands.
base-profile = $(patsubst lto,release,$(profile))

# Only these targets build kvorum-bench.
PACKAGES :=
dist bench-programs large-store long-dist long-arm64: PACKAGES = --workspace
comma    := ,

BUILD    = --profile $(profile) --target $(HOST)
BIN      = $(abspath $(CARGO_TARGET_DIR))/$(HOST)/$(patsubst dev,debug,$(profile))
# There are no examples. The flag makes Cargo resolve features as for `cargo test`, so the two share one build.
PROGRAMS = $(call build-with,cargo build --target,$(HOST),$(if $(filter dev,$(profile)),--examples))
# $(call build-with,COMMAND,TARGET,FLAGS) leaves all programs in the directory of the profile.
build-with = $(with-glibc)$(1) $(2) --profile $(base-profile) $(PACKAGES) --bins $(3)$(if $(filter lto,$(profile)),; $(add-lto-server))
# The published and the benchmarked programs get Debian 13's glibc. The others need no download, and get this machine's.
with-glibc = $(if $(filter dist,$@)$(filter lto,$(profile)),manifests/release/glibc.sh $(2) )
# The training runs the server, so a cross-built one has no profile.
plain-lto-server = $(with-glibc)$(1) $(2) --profile lto --no-default-features --features server --bin kvorum
add-lto-server = $(if $(filter $(HOST),$(2)),manifests/release/profiled.sh,$(plain-lto-server)); \
  cp -pf $(call bin-of,$(2))/../release/{kvorumctl,kvorum-operator,kubectl-kvorum$(if $(PACKAGES),$(comma)kvorum-bench)} $(call bin-of,$(2))
# Only the facade differs from the build of `make test`, because the features of dependencies stay the same.
DEMO_BINS = --no-default-features --features server,operator,ctl --bin kvorum --bin kvorum-operator --bin kvorumctl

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
DIST    := $(CARGO_TARGET_DIR)/dist

# The release that the upgrade tests start from. tests/tools has its build.
LAST_RELEASE := 0.7

# REPOSITORY=owner/name on GitHub sets the three addresses of a release.
ifdef REPOSITORY
owner       := $(shell echo '$(firstword $(subst /, ,$(REPOSITORY)))' | tr A-Z a-z)
version     := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
export REGISTRY ?= ghcr.io/$(owner)
RELEASE_URL ?= https://github.com/$(REPOSITORY)/releases/download/v$(version)
SOURCE_URL  ?= https://github.com/$(REPOSITORY)/blob/v$(version)
endif
dist: export KVORUM_REGISTRY = $(REGISTRY)
dist: export KVORUM_RELEASE_URL = $(RELEASE_URL)
dist push: export KVORUM_SOURCE_URL = $(SOURCE_URL)
push publish: export KVORUM_PLAIN_HTTP = $(PLAIN_HTTP)

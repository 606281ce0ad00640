# The targets that a user runs. `make help` also lists those for contributors, which are in make/.

demo: ## run the operator and a three-member cluster on this machine
	$(subst --bins,$(DEMO_BINS),$(PROGRAMS))
	test -e .kvorum/three-members.yaml || install -D -m 644 -t .kvorum manifests/samples/three-members.yaml
	$(BIN)/kvorum-operator local -f .kvorum/three-members.yaml --server-binary $(BIN)/kvorum

test: ## run the unit tests and a few process tests, or any tests that match TESTS="name ..."; JOBS=n
	$(if $(TESTS),$(run-named-tests),$(run-quick-tests))

build: ## build the programs (release profile)
	$(PROGRAMS)

images: ## build the images as Docker archives, without a container engine; ARCHS="amd64 arm64"
	$(RELEASE_PROGRAMS)
	$(foreach target,$(RELEASED),KVORUM_BINARIES=$(call bin-of,$(target)) \
	  manifests/images/build.sh $(IMAGES)$(addprefix /,$(filter-out $(HOST),$(target)));)

push: ## publish the images and charts to REGISTRY=host/path, and write target/push/install.yaml; ARCHS
	manifests/release/push.sh --check "$${REGISTRY:-}"
	tests/tools/install.sh push
	$(RELEASE_PROGRAMS)
	manifests/release/push.sh "$$REGISTRY" $(RELEASE_BINS) $(CARGO_TARGET_DIR)/push

dist: ## write the release files to target/dist; ARCHS, and REPOSITORY or REGISTRY, RELEASE_URL and SOURCE_URL
	$(if $(HOST),tests/tools/install.sh packages)
	$(RELEASE_PROGRAMS)
	manifests/release/dist.sh $(RELEASE_BINS) $(DIST)

clients: ## build only kvorumctl and the kubectl plugin, which also compile for macOS
	cargo build $(BUILD) --locked --no-default-features --features ctl,plugin --bin kvorumctl --bin kubectl-kvorum
	$(BIN)/kvorumctl version
	$(BIN)/kubectl-kvorum --version

docs: ## build the manual as a searchable site in target/docs, and check its links
	tests/tools/install.sh mdbook
	docs/site/build.sh $(TOOLS)/mdbook $(CARGO_TARGET_DIR)/docs

help: ## list the targets
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z-]+):.*## (.*)/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 27
	@printf '\nPROFILE=dev, release or lto overrides the Cargo profile of a target. lto also trains the server.\n'
	@echo 'Parts of test-long: $(strip $(PARTS))' | fold -s -w 110
	@echo 'Names for several parts: $(strip $(SPLIT))' | fold -s -w 110

.PHONY: demo test build images push dist clients docs help
.DEFAULT_GOAL := help

include make/settings.mk make/test.mk make/lint.mk make/kube.mk make/parts.mk make/bench.mk make/release.mk

##@ Release

# The results of the release check. Name a directory outside target/ to keep them across checkouts.
RESULTS ?= $(CARGO_TARGET_DIR)/release-check
# Each profile has its own results, so that a check of dev programs never allows a release.
CHECKED = $(DIST) $(RESULTS)/$(profile)

release-check: release-build release-part ## build the release files, and run the parts that are due (needs root); PART="name ..."

release-status: ## list the parts that are due, with their last durations
	@tests/long/check.sh status $(CHECKED)

# The two steps of release-check, which the release workflow runs on separate machines.
release-build:
	$(call check-parts,$(PARTS))
	tests/long/check.sh build $(CHECKED) make --no-print-directory dist

release-part:
	$(if $(HOST),tests/long/check.sh run $(CHECKED) $(PART))

release-matrix:
	@echo 'parts=["$(subst $() ,"$(comma) ",$(strip $(PARTS)))"]'

publish: export KVORUM_TAG = $(TAG)
publish: export KVORUM_REPOSITORY = $(REPOSITORY)
publish: export KVORUM_SIGNING_KEY = $(SIGNING_KEY)
publish: ## publish and sign the checked release files; TAG=vVERSION, and REPOSITORY or REGISTRY
	manifests/release/push.sh --check "$${REGISTRY:-}"
	tests/tools/install.sh publish
	manifests/release/publish.sh "$$REGISTRY" $(DIST) $(RESULTS)/$(or $(filter release,$(PROFILE)),lto)

.PHONY: release-check release-status release-build release-part release-matrix publish

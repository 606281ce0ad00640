##@ Release

LOGS ?= $(CARGO_TARGET_DIR)/release-check
# $(call checked,PROFILE): the files, logs and results. Only those of the profile lto are committed, so that a check of
# dev programs never allows a release.
checked = $(DIST) $(LOGS)/$(1) $(if $(filter lto,$(1)),tests/long,$(LOGS)/$(1))/results.txt
CHECKED = $(call checked,$(profile))

profiled-server: ## build the published server, and train its profile first if its sources have changed
	$(if $(HOST),manifests/release/profiled.sh)

release-candidate: ## name HEAD or COMMIT as the release candidate, which voids all earlier passes
	@tests/long/check.sh candidate $(CHECKED) "$${COMMIT:-HEAD}"

release-check: release-build release-part ## build the release files, and run the parts that are due (needs root); PART="name ...", MINUTES=n

release-status: ## list the parts that are due, with their last durations
	@tests/long/check.sh status $(CHECKED)

release-void: ## make the parts PART="name ..." due again
	$(check-parts)
	@tests/long/check.sh void $(CHECKED) $(call pieces-of,$(PART))

# The two steps of release-check, which the release workflow runs on separate machines.
release-build:
	$(check-parts)
	tests/long/check.sh build $(CHECKED) make --no-print-directory dist

# The time of the build counts toward MINUTES.
release-part: export CHECK_STARTED := $(if $(MINUTES),$(shell date +%s))
release-part:
	$(if $(HOST),tests/long/check.sh run $(CHECKED) $(call pieces-of,$(PART)))

release-matrix:
	@tests/long/check.sh matrix $(CHECKED)

release-collect:
	@tests/long/check.sh collect $(CHECKED)

publish: export KVORUM_TAG = $(TAG)
publish: export KVORUM_REPOSITORY = $(REPOSITORY)
publish: export KVORUM_SIGNING_KEY = $(SIGNING_KEY)
publish: ## publish and sign the checked release files; TAG=vVERSION, and REPOSITORY or REGISTRY
	manifests/release/push.sh --check "$${REGISTRY:-}"
	tests/tools/install.sh publish
	manifests/release/publish.sh "$$REGISTRY" $(call checked,$(or $(filter release,$(PROFILE)),lto))

.PHONY: profiled-server release-candidate release-check release-status release-void release-build release-part release-matrix release-collect publish

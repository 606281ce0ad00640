##@ Test

# $(call run-tests,PROFILE) takes a profile of .config/nextest.toml.
run-tests = tests/kit/run.sh $(1) --cargo-profile $(profile) --target $(HOST)
LONG_TESTS = $(call run-tests,long)

# Tests that are too slow for CI, by name. `make test-slow` skips them, and the long part `slowest` runs them.
SLOWEST :=

# `make test` compiles only the suites that the profile `quick` selects from.
define run-quick-tests
tests/tools/install.sh test
$(call run-tests,quick) --lib --test it --test differential --test tidy
endef

test: export EXPECTED_NAMES = $(TESTS)
define run-named-tests
tests/tools/install.sh test-slow
$(call run-tests,quick) --workspace --ignore-default-filter $(foreach test,$(TESTS),'$(test)')
endef

test-slow: tools ## run the tests that `make test` leaves out, or a part of them with SHARE=1/3
	cargo test $(BUILD) --workspace --doc
	$(call run-tests,quick) --workspace --ignore-default-filter $(addprefix --partition hash:,$(SHARE)) \
	  --filterset 'not default()$(foreach test,$(SLOWEST), and not test($(test)))'

# Cargo runs these itself, so nothing is installed. It skips the model checks and the one test that needs a tool.
test-unit: ## run the unit tests, which need no tools
	cargo test $(BUILD) --lib -- --test-threads $$((2 * $$(nproc))) \
	  --skip explore:: --skip job::tests::cluster:: --skip tests::compare::

tools: ## install the programs that `make test-slow` and `cargo test` use, such as etcd and Helm
	$(if $(HOST),tests/tools/install.sh test-slow)

timings: tools ## benchmark elections, failovers and stops against their limits, on an idle machine; SERVER=path
	KVORUM_TIMED=1 $(if $(SERVER),KVORUM_TEST_SERVER=$(abspath $(SERVER)) )JOBS=1 $(call run-tests,timings) --test it

test-differential: tools ## compare Kvorum with etcd 3.7.5 on random requests from a new seed
	KVORUM_SEED=new KVORUM_DIFFERENTIAL_SECONDS=300 $(LONG_TESTS) --test differential

soak: ## run all features together under random faults for 15 minutes; DURATION=seconds, SEED=n, UPGRADE=0.7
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

update-counts: profile = release
update-counts: ## update the instruction and allocation counts that `make test-long PART=counts` checks
	tests/tools/install.sh counts
	$(PROGRAMS)
	KVORUM_UPDATE=1 tests/long/counts/count.py $(BIN)/kvorum

.PHONY: test-slow test-unit tools timings test-differential soak conformance update-conformance fuzz simulate explore update-counts

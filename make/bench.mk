##@ Benchmark

# EARLIER=0.7 adds that release to a comparison with etcd.
COMPARED = --kvorum $(BIN)/kvorum --etcd $(TOOLS)/etcd$(if $(EARLIER), --earlier $(TOOLS)/kvorum-$(EARLIER)-optimized)
COMPARED_TOOLS = --kvorumctl $(BIN)/kvorumctl --etcdctl $(TOOLS)/etcdctl --etcdutl $(TOOLS)/etcdutl \
  $(if $(EARLIER),--earlier-kvorumctl $(TOOLS)/kvorumctl-$(EARLIER)-optimized)

bench-programs: tools
	$(PROGRAMS)
	$(if $(EARLIER),tests/tools/install.sh kvorum-$(EARLIER)-optimized)

bench: bench-programs ## benchmark the server against etcd and update docs/reference/benchmarks.md; EARLIER=0.7
	tests/tools/install.sh benchmark
	$(BIN)/kvorum-bench versus-etcd $(COMPARED) \
	  --benchmark-tool $(TOOLS)/etcd-benchmark --rounds 4 --seconds 600 $(or $(BENCH_FLAGS),--out docs/reference/benchmarks.md)
	$(if $(BENCH_FLAGS),,@$(MAKE) --no-print-directory workloads)

workloads: bench-programs ## benchmark idle, light and Kubernetes loads against etcd and update docs/reference/benchmarks.md (needs root)
	tests/tools/install.sh perf
	tests/tools/install.sh fleet
	$(BIN)/kvorum-bench workloads $(COMPARED) --rounds 3 --kube-apiserver $(TOOLS)/kube-apiserver \
	  $(or $(BENCH_FLAGS),--out docs/reference/benchmarks.md)

bulk: bench-programs ## benchmark moving data and distant members against etcd and update docs/reference/benchmarks.md; MB=n
	$(BIN)/kvorum-bench bulk $(COMPARED) $(COMPARED_TOOLS) --rounds 3 \
	  $(if $(MB),--mb $(MB) )$(or $(BENCH_FLAGS),--out docs/reference/benchmarks.md)

costs: bench-programs ## benchmark the CPU of each feature against etcd and update docs/reference/benchmarks.md
	$(BIN)/kvorum-bench costs $(COMPARED) $(COMPARED_TOOLS) --rounds 3 $(or $(BENCH_FLAGS),--out docs/reference/benchmarks.md)

noisy-neighbour: bench-programs ## benchmark what one user's load does to another, beside etcd, and update docs/reference/benchmarks.md
	$(BIN)/kvorum-bench noisy-neighbour $(COMPARED) --rounds 3 $(or $(BENCH_FLAGS),--out docs/reference/benchmarks.md)

large-store: ## measure maintenance with 100 GB and update docs/reference/benchmarks.md (needs root); GB=n, ROWS=pods,objects,three
	tests/tools/install.sh minio
	$(PROGRAMS)
	$(BIN)/kvorum-bench large-store --kvorum $(BIN)/kvorum --kvorumctl $(BIN)/kvorumctl --minio $(TOOLS)/minio \
	  $(if $(GB),--gb $(GB) )$(if $(ROWS),--rows $(ROWS) )--out docs/reference/benchmarks.md

# Only the programs need the release profile, so the drivers of `figures` and `fleet` share their build with `make test`.
figures: build ## benchmark the operator on Kubernetes and update docs/reference/benchmarks.md (needs root)
	tests/kube/up.sh --check
	tests/tools/install.sh all
	$(build-test-images)
	KVORUM_FIGURES=docs/reference/benchmarks.md KVORUM_IMAGES=$(TEST_IMAGES) KVORUM_TEST_PROGRAMS=$(BIN) \
	  cargo test --test kube -- figures

fleet: build ## benchmark one operator with up to 1,000 clusters and update docs/reference/benchmarks.md; SIZES="1 100"
	tests/tools/install.sh fleet
	KVORUM_FLEET_SIZES="$(or $(SIZES),1 1000)" KVORUM_FIGURES=docs/reference/benchmarks.md \
	  KVORUM_TEST_PROGRAMS=$(dir $(BIN))release cargo test $(BUILD) --test fleet

.PHONY: bench-programs bench workloads bulk costs noisy-neighbour large-store figures fleet

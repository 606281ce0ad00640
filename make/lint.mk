##@ Lint and generate

FUZZ := --manifest-path tests/fuzz/Cargo.toml

lint: ## check the formatting and lints of every language, the charts, the doc comments and the dependencies
	$(if $(HOST),tests/tools/install.sh lint)
	tests/tools/install.sh deny
	cargo fmt --all --check
	cargo fmt $(FUZZ) --check
	tests/tidy/files.sh shell | xargs -d '\n' $(TOOLS)/shellcheck --external-sources --source-path SCRIPTDIR
	$(TOOLS)/actionlint -shellcheck $(TOOLS)/shellcheck
	tests/tidy/charts.sh $(TOOLS)/helm
	tests/tidy/go.sh
	tests/tidy/examples.sh
	tests/tidy/dependencies.sh
	$(TOOLS)/cargo-machete --with-metadata --skip-target-dir
	$(TOOLS)/cargo-deny --workspace --log-level error check licenses bans sources
	cargo clippy --workspace --all-targets --locked -- -D warnings
# --all-targets omits the tests with `test = false`. Only those are compiled here.
	cargo clippy --workspace --test '*' --locked -- -D warnings
# CUSTOM_LIBFUZZER_PATH skips the C++ build of libFuzzer, which clippy does not link.
	CUSTOM_LIBFUZZER_PATH=/unused/libfuzzer.a \
	  cargo clippy $(FUZZ) --target-dir $(CARGO_TARGET_DIR) --locked -- -D warnings
	RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" cargo doc --workspace --no-deps --document-private-items --quiet

advisories: ## check the dependencies against RustSec's advisories (needs the internet)
	$(if $(HOST),tests/tools/install.sh deny)
	$(TOOLS)/cargo-deny --workspace --locked check advisories

fix: generate ## format the code, apply lint fixes and update generated files
	cargo clippy --fix --allow-dirty --allow-staged --workspace --all-targets
	cargo clippy --fix --allow-dirty --allow-staged --workspace --test '*'
	cargo fmt --all
	cargo fmt $(FUZZ)
	cargo update $(FUZZ) --workspace

generate: ## update the CRD, install.yaml, the generated docs and the planner's traces and transcripts
	tests/tools/install.sh helm
	$(PROGRAMS)
	KVORUM_UPDATE=1 cargo test $(BUILD) --test tidy -- generated:: --skip install_yaml
	manifests/release/render.sh
	KVORUM_UPDATE=1 cargo test $(BUILD) --test tidy generated
	KVORUM_UPDATE=1 cargo test $(BUILD) --lib -- plan::tests::traces plan::tests::transcripts

.PHONY: lint advisories fix generate

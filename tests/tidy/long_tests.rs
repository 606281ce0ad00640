//! Checks that `make test-long`, the release check and the workflows run what CI skips.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::source::root;

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the output of make. With `--dry-run`, it runs no recipe, and installs no Rust.
fn make(arguments: &[&str]) -> String {
    let mut make = Command::new("make");
    make.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).current_dir(root());
    let output =
        make.args(["--no-print-directory", "HOST=host"]).args(arguments).output().expect("make starts");
    assert!(output.status.success(), "make {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("make prints text")
}

/// Returns the inputs of each part.
fn parts() -> BTreeMap<String, Vec<String>> {
    let table = make(&["part-table"]);
    let rows = table.lines().map(|line| line.split_once(' ').expect("a part has inputs"));
    rows.map(|(part, inputs)| (part.to_owned(), inputs.split(' ').map(str::to_owned).collect())).collect()
}

/// Returns the commands of `make test-long` for these parts, or for all.
fn commands(parts: &str) -> String {
    make(&["--dry-run", "test-long", &format!("PART={parts}")])
}

/// Returns the rest of each line after `start`, sorted.
fn after<'a>(text: &'a str, start: &str) -> Vec<&'a str> {
    sorted(text.lines().filter_map(|line| Some(line.split_once(start)?.1.trim())))
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let found = text.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    found.unwrap_or_else(|| panic!("{start:?} and {end:?} are missing")).0
}

fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    items.sort();
    items
}

#[test]
fn every_kubernetes_part_runs_once() {
    let catalog = read("tests/kube/catalog.rs");
    let groups = catalog.lines().filter_map(|line| line.trim().strip_prefix("(\"")?.split('"').next());
    let groups = BTreeSet::from_iter(groups);
    let selected = |parts: &str| {
        let commands = commands(parts);
        sorted(
            after(&commands, "--test kube -- ")
                .into_iter()
                .flat_map(str::split_whitespace)
                .map(str::to_owned),
        )
    };
    let all = Vec::from_iter(parts().into_keys().filter(|part| part.starts_with("kube-")));
    assert_eq!(selected(&all.join(" ")), sorted(groups.clone()));
    let exclusive = between(&catalog, "const EXCLUSIVE", "];").to_lowercase();
    let exclusive = Vec::from_iter(exclusive.split(|letter: char| !letter.is_alphanumeric()));
    assert_eq!(selected("kube"), sorted(groups.into_iter().filter(|group| !exclusive.contains(group))));
}

#[test]
fn every_exploration_runs_once() {
    let source = read("src/operator/planner/plan/tests/explore/long.rs");
    let modules = |start: &'static str| {
        source.lines().filter_map(move |line| line.strip_prefix(start)?.split([' ', ',']).next())
    };
    let pieces = |whole| sorted(modules("            part!(").map(|piece| format!("{whole}::{piece}::")));
    let filters = |parts: &str| {
        let commands = commands(parts);
        sorted(after(&commands, "--lib explore::long::").iter().map(|rest| between(rest, "", " ").to_owned()))
    };
    for whole in modules("split_part!(") {
        assert_eq!(filters(&format!("explore-{}", whole.replace('_', "-"))), pieces(whole));
    }
    let all =
        modules("part!(").map(|name| format!("{name}::")).chain(modules("split_part!(").flat_map(pieces));
    assert_eq!(filters(""), sorted(all));
}

#[test]
fn the_pieces_of_a_split_part_cover_it_once() {
    let last_words = |part, start| {
        let commands = commands(part);
        let words = after(&commands, start).into_iter().filter_map(|rest| rest.rsplit(' ').next());
        sorted(words.map(|word| word.trim_matches('\'').to_owned()))
    };
    let tests = read("tests/interop/conformance/tests.txt");
    let suites = BTreeSet::from_iter(tests.lines().map(|test| between(test, "", "/")));
    assert_eq!(last_words("conformance", "/debug/kvorum "), sorted(suites));

    let script = read("tests/packaging/gitops/run.sh");
    let tools = between(&script, "\nknown=(", ")").split_whitespace().map(|names| between(names, "", "-"));
    assert_eq!(last_words("gitops", "gitops/run.sh "), sorted(BTreeSet::from_iter(tools)));

    let script = read("tests/long/switch/run.sh");
    assert_eq!(last_words("switch", " SOURCES="), sorted(between(&script, "${SOURCES:-", "}").split(' ')));

    let partitions = last_words("fault-table", "--partition count:");
    assert!(!partitions.is_empty());
    assert_eq!(
        partitions,
        sorted((1..=partitions.len()).map(|number| format!("{number}/{}", partitions.len())))
    );
}

#[test]
fn the_release_check_runs_the_same_pieces_as_test_long() {
    let parts = parts();
    for name in make(&["--eval", "split: ; @echo $(SPLIT)", "split"]).split_whitespace() {
        let check = make(&["--dry-run", "release-part", &format!("PART={name}")]);
        let pieces = after(&check, "tests/long/results.txt ")[0];
        assert!(pieces.contains(' ') && pieces.split(' ').all(|piece| parts.contains_key(piece)), "{pieces}");
        assert_eq!(commands(name), commands(pieces));
    }
}

#[test]
fn a_selection_of_scenarios_runs_once() {
    let commands = make(&["--dry-run", "test-long", "PART=gitops", "SCENARIOS=flux-drift"]);
    assert!(matches!(after(&commands, "gitops/run.sh ")[..], [only] if only.ends_with(" flux-drift")));
}

/// Otherwise a pass on another Kubernetes would count.
#[test]
fn a_part_that_installs_kubernetes_records_its_version() {
    let sets = ["all", "kube", "kube-clients", "switch", "fleet", "envtest"];
    let script = read("tests/tools/install.sh");
    let calls = script.lines().filter(|line| line.starts_with(' ') && line.contains("install_kubernetes"));
    assert_eq!(calls.count(), 5, "update the sets that install Kubernetes");
    for (part, inputs) in parts() {
        // The script of `examples` installs envtest.
        let commands = commands(&part);
        let is_used =
            part == "examples" || after(&commands, "install.sh ").iter().any(|set| sets.contains(set));
        assert_eq!(inputs.iter().any(|input| input.contains("kube=")), is_used, "{part}");
    }
}

#[test]
fn the_inputs_of_every_part_exist() {
    for (part, inputs) in parts() {
        let missing = inputs.iter().find(|input| !input.starts_with('@') && !root().join(input).exists());
        assert_eq!(missing, None, "correct inputs-{part} in make/parts.mk");
    }
}

#[test]
fn only_a_check_of_the_release_programs_writes_the_committed_results() {
    for target in ["candidate", "build", "part", "status", "void", "matrix", "collect"] {
        let target = format!("release-{target}");
        assert!(make(&["--dry-run", &target]).contains(" tests/long/results.txt"), "{target}");
        assert!(
            !make(&["--dry-run", &target, "PROFILE=dev"]).contains(" tests/long/results.txt"),
            "{target}"
        );
    }
    assert!(make(&["--dry-run", "publish", "PROFILE=dev"]).contains("/lto tests/long/results.txt"));
}

#[test]
fn the_committed_results_are_readable() {
    let empty = tempfile::tempdir().unwrap();
    let mut check = Command::new(root().join("tests/long/check.sh"));
    check.args(["status", "files", "logs"]).arg(root().join("tests/long/results.txt"));
    let output = check.current_dir(&empty).output().expect("it starts");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success() && table.contains("There are no release files yet"), "{table}");
}

#[test]
fn the_release_check_counts_only_the_passes_of_its_candidate() {
    let script = read("tests/long/test-check.sh");
    let cases = script.lines().filter_map(|line| line.strip_prefix("test_")?.strip_suffix("() {"));
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(move || {
                let mut test = Command::new(root().join("tests/long/test-check.sh"));
                let output = test.arg(case).output().expect("it starts");
                assert!(output.status.success(), "{case}: {}", String::from_utf8_lossy(&output.stderr));
            });
        }
    });
}

#[test]
fn the_ci_workflow_runs_the_ci_script_with_its_caches() {
    let workflow: serde_yaml::Value = serde_yaml::from_str(&read(".github/workflows/ci.yaml")).unwrap();
    let steps = workflow["jobs"]["test"]["steps"].as_sequence().unwrap();
    let commands = steps.iter().filter_map(|step| step["run"].as_str());
    let checks: Vec<_> = commands.filter(|command| !command.starts_with("sudo chown ")).collect();
    assert!(matches!(checks[..], [only] if only.ends_with(" .ci/run")), "{checks:?}");
    let cached: String = steps.iter().filter_map(|step| step["with"]["path"].as_str()).collect();
    for (script, cache) in
        [(".ci/run", "/.cache/kvorum-ci"), ("tests/tools/install.sh", "/.cache/kvorum-tools")]
    {
        assert!(read(script).contains(cache) && cached.contains(cache), "{cache}");
    }
}

#[test]
fn workflows_run_only_make_targets() {
    let makefile = ["Makefile", "make/lint.mk", "make/release.mk"].map(read).concat();
    for name in ["nightly", "release"] {
        let workflow = read(&format!(".github/workflows/{name}.yaml"));
        let workflow: serde_yaml::Value = serde_yaml::from_str(&workflow).expect("the workflow is YAML");
        let jobs = workflow["jobs"].as_mapping().expect("the workflow has jobs").values();
        let steps = jobs.flat_map(|job| job["steps"].as_sequence().expect("a job has steps"));
        for command in steps.filter_map(|step| step["run"].as_str()).filter(|command| *command != "df -h .") {
            let rest =
                command.trim_start_matches(r#"sudo --preserve-env env "PATH=$PATH" "#).strip_prefix("make ");
            let target = rest.and_then(|rest| rest.split(' ').find(|word| !word.starts_with('-')));
            let is_target = target.is_some_and(|target| makefile.contains(&format!("\n{target}:")));
            assert!(is_target && !command.contains(['\n', ';', '&', '|']), "{name}.yaml runs: {command}");
        }
    }
}

#[test]
fn a_rehearsal_of_the_release_runs_every_job_but_publish() {
    let workflow: serde_yaml::Value = serde_yaml::from_str(&read(".github/workflows/release.yaml")).unwrap();
    assert!(workflow["on"].get("workflow_dispatch").is_some());
    for (name, job) in workflow["jobs"].as_mapping().unwrap() {
        let condition = job["if"].as_str().unwrap_or_default();
        if name.as_str() == Some("publish") {
            assert_eq!(condition, "github.event_name == 'push' && github.ref_type == 'tag'");
        } else {
            assert!(!condition.contains("github."), "{name:?} depends on the trigger");
            assert!(job.get("permissions").is_none(), "{name:?} has its own permissions");
        }
    }
}

/// A test that names the program of its own build would not test the release files.
#[test]
fn tests_locate_programs_in_one_place() {
    let mut paths = Vec::new();
    crate::source::collect(&root().join("tests"), &mut paths);
    let variable = ["CARGO", "BIN", "EXE"].join("_");
    paths.retain(|path| std::fs::read_to_string(path).is_ok_and(|text| text.contains(&variable)));
    assert!(paths.is_empty(), "use kvorum_testkit::programs::program in {paths:?}");
}

/// Returns the patches in `directory`. Without this check, a change to the mutated lines would break a long test unnoticed.
fn applicable_mutations(directory: &str) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(root().join(directory)).expect("the directory exists");
    let paths: Vec<_> = entries.map(|entry| entry.expect("the directory is readable").path()).collect();
    for path in &paths {
        let mut git = Command::new("git");
        let status = git.args(["apply", "--check"]).arg(path).current_dir(root()).status().expect("git runs");
        assert!(status.success(), "{} no longer applies; update it to the current code", path.display());
    }
    paths
}

#[test]
fn every_operator_mutation_applies_and_has_a_known_fault() {
    let faults = read("tests/kube/sequences/known_faults.rs");
    let paths = applicable_mutations("tests/kube/sequences/mutations");
    assert_eq!(paths.len(), faults.matches("name: \"").count());
    for path in paths {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        assert!(faults.contains(&format!("name: \"{name}\"")), "known_faults.rs has no sequence for {name}");
    }
}

#[test]
fn every_simulation_mutation_applies_and_is_documented() {
    let page = read("docs/develop/simulation.md");
    for path in applicable_mutations("tests/simulation/mutations") {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        assert!(page.contains(&format!("| `{name}` |")), "docs/develop/simulation.md has no row for {name}");
    }
}

//! Checks that `make test-long`, the release check and the workflows run what CI skips.

use std::collections::BTreeSet;
use std::process::Command;

use crate::source::root;

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the words of a variable in the table of parts.
fn make_variable(name: &str) -> BTreeSet<String> {
    let table = read("make/parts.mk").replace("\\\n", "");
    let value = table.lines().find_map(|line| line.strip_prefix(name)?.split_once('='));
    value.expect("make/parts.mk sets the variable").1.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn every_kubernetes_part_is_run() {
    let catalog = read("tests/kube/catalog.rs");
    let parts = catalog.lines().filter_map(|line| line.trim().strip_prefix("(\"")?.split('"').next());
    let long = parts.filter(|part| *part != "ci").map(|part| format!("kube-{part}"));
    let mut listed = make_variable("KUBE_GROUPS");
    listed.extend(make_variable("PARTS").into_iter().filter(|part| part.starts_with("kube-")));
    assert_eq!(long.collect::<BTreeSet<_>>(), listed);
}

#[test]
fn every_exploration_part_is_run() {
    let source = read("src/operator/planner/plan/tests/explore/long.rs");
    let modules = source.lines().filter_map(|line| line.strip_prefix("part!(")?.strip_suffix(" {"));
    let parts = modules.map(|module| format!("explore-{}", module.replace('_', "-")));
    assert_eq!(parts.collect::<BTreeSet<_>>(), make_variable("EXPLORE_PARTS"));
}

/// The status expands the recipe of every part, and hashes its inputs.
#[test]
fn without_results_every_part_is_due() {
    let empty = tempfile::tempdir().unwrap();
    let mut check = Command::new(root().join("tests/long/check.sh"));
    let output = check.args(["status", "files", "results"]).current_dir(&empty).output().expect("it starts");
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success() && table.contains("\n0 passed, "), "{table}");
}

#[test]
fn the_release_check_repeats_only_what_has_changed_or_failed() {
    let output = Command::new(root().join("tests/long/test-check.sh")).output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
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

/// Without this, a change to the mutated lines would break `make test-long` unnoticed.
#[test]
fn every_simulation_mutation_applies_and_is_documented() {
    let page = read("docs/develop/simulation.md");
    for entry in std::fs::read_dir(root().join("tests/simulation/mutations")).expect("the directory exists") {
        let path = entry.expect("the directory is readable").path();
        let mut git = Command::new("git");
        let status =
            git.args(["apply", "--check"]).arg(&path).current_dir(root()).status().expect("git runs");
        assert!(status.success(), "{} no longer applies; update it to the current code", path.display());
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        assert!(page.contains(&format!("| `{name}` |")), "docs/develop/simulation.md has no row for {name}");
    }
}

//! Checks that `make test-long`, the release check and the workflows run what CI skips.

use std::collections::BTreeSet;

use crate::source::root;

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the words of a variable in the Makefile.
fn make_variable(name: &str) -> BTreeSet<String> {
    let makefile = read("Makefile").replace("\\\n", "");
    let value = makefile.lines().find_map(|line| line.strip_prefix(name)?.trim_start().strip_prefix(":="));
    value.expect("the Makefile sets the variable").split_whitespace().map(str::to_owned).collect()
}

#[test]
fn every_kubernetes_part_is_run() {
    let catalog = read("tests/kube/catalog.rs");
    let parts = catalog.lines().filter_map(|line| line.trim().strip_prefix("(\"")?.split('"').next());
    let long = parts.filter(|part| *part != "ci").map(|part| format!("kube-{part}"));
    assert_eq!(long.collect::<BTreeSet<_>>(), make_variable("KUBE_PARTS"));
}

#[test]
fn every_exploration_part_is_run() {
    let source = read("src/operator/planner/plan/tests/explore/long.rs");
    let modules = source.lines().filter_map(|line| line.strip_prefix("part!(")?.strip_suffix(" {"));
    let parts = modules.map(|module| format!("explore-{}", module.replace('_', "-")));
    assert_eq!(parts.collect::<BTreeSet<_>>(), make_variable("EXPLORE_PARTS"));
}

#[test]
fn the_release_check_has_a_part_for_each_area_of_the_guarantees() {
    let page = read("docs/guarantees.md");
    let sections = page.split("\n## ").skip(1).filter(|section| section.contains("\n|---"));
    let areas = sections.filter_map(|section| section.lines().next());
    let expected: BTreeSet<_> = areas.map(|area| format!("guarantee-{}", area.to_lowercase())).collect();
    let script = read("tests/long/parts.sh");
    let (_, list) = script.split_once("\nparts=(").expect("the script lists the parts");
    let parts = list.split_whitespace().take_while(|word| *word != ")");
    assert_eq!(expected, parts.filter(|part| part.starts_with("guarantee-")).map(str::to_owned).collect());
}

#[test]
fn the_release_check_resumes_and_fails_on_a_skipped_part() {
    let output =
        std::process::Command::new(root().join("tests/long/test-check.sh")).output().expect("it starts");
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
    let makefile = read("Makefile");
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
        let mut git = std::process::Command::new("git");
        let status =
            git.args(["apply", "--check"]).arg(&path).current_dir(root()).status().expect("git runs");
        assert!(status.success(), "{} no longer applies; update it to the current code", path.display());
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        assert!(page.contains(&format!("| `{name}` |")), "docs/develop/simulation.md has no row for {name}");
    }
}

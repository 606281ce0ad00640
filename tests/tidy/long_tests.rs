//! Checks that `make test-long` runs every scenario and exploration that CI skips.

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

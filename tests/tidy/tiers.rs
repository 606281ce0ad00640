//! Checks the lists of tests in `.config/nextest.toml`.

use std::fs;

use crate::source::{collect, root};

fn sources(directories: &[&str]) -> Vec<String> {
    let mut paths = Vec::new();
    directories.iter().for_each(|directory| collect(&root().join(directory), &mut paths));
    paths.iter().map(|path| fs::read_to_string(path).unwrap()).collect()
}

/// Returns the tests that the sections with this start select by name.
fn listed(section: &str) -> Vec<String> {
    let config = fs::read_to_string(root().join(".config/nextest.toml")).unwrap();
    let filters = config
        .split("\n[")
        .filter(|text| text.starts_with(section))
        .flat_map(|text| text.split("test(").skip(1));
    let names: Vec<_> = filters
        .filter(|rest| !rest.starts_with('/'))
        .map(|rest| rest.split(')').next().unwrap().to_owned())
        .collect();
    assert!(!names.is_empty(), "[{section} lists no test");
    names
}

#[test]
fn every_listed_test_exists() {
    let code = sources(&["src/operator/planner", "tests"]).concat();
    for name in listed("") {
        assert!(code.contains(&format!("fn {name}()")), "rename or remove {name} in .config/nextest.toml");
    }
}

/// Fails unless the profile selects, for each area of the guarantees, a process test that the area names.
fn assert_covers_the_guarantees(profile: &str, suites: &[&str]) {
    let code = sources(suites).concat();
    let selected = listed(&format!("profile.{profile}]"));
    let is_run = |name: &str| {
        selected.iter().any(|test| test == name) && code.contains(&format!("#[test]\nfn {name}()"))
    };
    let page = fs::read_to_string(root().join("docs/start/guarantees.md")).unwrap();
    for area in page.split("\n## ").skip(1).filter(|section| section.contains("\n|---")) {
        let heading = area.lines().next().unwrap();
        assert!(area.split('`').skip(1).step_by(2).any(is_run), "profile {profile} has no test of {heading}");
    }
}

#[test]
fn make_test_has_a_process_test_for_each_area_of_the_guarantees() {
    assert_covers_the_guarantees("quick", &["tests/it"]);
}

#[test]
fn the_release_check_has_a_process_test_for_each_area_of_the_guarantees() {
    assert_covers_the_guarantees("guarantees", &["tests/it", "tests/ctl"]);
}

#[test]
fn every_file_with_a_time_limit_is_in_the_timing_benchmark() {
    let timed = listed("profile.timings]");
    for text in sources(&["tests/it", "tests/ctl"]).iter().filter(|text| text.contains("ctx.measure(")) {
        assert!(timed.iter().any(|name| text.contains(name)), "{}", text.lines().next().unwrap());
    }
}

//! Checks that no file escapes CI's linters, and that no test passes there without running.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::source::{collect, root};

fn list_files(directory: &Path, language: &str) -> Result<String, String> {
    let mut script = Command::new(root().join("tests/tidy/files.sh"));
    let output = script.arg(language).current_dir(directory).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn a_new_script_or_chart_reaches_its_linter() {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in [
        (".gitignore", "/target\n"),
        ("target/built.sh", ""),
        ("a/b/c/new name.sh", ""),
        (".hooks/run", "#!/usr/bin/env bash\n"),
        ("posix", "#!/bin/sh -e\n"),
        ("tool", "#!/usr/bin/python3\n"),
        ("a/Chart.yaml", ""),
        ("lib.rs", "#![no_std]\n"),
    ] {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    assert_eq!(list_files(directory.path(), "shell").unwrap(), ".hooks/run\na/b/c/new name.sh\nposix\n");
    assert_eq!(list_files(directory.path(), "python").unwrap(), "tool\n");
    assert_eq!(list_files(directory.path(), "chart").unwrap(), "a/Chart.yaml\n");

    fs::write(directory.path().join("other"), "#!/usr/bin/perl\n").unwrap();
    assert!(list_files(directory.path(), "shell").unwrap_err().contains("other has no linter"));
}

#[test]
fn a_test_that_reports_a_skip_fails_in_ci() {
    let mut paths = Vec::new();
    collect(&root().join("src"), &mut paths);
    collect(&root().join("tests"), &mut paths);
    paths.retain(|path| {
        let text = fs::read_to_string(path).unwrap();
        text.contains("\"skipped: ") && !text.contains(r#"var("CI")"#)
    });
    assert!(paths.is_empty(), "use TestContext::skip in {paths:?}");
}

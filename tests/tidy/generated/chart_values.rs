//! Generates the tables of docs/reference/chart-values.md from the comments in each chart's values.yaml.

use std::fs;

use super::{compare_tables, escape, table};
use crate::source::root;

#[test]
fn the_chart_values_match_their_files() {
    let tables = ["kvorum-operator", "kvorum-cluster", "kvorum-etcd"].map(|chart| {
        let text = fs::read_to_string(root().join(format!("charts/{chart}/values.yaml")));
        (chart, table(["Value", "Default", "Description"], rows(&text.expect("the chart has values"))))
    });
    compare_tables("docs/reference/chart-values.md", &tables);
}

/// Returns a row for each key that has a default or a comment directly above it. YAML parsers drop comments, so this
/// reads lines: each must be blank, a comment, or one key that is indented by two spaces for each level.
fn rows(text: &str) -> Vec<[String; 3]> {
    let mut rows = Vec::new();
    let mut path = Vec::new();
    let mut comment = Vec::new();
    for line in text.lines() {
        let content = line.trim_start();
        if content.is_empty() {
            comment.clear();
        } else if let Some(text) = content.strip_prefix('#') {
            comment.push(text.trim());
        } else {
            let entry = content.split_once(':').filter(|(key, _)| key.chars().all(char::is_alphanumeric));
            let (key, default) =
                entry.unwrap_or_else(|| panic!("write this value on its key's line: {line}"));
            path.truncate((line.len() - content.len()) / 2);
            path.push(key);
            let default = default.strip_prefix(' ').map(|value| format!("`{value}`")).unwrap_or_default();
            if !default.is_empty() || !comment.is_empty() {
                rows.push([format!("`{}`", path.join(".")), default, escape(&comment.join(" "))]);
            }
            comment.clear();
        }
    }
    rows
}

#[test]
fn a_comment_describes_only_the_key_below_it() {
    let text = "# Header.\n\n# The image.\nimage:\n  # Two\n  # lines.\n  tag: \"\"\n  pull:\n    always: true\nsize: {}\n";
    assert_eq!(
        rows(text),
        [
            ["`image`", "", "The image."],
            ["`image.tag`", "`\"\"`", "Two lines."],
            ["`image.pull.always`", "`true`", ""],
            ["`size`", "`{}`", ""],
        ]
    );
}

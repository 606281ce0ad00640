//! Runs the commands on a page of the manual, exactly as they are written.
//!
//! An `sh` block is run, and a `text` block after it is its expected output. There, `...` within a line matches any
//! text, and `...` alone matches any lines.

use std::fmt::Write as _;
use std::path::Path;

/// A fenced code block.
#[derive(Debug)]
pub struct Block {
    /// The `##` heading above the block.
    pub chapter: String,
    pub language: String,
    pub text: String,
    /// The number of its first line, from 1.
    line: usize,
}

/// Separates the outputs of two blocks.
const MARK: &str = "@@ block of line ";

pub fn blocks(path: &Path) -> Vec<Block> {
    let page = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let (mut chapter, mut found, mut open) = (String::new(), Vec::new(), None);
    let mut indent = "";
    for (at, line) in page.lines().enumerate() {
        // A block in a numbered step is indented like its opening fence.
        if open.is_none() {
            indent = &line[..line.len() - line.trim_start().len()];
        }
        let line = line.strip_prefix(indent).unwrap_or(line);
        match (&mut open, line.strip_prefix("```")) {
            (None, Some(language)) => {
                let (chapter, language) = (chapter.clone(), language.to_owned());
                open = Some(Block { chapter, language, text: String::new(), line: at + 2 });
            }
            (Some(_), Some(_)) => found.extend(open.take()),
            (Some(block), None) => {
                block.text.push_str(line);
                block.text.push('\n');
            }
            (None, None) => {
                if let Some(heading) = line.strip_prefix("## ") {
                    heading.clone_into(&mut chapter);
                }
            }
        }
    }
    assert!(open.is_none(), "{}: a block has no end", path.display());
    found
}

/// Joins the `sh` blocks into a script that stops at the first failure.
pub fn script(blocks: &[Block]) -> String {
    let mut script = "set -euo pipefail\n".to_owned();
    for block in blocks.iter().filter(|block| block.language == "sh") {
        let _ = write!(script, "echo '{MARK}{}'\n{}", block.line, block.text);
    }
    script
}

/// Compares the script's output with the page. The error names the line.
pub fn compare(blocks: &[Block], output: &str) -> Result<(), String> {
    let mut shown = blocks.iter().peekable();
    while let Some(block) = shown.next() {
        let Some(text) = shown.next_if(|next| block.language == "sh" && next.language == "text") else {
            continue;
        };
        let mark = format!("{MARK}{}\n", block.line);
        let (_, after) =
            output.split_once(&mark).ok_or_else(|| format!("line {} was not reached", block.line))?;
        let actual = after.split(MARK).next().unwrap_or_default();
        let expected: Vec<&str> = text.text.lines().collect();
        let actual: Vec<&str> = actual.lines().collect();
        if !lines_match(&expected, &actual) {
            return Err(format!(
                "line {} shows\n{}\nand this was written:\n{}",
                text.line,
                text.text,
                actual.join("\n")
            ));
        }
    }
    Ok(())
}

fn lines_match(expected: &[&str], actual: &[&str]) -> bool {
    match expected {
        [] => actual.is_empty(),
        ["...", rest @ ..] => (0..=actual.len()).any(|skipped| lines_match(rest, &actual[skipped..])),
        [line, rest @ ..] => actual
            .split_first()
            .is_some_and(|(first, others)| line_matches(line, first) && lines_match(rest, others)),
    }
}

fn line_matches(expected: &str, actual: &str) -> bool {
    let Some((start, rest)) = expected.split_once("...") else {
        return expected.trim_end() == actual.trim_end();
    };
    actual.strip_prefix(start).is_some_and(|after| {
        let mut places = after.char_indices().map(|(at, _)| at).chain([after.len()]);
        places.any(|at| line_matches(rest, &after[at..]))
    })
}

#[test]
fn what_is_written_fits_what_is_shown_or_does_not() {
    let fit = |expected: &str, actual: &str| {
        lines_match(&expected.lines().collect::<Vec<_>>(), &actual.lines().collect::<Vec<_>>())
    };
    assert!(fit("a\n...\nb", "a\nb") && fit("a\n...\nb", "a\n1\n2\nb") && fit("...: x... y", "it: x = 1 y"));
    assert!(!fit("a\n...\nb", "a\n1") && !fit("a", "a\nb") && !fit("...x", "xy") && !fit("", "a"));
}

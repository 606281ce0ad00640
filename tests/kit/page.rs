//! A page of docs/ whose commands are run as they stand there.
//!
//! An `sh` block is run, a `text` block is what the block before it writes: `...` in a line stands for
//! any text, a line that is `...` alone for any lines.

use std::fmt::Write as _;
use std::path::Path;

/// A fenced block.
#[derive(Debug)]
pub(crate) struct Block {
    /// The first line of the chapter that it stands in (`## ` of Markdown).
    pub(crate) chapter: String,
    pub(crate) language: String,
    pub(crate) text: String,
    /// Where its first line is, counted from 1.
    line: usize,
}

/// What goes between the outputs of two blocks.
const MARK: &str = "@@ block of line ";

pub(crate) fn blocks(path: &Path) -> Vec<Block> {
    let page = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let (mut chapter, mut found, mut open) = (String::new(), Vec::new(), None);
    for (at, line) in page.lines().enumerate() {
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

/// The `sh` blocks as one script, which ends at the first command that fails.
pub(crate) fn script(blocks: &[Block]) -> String {
    let mut script = "set -euo pipefail\n".to_owned();
    for block in blocks.iter().filter(|block| block.language == "sh") {
        let _ = write!(script, "echo '{MARK}{}'\n{}", block.line, block.text);
    }
    script
}

/// Compares what the script wrote with what the page shows; the error names the place.
pub(crate) fn compare(blocks: &[Block], output: &str) -> Result<(), String> {
    let mut shown = blocks.iter().peekable();
    while let Some(block) = shown.next() {
        let Some(text) = shown.next_if(|next| block.language == "sh" && next.language == "text") else {
            continue;
        };
        let mark = format!("{MARK}{}\n", block.line);
        let (_, after) =
            output.split_once(&mark).ok_or_else(|| format!("line {} was not reached", block.line))?;
        let wrote = after.split(MARK).next().unwrap_or_default();
        let expected: Vec<&str> = text.text.lines().collect();
        let wrote: Vec<&str> = wrote.lines().collect();
        if !lines_fit(&expected, &wrote) {
            return Err(format!(
                "line {} shows\n{}\nand this was written:\n{}",
                text.line,
                text.text,
                wrote.join("\n")
            ));
        }
    }
    Ok(())
}

fn lines_fit(expected: &[&str], wrote: &[&str]) -> bool {
    match expected {
        [] => wrote.is_empty(),
        ["...", rest @ ..] => (0..=wrote.len()).any(|skipped| lines_fit(rest, &wrote[skipped..])),
        [line, rest @ ..] => {
            wrote.split_first().is_some_and(|(first, others)| fits(line, first) && lines_fit(rest, others))
        }
    }
}

fn fits(expected: &str, wrote: &str) -> bool {
    let Some((start, rest)) = expected.split_once("...") else {
        return expected.trim_end() == wrote.trim_end();
    };
    wrote.strip_prefix(start).is_some_and(|after| {
        let mut places = after.char_indices().map(|(at, _)| at).chain([after.len()]);
        places.any(|at| fits(rest, &after[at..]))
    })
}

#[test]
fn what_is_written_fits_what_is_shown_or_does_not() {
    let fit = |expected: &str, wrote: &str| {
        lines_fit(&expected.lines().collect::<Vec<_>>(), &wrote.lines().collect::<Vec<_>>())
    };
    assert!(fit("a\n...\nb", "a\nb") && fit("a\n...\nb", "a\n1\n2\nb") && fit("...: x... y", "it: x = 1 y"));
    assert!(!fit("a\n...\nb", "a\n1") && !fit("a", "a\nb") && !fit("...x", "xy") && !fit("", "a"));
}

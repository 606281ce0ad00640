//! Wraps a message, and puts each command in it on a line of its own, so that the line can be pasted into a shell.
//!
//! A command stands in backticks, and begins with one of [`PROGRAMS`].

use console::measure_text_width;

use super::screen::printable;

const PROGRAMS: [&str; 5] = ["kubectl ", "kvorumctl ", "kvorum ", "etcdctl ", "helm "];

/// Returns each stretch of prose, with the command that follows it.
fn split(mut text: &str) -> Vec<(&str, Option<&str>)> {
    let mut parts = Vec::new();
    while let Some((prose, command, rest)) = next_command(text) {
        parts.push((prose, Some(command)));
        text = rest;
    }
    parts.push((text, None));
    parts
}

/// A name in double quotes is the user's text, whatever it contains.
fn next_command(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices('`').find_map(|(start, _)| {
        let (prose, (command, rest)) = (&text[..start], text[start + 1..].split_once('`')?);
        let is_quoted = (prose.matches('"').count() - prose.matches("\\\"").count()) % 2 == 1;
        (!is_quoted && PROGRAMS.iter().any(|program| command.starts_with(program)))
            .then_some((prose, command, rest))
    })
}

/// Wraps `text` beside `label`, with a hanging indent.
pub fn labeled(label: &str, text: &str, width: usize) -> String {
    let (indent, text) = (" ".repeat(measure_text_width(label)), printable(text));
    let mut lines = Vec::new();
    for (prose, command) in split(&text) {
        let is_first = lines.is_empty();
        // The line break takes the place of the punctuation after a command.
        let prose = if is_first { prose } else { prose.trim_start_matches([' ', ',', ';', '.']) };
        if is_first || !prose.is_empty() {
            let options = textwrap::Options::new(width)
                .initial_indent(if is_first { label } else { &indent })
                .subsequent_indent(&indent)
                // Names and URLs stay whole.
                .break_words(false)
                .word_splitter(textwrap::WordSplitter::NoHyphenation)
                .word_separator(textwrap::WordSeparator::AsciiSpace);
            lines.push(textwrap::fill(prose.trim_end(), options));
        }
        lines.extend(command.map(|command| format!("{indent}  {command}")));
    }
    lines.join("\n")
}

/// Keeps only the last use of each command, because the action comes last on a screen.
pub(super) fn without_repeated_commands<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<String> {
    let texts = Vec::from_iter(texts.map(split));
    let mut later = Vec::from_iter(texts.iter().flatten().filter_map(|(_, command)| *command));
    let mut join = |(prose, command): &(&str, Option<&str>)| match command.map(|_| later.remove(0)) {
        Some(command) if later.contains(&command) => format!("{prose}the command below"),
        Some(command) => format!("{prose}`{command}`"),
        None => (*prose).to_owned(),
    };
    texts.iter().map(|parts| parts.iter().map(&mut join).collect()).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::base::text::shell_word;

    #[test]
    fn a_shell_runs_each_command_as_printed_at_any_width() {
        let name = "it's  `a` $HOME \"b\" && c; d. (see e)";
        let patch = r#"{"spec": {"a": "b && c"}}"#;
        let text = format!(
            "Run `kubectl patch -p '{patch}'`, or review: `kvorumctl get {}`. Then `kubectl a && kubectl b` (see x).",
            shell_word(name.as_bytes())
        );
        for width in [1, 20, 40, 80, 200] {
            let wrapped = labeled("Do  ", &text, width);
            let lines = wrapped.lines().filter(|line| line.starts_with("      k"));
            let run = |line| {
                let script =
                    format!(r#"kubectl() {{ printf '%s|' "$@"; }}; kvorumctl() {{ kubectl "$@"; }}; {line}"#);
                String::from_utf8(Command::new("bash").args(["-c", &script]).output().unwrap().stdout)
                    .unwrap()
            };
            let expected = [format!("patch|-p|{patch}|"), format!("get|{name}|"), "a|b|".to_owned()];
            assert_eq!(Vec::from_iter(lines.map(run)), expected, "{wrapped}");
        }
    }

    #[test]
    fn other_backticks_and_quoted_names_stay_prose() {
        for text in ["a lone ` is text", "set `spec.paused` now", r#"tenant "`kubectl delete ns a`" is full"#]
        {
            assert_eq!(labeled("", text, 100), text);
        }
    }

    #[test]
    fn a_screen_has_each_command_once() {
        let texts = ["lost; run `kubectl a`, or `kubectl b`", "run `kubectl a`"];
        let expected = ["lost; run the command below, or `kubectl b`", "run `kubectl a`"];
        assert_eq!(without_repeated_commands(texts.into_iter()), expected);
    }
}

//! Lays out the help pages of kvorumctl and the plugin, with commands in sections and with examples.

use crate::base::screen::labeled;

/// A page with subcommands shows only the first of their examples.
const OVERVIEW_EXAMPLES: usize = 3;

/// What a program's help adds to the definitions of its commands.
pub struct Guide {
    /// The parent command, the heading and the names of each section. The program itself is the parent `""`.
    pub sections: &'static [(&'static str, &'static str, &'static str)],
    /// Pairs of lines: a comment, and a command without the program's name.
    pub examples: &'static str,
}

impl Guide {
    /// Returns the comment and the line of each example of the command `path`, such as `backup save`.
    pub fn examples_of(&self, path: &str) -> Vec<(&'static str, &'static str)> {
        let lines: Vec<&'static str> = self.examples.lines().filter(|line| !line.is_empty()).collect();
        let pairs = lines.iter().copied().zip(lines.iter().copied().skip(1)).step_by(2);
        pairs
            .filter(|(_, line)| path.is_empty() || format!("{line} ").starts_with(&format!("{path} ")))
            .collect()
    }

    /// Sets the layout of the page of the command `path`.
    pub fn lay_out(&self, command: clap::Command, program: &str, path: &str, width: usize) -> clap::Command {
        let mut page = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
        let mut examples = self.examples_of(path);
        if command.has_subcommands() {
            examples.truncate(OVERVIEW_EXAMPLES);
        }
        if !examples.is_empty() {
            page.push_str("Examples:\n");
        }
        for (comment, line) in examples {
            page.push_str(&format!("  {comment}\n{}\n\n", wrap_command(program, line, width)));
        }
        let sections = self.render_sections(&command, path, width);
        // Only `{all-args}` shows the headings of flags, and it would repeat the subcommands.
        let has_headings = command.get_arguments().any(|arg| arg.get_help_heading().is_some());
        let (command, arguments) = match (sections.is_empty(), has_headings) {
            (true, _) => (command, "{all-args}"),
            (false, true) => (command.mut_subcommands(|subcommand| subcommand.hide(true)), "{all-args}"),
            (false, false) => (command, "Options:\n{options}"),
        };
        command.help_template(format!("{page}{sections}{arguments}{{after-help}}"))
    }

    fn render_sections(&self, parent: &clap::Command, path: &str, width: usize) -> String {
        let column = parent.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
        let mut text = String::new();
        for (_, heading, names) in self.sections.iter().filter(|section| section.0 == path) {
            text.push_str(&format!("{heading}:\n"));
            for command in names.split(' ').filter_map(|name| parent.find_subcommand(name)) {
                let about = command.get_about().map(ToString::to_string).unwrap_or_default();
                text.push_str(&labeled(&format!("  {:column$}  ", command.get_name()), &about, width));
                text.push('\n');
            }
            text.push('\n');
        }
        text
    }
}

/// Breaks a long command before a flag, with a backslash, so that it can still be pasted into a shell.
fn wrap_command(program: &str, line: &str, width: usize) -> String {
    let mut parts = line.split(" --");
    let mut text = format!("  {program} {}", parts.next().unwrap_or_default());
    for flag in parts {
        let used = text.lines().next_back().map_or(0, str::len);
        text.push_str(if used + flag.len() + " -- \\".len() > width { " \\\n    --" } else { " --" });
        text.push_str(flag);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_example_continues_after_a_backslash() {
        assert_eq!(wrap_command("p", "save --a 1 --b 2", 80), "  p save --a 1 --b 2");
        assert_eq!(wrap_command("p", "save --a 1 --b 2", 16), "  p save --a 1 \\\n    --b 2");
    }
}

//! Writes results into a Markdown page, or prints them.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context, Result};

use crate::markers::{markers, replace_section};
use crate::output::print;

/// The part of a page that one benchmark generates.
pub(crate) struct Section {
    /// The name in the markers.
    pub name: &'static str,
    /// The heading to write if the page has no such section.
    pub heading: &'static str,
    /// If the page has no such section, whether to replace the page instead of appending to it.
    pub replaces_page: bool,
}

impl Section {
    /// Writes `text` to `file`. Prints it instead if there is no file or it cannot be written.
    /// If the file's name ends in `.md`, also writes the SVG `chart` beside it.
    pub(crate) fn publish(&self, file: &str, text: &str, chart: Option<String>) -> Result<()> {
        if file.is_empty() {
            return print(&self.titled(text));
        }
        self.write(file, text, chart).or_else(|error| {
            print(&self.titled(text))?;
            Err(error).with_context(|| format!("writing {file}"))
        })
    }

    /// Like [`Self::publish`], but the lines of the `unmeasured` rows stay in the file, below their own introduction.
    /// A row is identified by its first cell.
    pub(crate) fn publish_rows(&self, file: &str, text: &str, unmeasured: &[String]) -> Result<()> {
        let page = read_page(file).unwrap_or_default();
        let [begin, end] = markers(self.name);
        let section = page.split_once(&begin).and_then(|(_, rest)| rest.split_once(&end));
        let kept = section.map(|(old, _)| keep_rows(old, unmeasured)).unwrap_or_default();
        self.publish(file, &format!("{text}{kept}"), None)
    }

    fn write(&self, file: &str, text: &str, chart: Option<String>) -> io::Result<()> {
        let mut results = String::new();
        if let Some(chart) = chart.filter(|_| file.ends_with(".md")) {
            let path = Path::new(file).with_extension("svg");
            fs::write(&path, chart)?;
            let link = path.file_name().unwrap_or_default().to_string_lossy().replace(' ', "%20");
            results = format!("![Bar chart of the main ratios in the tables below]({link})\n\n");
        }
        results += text;
        fs::write(file, self.update(&read_page(file)?, &results))
    }

    fn update(&self, page: &str, text: &str) -> String {
        replace_section(page, self.name, text).unwrap_or_else(|| {
            if self.replaces_page {
                return self.titled(text);
            }
            let [begin, end] = markers(self.name);
            let gap = if page.is_empty() { "" } else { "\n" };
            format!("{page}{gap}{}", self.titled(&format!("{begin}\n{text}{end}\n")))
        })
    }

    fn titled(&self, text: &str) -> String {
        format!("{}\n\n{text}", self.heading)
    }
}

fn read_page(file: &str) -> io::Result<String> {
    // Reading a pipe or a terminal, such as /dev/stdout, would block.
    let bytes = if Path::new(file).is_file() { fs::read(file)? } else { Vec::new() };
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Removes all other `rows` from the tables of a section. A table without rows goes too, with the text before it.
fn keep_rows(section: &str, rows: &[String]) -> String {
    let lines: Vec<_> = section.lines().collect();
    let mut kept = String::new();
    // Each part is an introduction and its table.
    for part in lines.chunk_by(|line, next| !line.starts_with('|') || next.starts_with('|')) {
        let Some(rule) = part.iter().position(|line| line.starts_with("|---")) else { continue };
        let mut body = String::new();
        let mut is_kept = false;
        for line in &part[rule + 1..] {
            let first_cell = line.split('|').nth(1).unwrap_or_default().trim();
            // A line without a first cell continues the row above it.
            if !first_cell.is_empty() {
                is_kept = rows.iter().any(|row| row == first_cell);
            }
            if is_kept {
                body.extend([*line, "\n"]);
            }
        }
        if !body.is_empty() {
            kept.extend(["\n", part[..=rule].join("\n").trim_start(), "\n", body.as_str()]);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECTION: Section = Section { name: "a", heading: "# A", replaces_page: false };

    fn marked(body: &str) -> String {
        format!("<!-- generated: a -->\n{body}\n<!-- end of generated: a -->\n")
    }

    #[test]
    fn only_the_marked_section_is_replaced() {
        let page = |body| format!("intro\n{}rest\n", marked(body));
        assert_eq!(SECTION.update(&page("old"), "new\n"), page("new"));
    }

    #[test]
    fn a_missing_section_is_appended_or_replaces_the_page() {
        assert_eq!(SECTION.update("notes\n", "new\n"), format!("notes\n\n# A\n\n{}", marked("new")));
        assert_eq!(Section { replaces_page: true, ..SECTION }.update("notes\n", "new\n"), "# A\n\nnew\n");
    }

    #[test]
    fn unmeasured_rows_stay_below_the_introduction_of_their_run() {
        let run = |name: &str, lines: &str| format!("Run {name}.\n\n| row | x |\n|---|--:|\n{lines}");
        let file = tempfile::NamedTempFile::new().unwrap();
        let publish = |text: String, unmeasured: &str| {
            let unmeasured: Vec<_> = unmeasured.split_whitespace().map(str::to_owned).collect();
            SECTION.publish_rows(file.path().to_str().unwrap(), &text, &unmeasured).unwrap();
            fs::read_to_string(&file).unwrap()
        };
        let page = |runs: &[String]| format!("# A\n\n{}", marked(runs.join("\n").trim_end()));
        publish(run("1", "| a | 1 |\n|  | 2 |\n| b | 3 |\n|  | 4 |\n| gone | 5 |\n"), "");
        let second = run("2", "| a | 6 |\n");
        assert_eq!(publish(second.clone(), "b"), page(&[second.clone(), run("1", "| b | 3 |\n|  | 4 |\n")]));
        let third = run("3", "| b | 7 |\n");
        assert_eq!(publish(third.clone(), "a"), page(&[third, second]));
    }
}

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

    fn write(&self, file: &str, text: &str, chart: Option<String>) -> io::Result<()> {
        let mut results = String::new();
        if let Some(chart) = chart.filter(|_| file.ends_with(".md")) {
            let path = Path::new(file).with_extension("svg");
            fs::write(&path, chart)?;
            let link = path.file_name().unwrap_or_default().to_string_lossy().replace(' ', "%20");
            results = format!("![Bar chart of the main ratios in the tables below]({link})\n\n");
        }
        results += text;
        // Reading a pipe or a terminal, such as /dev/stdout, would block.
        let existing = if Path::new(file).is_file() { fs::read(file)? } else { Vec::new() };
        fs::write(file, self.update(&String::from_utf8_lossy(&existing), &results))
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
}

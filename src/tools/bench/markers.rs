//! The markers around a generated section of a Markdown page. The test kit includes this file too.
//!
//! ```text
//! <!-- generated: workloads -->
//! <!-- end of generated: workloads -->
//! ```

/// Returns `page` with `text` in its generated section `name`, or `None` if it has no such section.
pub(crate) fn replace_section(page: &str, name: &str, text: &str) -> Option<String> {
    let [begin, end] = markers(name);
    let (before, rest) = page.split_once(&begin)?;
    let (_, after) = rest.split_once(&end)?;
    Some(format!("{before}{begin}\n{text}{end}{after}"))
}

pub(crate) fn markers(name: &str) -> [String; 2] {
    [format!("<!-- generated: {name} -->"), format!("<!-- end of generated: {name} -->")]
}

//! The layout of the status screen, which `kvorumctl status` and `kubectl kvorum status` share.
//! Color only repeats what the words say.

use console::{Alignment, Style, measure_text_width, pad_str, style};
use jiff::Timestamp;

pub use super::paragraph::labeled;
use super::paragraph::without_repeated_commands;

pub const NO_ACTION: &str = "No action needed.";
/// The width of output that does not go to a terminal.
pub(crate) const DEFAULT_WIDTH: usize = 100;
const BAR_CELLS: usize = 20;

/// The parts of the screen, from top to bottom. The caller makes `title` and `members` [`printable`].
pub struct Screen<'a, const N: usize> {
    pub title: String,
    /// A label without a text is left out.
    pub facts: &'a [(&'a str, Option<String>)],
    pub columns: [&'a str; N],
    pub members: Vec<[String; N]>,
    pub operation: Option<&'a str>,
    pub warnings: &'a [String],
    pub action: Option<&'a str>,
}

impl<const N: usize> Screen<'_, N> {
    pub fn render(self, width: usize) -> String {
        let field = |label: &str, color: Style, text: &str| {
            labeled(&format!("{:11}", color.apply_to(label)), text, width)
        };
        let facts = self.facts.iter();
        let facts = facts.filter_map(|(label, text)| Some(field(label, Style::new().dim(), text.as_ref()?)));
        let mut rows = vec![self.columns.map(|name| style(name).dim().to_string())];
        rows.extend(self.members);
        let mut notes = Vec::from_iter(self.operation.map(|text| ("Operation", Style::new().cyan(), text)));
        notes.extend(self.warnings.iter().map(|text| ("Warning", Style::new().yellow(), text.as_str())));
        notes.extend(self.action.map(|text| ("Action", Style::new().red().bold(), text)));
        let texts = without_repeated_commands(notes.iter().map(|(.., text)| *text));
        let mut notes = Vec::from_iter(
            notes.into_iter().zip(texts).map(|((label, color, _), text)| field(label, color, &text)),
        );
        if notes.is_empty() {
            notes.push(NO_ACTION.to_owned());
        }
        let blocks = [vec![self.title], facts.collect(), table(&rows), notes].map(|lines| lines.join("\n"));
        Vec::from_iter(blocks.into_iter().filter(|block| !block.is_empty())).join("\n\n")
    }
}

/// Draws the share of the quota that is in use.
pub fn storage(size: i64, quota: Option<i64>) -> String {
    let Some(quota) = quota.filter(|quota| *quota > 0) else { return bytes(size) };
    let share = size as f64 / quota as f64;
    let bar = "#".repeat((share.min(1.0) * BAR_CELLS as f64).round() as usize);
    format!(
        "[{bar:.<BAR_CELLS$}] {} of {} quota ({:.0}%)",
        bytes(size),
        bytes(quota),
        (share * 100.0).floor()
    )
}

/// Formats the end of a certificate's validity as "expires in 61d" or "EXPIRED 5m ago".
pub fn expiry(time: Timestamp, now: Timestamp) -> String {
    format!("{} {}", if time > now { "expires" } else { "EXPIRED" }, relative(time, now))
}

/// Replaces control characters, so that text from the cluster cannot drive the terminal.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Aligns rows in columns. The first row is the header, and a column without values is left out.
pub fn table<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| measure_text_width(&row[column])).max().unwrap_or(0);
    let columns = (0..N).filter(|column| rows.iter().skip(1).any(|row| !row[*column].is_empty()));
    let line = |row: &[String; N]| {
        let cell = |column: usize| if row[column].is_empty() { "-" } else { &row[column] };
        let cells =
            columns.clone().map(|column| pad_str(cell(column), width(column) + 2, Alignment::Left, None));
        cells.collect::<String>().trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

pub fn width() -> usize {
    console::Term::stdout().size_checked().map_or(DEFAULT_WIDTH, |(_, columns)| columns.into())
}

pub fn bytes(count: i64) -> String {
    indicatif::BinaryBytes(count.unsigned_abs()).to_string()
}

/// Formats a time as "5m ago" or "in 89d".
pub fn relative(time: Timestamp, now: Timestamp) -> String {
    let seconds = time.duration_since(now).as_secs().abs();
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let (size, unit) = units.into_iter().find(|(size, _)| seconds >= 2 * size).unwrap_or((1, 's'));
    let count = seconds / size;
    if time > now { format!("in {count}{unit}") } else { format!("{count}{unit} ago") }
}

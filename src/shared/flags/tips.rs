//! Suggestions that follow etcd's error text for a mistyped command line. Each is empty if none applies.

use super::leftover::is_leftover;
use super::table::all;

/// The commands of kvorumctl that are likely to be tried on the server.
const CLIENT_COMMANDS: &str = "alarm auth backup convert defrag del diff endpoint get history lease member migrate put \
                               recover role snapshot status tenant top undo user watch";

pub(super) fn for_argument(word: &str) -> String {
    match word {
        "help" | "version" => format!("; did you mean --{word}?"),
        _ if CLIENT_COMMANDS.split(' ').any(|command| command == word) => {
            format!("; this program is the server, so run `kvorumctl {word}`")
        }
        _ => String::new(),
    }
}

pub(super) fn for_flag(name: &str) -> String {
    let typed = letters(name);
    let current = all().filter(|flag| !is_leftover(flag));
    match current.map(|flag| (count_differing(&typed, &letters(flag.name)), flag.name)).min() {
        // Two covers swapped letters, but is too much of a short name.
        Some((count, name)) if count <= (typed.len() / 3).min(2) => format!("; did you mean --{name}?"),
        _ => String::new(),
    }
}

fn letters(name: &str) -> Vec<u8> {
    name.to_ascii_lowercase().trim_start_matches("kvorum").bytes().filter(u8::is_ascii_alphanumeric).collect()
}

/// Returns the length of the longer text without the start and the end that both share.
fn count_differing(a: &[u8], b: &[u8]) -> usize {
    let start = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let end = a[start..].iter().rev().zip(b[start..].iter().rev()).take_while(|(a, b)| a == b).count();
    a.len().max(b.len()) - start - end
}

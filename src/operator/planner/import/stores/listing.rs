//! Reads the histories from the result of `kvorumctl backup list`.
//!
//! The kubelet keeps only the last 4 kB of a result, which a few backups fill. The histories and the warnings come last,
//! so they are found in the text instead of parsing it as a whole.

use kvorum_api::StoreListing;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::condition::bounded;

const HISTORIES: &str = r#""histories":["#;
const WARNINGS: &str = r#""warnings":"#;
const TRANSIENT_FAILURE: &str = r#""transientFailure":true"#;

/// Only a history begins like this. A quote inside a string is escaped.
const HISTORY_START: &str = r#"{"id":""#;

/// Parts of the warnings that do not mean that a history may be missing.
const HARMLESS: [&str; 4] =
    [".zst is damaged", "no drill has decrypted", "is not encrypted", "has a later time than the store"];

/// Limits the size of the status.
const HISTORIES_MAX: usize = 256;

#[derive(Deserialize)]
struct History {
    id: String,
    #[serde(default)]
    continues: Vec<String>,
    #[serde(rename = "mayBeCopyOf")]
    may_be_copy_of: Option<String>,
}

/// Returns the histories, and why there may be more. `job` is the name of the Pod.
pub(super) fn parse(result: &str, job: &str) -> StoreListing {
    let starts = result.match_indices(HISTORY_START);
    let mut histories: Vec<History> = starts.filter_map(|(at, _)| first_value(&result[at..])).collect();
    histories.reverse();
    let found = histories.len();
    histories.retain(|history| is_id(&history.id));
    histories.truncate(HISTORIES_MAX);

    let warnings = result.rsplit_once(WARNINGS).and_then(|(_, rest)| first_value::<Vec<String>>(rest));
    let problem = match warnings {
        None => {
            Some(format!("{job} left no complete result; see `kvorumctl backup list`, and check the image"))
        }
        Some(_) if !result.contains(HISTORIES) || histories.len() < found => {
            Some("it has more histories than the operator can list".to_owned())
        }
        Some(warnings) => warnings.into_iter().find(|text| !HARMLESS.iter().any(|part| text.contains(part))),
    };
    // A restore would be selected by what this listing happens to show, so it counts as a failed read.
    if result.contains(TRANSIENT_FAILURE) {
        histories.clear();
    }
    let is_continued = |id: &String| histories.iter().any(|other| other.continues.contains(id));
    let ids: Vec<_> = histories.iter().map(|history| history.id.clone()).collect();
    // Kvorum 0.7 lists an original among those that its possible copy continues.
    let newest = histories.iter().filter(|history| !is_continued(&history.id));
    let originals: Vec<_> = newest.filter_map(|history| history.may_be_copy_of.as_ref()).collect();
    StoreListing {
        latest: ids.iter().filter(|id| !is_continued(id) || originals.contains(id)).cloned().collect(),
        histories: ids,
        problem: problem.map(bounded),
        ..StoreListing::default()
    }
}

fn first_value<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::Deserializer::from_str(text).into_iter().next()?.ok()
}

/// The IDs end up in commands.
fn is_id(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "00000000000000aa";
    const NEW: &str = "00000000000000bb";

    fn result(warnings: &str) -> String {
        let backups = format!(r#"{{"name":"nightly-1","history":"{OLD}"}},"#).repeat(200);
        format!(
            r#"{{"succeeded":{{"backups":[{backups}{{}}],"windows":[],"histories":[{{"id":"{OLD}","continues":[]}},{{"id":"{NEW}","continues":["{OLD}"]}}],"warnings":[{warnings}],"requiresEncryption":false}}}}"#
        )
    }

    #[test]
    fn the_end_of_a_long_result_has_every_history() {
        let whole = result(r#""no drill has decrypted a backup with the keys of nightly-1""#);
        for text in [&whole, &whole[whole.len() - 4096..]] {
            let listing = parse(text, "db-survey");
            assert_eq!(listing.histories, [NEW, OLD]);
            assert_eq!(listing.latest, [NEW]);
            assert_eq!(listing.problem, None);
        }
    }

    #[test]
    fn a_possible_copy_does_not_hide_its_original() {
        let continues = format!(r#""continues":["{OLD}"]"#);
        let text = result("").replace(&continues, &format!(r#"{continues},"mayBeCopyOf":"{OLD}""#));
        let listing = parse(&text, "db-survey");
        assert_eq!(listing.latest, [NEW, OLD]);
    }

    #[test]
    fn only_a_transient_failure_voids_the_histories() {
        let denied = result(r#""the store withholds the manifest of backup a""#);
        let unavailable =
            denied.replace(r#""requiresEncryption""#, r#""transientFailure":true,"requiresEncryption""#);
        for (text, histories) in [(denied, 2), (unavailable, 0)] {
            let listing = parse(&text, "db-survey");
            assert_eq!(listing.histories.len(), histories);
            assert!(listing.problem.unwrap().contains("withholds"));
        }
    }

    #[test]
    fn what_cannot_be_read_is_never_taken_for_an_empty_store() {
        let whole = result("");
        let cut_histories = &whole[whole.rfind(HISTORY_START).unwrap() - 5..];
        for (text, expected) in [
            ("", "no complete result"),
            (&whole[..4096], "no complete result"),
            (cut_histories, "more histories"),
            (&whole.replace(NEW, "'; true"), "more histories"),
            (&result(r#""backup a: the manifest is damaged""#), "the manifest is damaged"),
        ] {
            let problem = parse(text, "db-survey").problem.unwrap();
            assert!(problem.contains(expected), "{problem}");
        }
    }
}

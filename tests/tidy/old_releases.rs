//! Keeps everything about old releases on one page of the user's manual.
//!
//! A number such as 0.5 counts as a release, unless the words around it show that it is something else.

use crate::page_budgets::user_pages;
use crate::source::root;

const PAGE: &str = "operate/old-releases.md";

/// This page may say on which release a figure was measured.
const BENCHMARKS: &str = "reference/benchmarks.md";

/// The minor version of the oldest release that any page may name.
const OLDEST_MINOR: u32 = 7;

/// A number before one of these is a quantity.
const UNITS: [&str; 8] = ["s", "ms", "seconds", "cores", "MB", "MiB", "GB", "GiB"];

/// A number after one of these is a quantity, or the version of another product.
const OTHER_SUBJECTS: [&str; 3] = ["×", "by up to", "BanyanDB"];

fn is_old_version(word: &str) -> bool {
    let Some(rest) = word.trim_start_matches('v').strip_prefix("0.") else { return false };
    let (minor, patch) = rest.split_once('.').unwrap_or((rest, "0"));
    let is_old =
        minor.len() == 1 && minor.parse::<u32>().is_ok_and(|minor| (1..OLDEST_MINOR).contains(&minor));
    is_old && patch.parse::<u32>().is_ok()
}

fn names_old_release(sentence: &str) -> bool {
    let words = sentence.split(|c: char| !c.is_alphanumeric() && !".%×".contains(c));
    let words: Vec<_> =
        words.map(|word| word.trim_end_matches('.')).filter(|word| !word.is_empty()).collect();
    words.iter().enumerate().filter(|(_, word)| is_old_version(word)).any(|(index, _)| {
        let before = words[..index].join(" ");
        let has_other_subject = OTHER_SUBJECTS.iter().any(|subject| before.ends_with(*subject));
        let has_unit = words.get(index + 1).is_some_and(|next| UNITS.contains(next));
        !has_other_subject && !has_unit
    })
}

/// Returns the sentences of a page that belong on [`PAGE`].
fn misplaced_sentences(page: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for paragraph in text.split("\n\n") {
        let paragraph = paragraph.replace('\n', " ");
        for sentence in paragraph.split(". ") {
            let is_measurement = page == BENCHMARKS && sentence.to_lowercase().contains("measured");
            if page != PAGE && !is_measurement && names_old_release(sentence) {
                found.push(format!("docs/{page}: {sentence}"));
            }
        }
    }
    found
}

#[test]
fn only_one_page_names_old_releases() {
    let pages = user_pages(&root().join("docs"));
    assert!(pages.contains_key(PAGE), "docs/{PAGE} is missing");
    let found: Vec<_> = pages.iter().flat_map(|(page, text)| misplaced_sentences(page, text)).collect();
    assert!(
        found.is_empty(),
        "move these sentences to docs/{PAGE}. If a number is no release of Kvorum, extend UNITS or OTHER_SUBJECTS: {found:#?}"
    );
}

#[test]
fn releases_are_told_from_other_numbers() {
    for text in ["It needs Kvorum 0.6.", "Backups of 0.4 or older", "image: kvorum:0.5.0", "the tag `v0.1.0`"]
    {
        assert!(names_old_release(text), "{text}");
    }
    for text in ["0.7 and 0.10", "0.5 s, 0.2% or 0.25", "size × 0.4", "BanyanDB 0.5.3", "10.0.0.1 or 0.0.0.0"]
    {
        assert!(!names_old_release(text), "{text}");
    }
}

#[test]
fn only_the_benchmarks_may_name_the_release_of_a_measurement() {
    let text = "It was measured\non 0.6.0. It needs 0.5.";
    assert_eq!(misplaced_sentences(BENCHMARKS, text), ["docs/reference/benchmarks.md: It needs 0.5."]);
    assert_eq!(misplaced_sentences("a.md", text).len(), 2);
    assert!(misplaced_sentences(PAGE, text).is_empty());
}

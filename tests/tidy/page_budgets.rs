//! Holds each hand-written page of the user's manual to its budget in docs/budgets.yaml, which has the rules.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::Deserialize;

use crate::source::root;

const FILE: &str = "docs/budgets.yaml";

/// The folders of docs/ that are for contributors.
const WITHOUT_BUDGET: [&str; 2] = ["develop", "decisions"];

/// A number of words for each path below docs/.
type Words = BTreeMap<String, usize>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Budgets {
    total: usize,
    pages: Words,
    allowance: usize,
    features: Words,
}

impl Budgets {
    fn of_page(&self, page: &str) -> Option<usize> {
        [&self.pages, &self.features].iter().filter_map(|words| words.get(page).copied()).reduce(|a, b| a + b)
    }

    /// Returns each broken rule, with its fix.
    fn check(&self, pages: &Words) -> Vec<String> {
        let mut problems = Vec::new();
        for (page, &words) in pages {
            match self.of_page(page) {
                Some(budget) if words > budget => problems.push(format!(
                    "docs/{page} has {words} words, {} over its budget of {budget}: shorten the page. Only for a \
                     new feature, add the words to `features` in {FILE}",
                    words - budget
                )),
                Some(_) => {}
                None => problems.push(format!(
                    "docs/{page} has {words} words and no budget: in {FILE}, list it under `features` if it \
                     describes a new feature, or else under `pages` with words that you take from other pages"
                )),
            }
        }
        for page in self.pages.keys().chain(self.features.keys()).filter(|page| !pages.contains_key(*page)) {
            problems
                .push(format!("docs/{page} is no hand-written page: rename or remove its budget in {FILE}"));
        }
        let sum: usize = self.pages.values().sum();
        if sum > self.total {
            problems.push(format!(
                "`pages` in {FILE} add up to {sum} words, {} over the total: shorten another page, and lower its budget",
                sum - self.total
            ));
        } else if sum < self.total {
            problems.push(format!("`pages` in {FILE} add up to less than the total: lower `total` to {sum}"));
        }
        let added: usize = self.features.values().sum();
        if added > self.allowance {
            problems.push(format!(
                "`features` in {FILE} add up to {added} words, {} over the allowance: shorten those pages",
                added - self.allowance
            ));
        }
        problems
    }
}

/// Returns a page without its generated blocks and their markers.
fn hand_written(text: &str) -> Result<String, String> {
    let mut kept = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("<!-- generated: ") {
            let end = format!("<!-- end of generated: {name}");
            lines.find(|line| *line == end).ok_or(format!("add the line {end}"))?;
        } else {
            kept.push(line);
        }
    }
    Ok(kept.join("\n"))
}

/// Returns the hand-written text of each page for users, by its path below `docs`.
pub(crate) fn user_pages(docs: &Path) -> BTreeMap<String, String> {
    let mut pages = BTreeMap::new();
    let mut pending = vec![docs.to_owned()];
    while let Some(path) = pending.pop() {
        let name = path.strip_prefix(docs).expect("it is below docs").to_string_lossy().into_owned();
        if path.is_dir() && !WITHOUT_BUDGET.contains(&name.as_str()) {
            let entries = fs::read_dir(&path).expect("the directory exists");
            pending.extend(entries.map(|entry| entry.expect("the directory is readable").path()));
        } else if name.ends_with(".md") {
            let text = fs::read_to_string(&path).expect("the page is readable");
            if !text.contains("\n<!-- Generated from the CRD ") {
                let text = hand_written(&text).unwrap_or_else(|error| panic!("docs/{name}: {error}"));
                pages.insert(name, text);
            }
        }
    }
    pages
}

/// Counts as `wc -w` does.
fn measure(docs: &Path) -> Words {
    user_pages(docs).into_iter().map(|(name, text)| (name, text.split_whitespace().count())).collect()
}

#[test]
fn the_manual_is_within_its_budgets() {
    let text = fs::read_to_string(root().join(FILE)).expect("the file exists");
    let budgets: Budgets = serde_yaml::from_str(&text).unwrap_or_else(|error| panic!("{FILE}: {error}"));
    let problems = budgets.check(&measure(&root().join("docs")));
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn each_broken_rule_is_reported_with_its_fix() {
    let check = |budgets: &str, pages: &str| {
        let budgets: Budgets =
            serde_yaml::from_str(&format!("{{total: 30, allowance: 5, {budgets}}}")).expect("it is YAML");
        budgets.check(&serde_yaml::from_str(pages).expect("it is YAML"))
    };
    let plain = "pages: {a: 10, b: 20}, features: {}";
    let extended = "pages: {a: 10, b: 20}, features: {a: 2, c: 3}";
    assert_eq!(check(plain, "{a: 10, b: 1}"), [""; 0]);
    assert_eq!(check(extended, "{a: 12, b: 20, c: 3}"), [""; 0]);
    for (budgets, pages, expected) in [
        (plain, "{a: 11, b: 1}", "docs/a has 11 words, 1 over its budget of 10: shorten"),
        (extended, "{a: 13, b: 20, c: 3}", "docs/a has 13 words, 1 over its budget of 12: shorten"),
        (plain, "{a: 1, b: 1, c: 1}", "docs/c has 1 words and no budget"),
        (plain, "{a: 1}", "docs/b is no hand-written page"),
        (extended, "{a: 1, b: 1}", "docs/c is no hand-written page"),
        ("pages: {a: 31}, features: {}", "{a: 1}", "1 over the total"),
        ("pages: {a: 29}, features: {}", "{a: 1}", "lower `total` to 29"),
        ("pages: {a: 30}, features: {a: 3, b: 3}", "{a: 1, b: 1}", "1 over the allowance"),
    ] {
        let problems = check(budgets, pages);
        assert!(problems.len() == 1 && problems[0].contains(expected), "{expected}: {problems:?}");
    }
}

#[test]
fn only_words_that_are_written_for_users_count() {
    let docs = tempfile::tempdir().expect("a temporary directory");
    for (name, text) in [
        ("a.md", "# One\n<!-- generated: x -->\nno words\n<!-- end of generated: x -->\ntwo  three\n"),
        ("new/deep/b.md", "one"),
        ("new/picture.svg", "no words"),
        ("develop/c.md", "no words"),
        ("api.md", "# API\n\n<!-- Generated from the CRD by `make generate`. Do not edit. -->\n"),
    ] {
        let path = docs.path().join(name);
        fs::create_dir_all(path.parent().expect("it has a parent")).expect("the directory is created");
        fs::write(path, text).expect("the page is written");
    }
    assert_eq!(measure(docs.path()), Words::from([("a.md".to_owned(), 4), ("new/deep/b.md".to_owned(), 1)]));
    let unclosed = hand_written("<!-- generated: x -->\nhidden\n<!-- end of generated: y -->\n");
    assert_eq!(unclosed, Err("add the line <!-- end of generated: x -->".to_owned()));
}

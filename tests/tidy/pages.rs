//! Checks the manual: every page is listed, runbooks can be found by symptom, tables are complete, and links resolve.

use std::fs;
use std::path::{Path, PathBuf};

use crate::source::{collect, root};

fn read(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

/// Returns the Markdown files directly inside a directory of the repository.
fn pages_in(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join(directory)).expect("the directory exists");
    let paths = entries.map(|entry| entry.expect("the directory is readable").path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

fn all_pages() -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join("docs")).expect("the directory exists").flatten();
    let sections = entries.filter(|entry| entry.path().is_dir());
    let sections = sections.flat_map(|entry| pages_in(&format!("docs/{}", entry.file_name().display())));
    let charts =
        ["operator", "cluster", "etcd"].map(|chart| root().join(format!("charts/kvorum-{chart}/README.md")));
    ["", "docs", "tests", "tests/kube"].into_iter().flat_map(pages_in).chain(sections).chain(charts).collect()
}

/// Returns the text outside fenced code blocks.
fn prose(text: &str) -> String {
    text.split("```").step_by(2).collect()
}

fn relative_links(text: &str) -> Vec<String> {
    let without_code: String = prose(text).split('`').step_by(2).collect();
    let targets = without_code.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://")).map(str::to_owned).collect()
}

/// Returns the anchors that GitHub generates for the headings.
fn anchors(text: &str) -> Vec<String> {
    let anchor = |heading: &str| {
        let mut anchor = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        anchor.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        anchor
    };
    prose(text).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    target.exists() && (anchor.is_empty() || anchors(&read(&target)).iter().any(|found| found == anchor))
}

#[test]
fn each_runbook_starts_with_its_symptom_and_is_indexed() {
    let index = root().join("docs/fix/README.md");
    let links = relative_links(&read(&index));
    for page in pages_in("docs/fix").into_iter().filter(|page| *page != index) {
        let text = read(&page);
        let first = text.split("\n\n").nth(1).unwrap_or_default();
        let sources = ["`kubectl get kvc`", "`kubectl get kvbs`", "`kvorumctl status`"];
        let has_symptom = sources.iter().any(|source| first.contains(source));
        assert!(has_symptom, "{} starts with: {first}", page.display());
        assert!(links.iter().any(|link| page.ends_with(link)), "{} is not in the index", page.display());
    }
}

#[test]
fn the_runbook_index_covers_each_phase() {
    let crd = serde_json::to_value(kvorum::api::crds().remove(0)).expect("the CRD serializes");
    let status = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
    let phases = status["properties"]["phase"]["enum"].as_array().expect("the phase is an enum");
    let phases: Vec<_> = phases.iter().filter_map(|phase| phase.as_str()).collect();
    assert!(phases.contains(&"Paused"), "{phases:?}");
    let index = read(&root().join("docs/fix/README.md"));
    let missing: Vec<_> = phases.iter().filter(|phase| !index.contains(&format!("`{phase}`"))).collect();
    assert!(missing.is_empty(), "docs/fix/README.md does not mention {missing:?}");
}

#[test]
fn the_summary_lists_every_page() {
    let summary = root().join("docs/SUMMARY.md");
    let canonical = |page: PathBuf| page.canonicalize().unwrap_or(page);
    let links = relative_links(&read(&summary));
    let listed: Vec<_> = links.iter().map(|link| canonical(summary.with_file_name(link))).collect();
    let pages = all_pages().into_iter().filter(|page| *page != summary).map(canonical);
    let missing: Vec<_> = pages.filter(|page| !listed.contains(page)).collect();
    assert!(missing.is_empty(), "docs/SUMMARY.md does not list {missing:#?}");
}

/// Pages outside `docs/`, such as the changelog, may stand in any section.
#[test]
fn each_page_is_in_the_folder_of_its_section() {
    let summary = read(&root().join("docs/SUMMARY.md"));
    let sections: Vec<_> = summary.split("\n# ").skip(1).collect();
    assert!(!sections.is_empty(), "docs/SUMMARY.md has no sections");
    for section in sections {
        let title = section.lines().next().unwrap_or_default();
        let folder = format!("{}/", title.to_lowercase());
        for link in relative_links(section) {
            let is_placed = link.starts_with(&folder) || link.starts_with("../");
            assert!(is_placed, "docs/SUMMARY.md lists {link} under {title}, but it is not in docs/{folder}");
        }
    }
}

#[test]
fn each_spec_field_says_how_a_change_is_applied() {
    let crd = serde_json::to_value(kvorum::api::crds().remove(0)).expect("the CRD serializes");
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let page = read(&root().join("docs/kubernetes/settings.md"));
    let (_, table) = page.split_once("## How each field is applied").expect("the page has the section");
    let table = table.split("\n## ").next().unwrap_or_default();
    for field in spec["properties"].as_object().expect("the spec has fields").keys() {
        let is_listed = ['`', '.'].iter().any(|end| table.contains(&format!("`{field}{end}")));
        assert!(is_listed, "docs/kubernetes/settings.md does not list spec.{field}");
    }
}

#[test]
fn each_decision_is_indexed() {
    let index = root().join("docs/decisions/README.md");
    let links = relative_links(&read(&index));
    for page in pages_in("docs/decisions").into_iter().filter(|page| *page != index) {
        assert!(links.iter().any(|link| page.ends_with(link)), "{} is not in the index", page.display());
    }
}

#[test]
fn relative_links_resolve() {
    let mut broken = Vec::new();
    for page in all_pages() {
        let links = relative_links(&read(&page)).into_iter().filter(|link| !resolves(&page, link));
        broken.extend(links.map(|link| format!("{}: {link}", page.display())));
    }
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

#[test]
fn the_link_check_finds_missing_files_and_headings() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let page = directory.path().join("a.md");
    let text = "# Scale, `tune`\n```sh\n# comment [x](fenced.md)\n```\n`[x](code.md)` [x](https://example.com)\n\
                [x](a.md) [x](a.md#scale-tune) [`x`](b.md) [x](#comment)\n";
    fs::write(&page, text).expect("the page is written");
    let broken: Vec<_> = relative_links(text).into_iter().filter(|link| !resolves(&page, link)).collect();
    assert_eq!(broken, ["b.md", "#comment"]);
}

/// Returns the paths of the manual's pages that a text names, with their anchors.
fn named_pages(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.#-_".contains(c));
    let pages = words.filter(|word| word.starts_with("docs/") && word.contains(".md"));
    pages.map(|page| page.trim_end_matches('.')).collect()
}

#[test]
fn pages_are_found_in_messages() {
    let text = "Add one (docs/a/b-c.md#d-e), or see docs/f.md. https://example.com/docs/g.md docs/examples";
    assert_eq!(named_pages(text), ["docs/a/b-c.md#d-e", "docs/f.md"]);
}

#[test]
fn each_page_that_a_program_or_manifest_names_exists() {
    let readme = root().join("README.md");
    let mut pending = ["src", "charts", "crds", "manifests"].map(|directory| root().join(directory)).to_vec();
    let mut broken = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(&path).expect("the directory exists");
            pending.extend(entries.map(|entry| entry.expect("the directory is readable").path()));
            continue;
        }
        let bytes = fs::read(&path).expect("the file is readable");
        let text = String::from_utf8_lossy(&bytes);
        let missing = named_pages(&text).into_iter().filter(|page| !resolves(&readme, page));
        broken.extend(missing.map(|page| format!("{}: {page}", path.display())));
    }
    assert!(broken.is_empty(), "missing pages or headings: {broken:#?}");
}

#[test]
fn quoted_source_paths_exist() {
    let mut missing = Vec::new();
    for page in all_pages() {
        let text = prose(&read(&page));
        let words = text.split('`').skip(1).step_by(2).flat_map(str::split_whitespace);
        for path in words.filter(|word| word.starts_with("src/") || word.starts_with("tests/")) {
            if !root().join(path).exists() {
                missing.push(format!("{}: {path}", page.display()));
            }
        }
    }
    assert!(missing.is_empty(), "missing source paths: {missing:#?}");
}

#[test]
fn each_alert_has_a_promtool_test() {
    let rules = read(&root().join("charts/kvorum-operator/files/alerts.yaml"));
    let rules: serde_yaml::Value = serde_yaml::from_str(&rules).expect("the rules are YAML");
    let tests = read(&root().join("tests/packaging/monitoring/alerts.test.yaml"));
    let groups = rules["groups"].as_sequence().expect("the file has groups");
    for rule in groups.iter().flat_map(|group| group["rules"].as_sequence().expect("a group has rules")) {
        let name = rule["alert"].as_str().expect("each rule is an alert");
        assert!(tests.contains(&format!("'{{alertname=\"{name}\"")), "no test expects {name} to fire");
    }
}

/// Returns the rows of a section's table, without its header.
fn table_rows(section: &str) -> impl Iterator<Item = &str> {
    section.lines().filter(|line| line.starts_with("| ")).skip(1)
}

/// `make test` and the release check run a process test for each of these sections.
#[test]
fn the_guarantees_have_one_table_for_each_area() {
    let page = read(&root().join("docs/start/guarantees.md"));
    let sections = page.split("\n## ").filter(|section| table_rows(section).next().is_some());
    let areas: Vec<_> = sections.filter_map(|section| section.lines().next()).collect();
    assert_eq!(areas, ["Data", "Backups", "Availability", "Access", "Tenants", "Moving", "Operators"]);
}

#[test]
fn each_guarantee_names_tests_that_exist() {
    let mut paths = Vec::new();
    ["src", "tests"].iter().for_each(|directory| collect(&root().join(directory), &mut paths));
    let sources: String = paths.iter().map(|path| read(path)).collect();
    let pages = ["docs/start/guarantees.md", "docs/develop/promises.md"].map(|page| read(&root().join(page)));
    for row in pages.iter().flat_map(|page| page.split("\n## ")).flat_map(table_rows) {
        let (_, comment) = row.split_once("<!-- Tests: ").unwrap_or_default();
        let names: Vec<_> = comment.split('`').skip(1).step_by(2).collect();
        assert!(!names.is_empty(), "end this row with <!-- Tests: `NAME` -->: {row}");
        for name in names {
            let is_scenario = sources.contains(&format!("\", \"{name}\", "));
            let before = sources.split_once(&format!("fn {name}(")).map(|(before, _)| before);
            let mut attributes = before.into_iter().flat_map(|before| before.lines().rev().take(4));
            let is_test = attributes.any(|line| line.contains("#[test]") || line.contains("::test"));
            assert!(is_test || is_scenario, "a promise names {name}, which is no test or scenario");
        }
    }
}

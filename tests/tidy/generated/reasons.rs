//! Generates the tables of docs/reference/reasons.md from the doc comments of the enums.

use kvorum_core::transfer::FailureReason;

use super::{compare_tables, table};
use crate::source::{self, Variant, documented_variants};

const CONDITIONS: &str = "src/operator/api/condition.rs";
const REPORTED: &str = "src/operator/planner/reported.rs";

#[test]
fn the_reasons_match_their_enums() {
    let of_enum = |heading, file, name| meanings(heading, documented_variants(file, name));
    compare_tables(
        "docs/reference/reasons.md",
        &[
            ("conditions", of_enum("Condition", CONDITIONS, "ConditionType")),
            ("condition reasons", of_enum("Reason", CONDITIONS, "ConditionReason")),
            ("events", of_enum("Reason", REPORTED, "EventReason")),
            ("backup reasons", of_enum("Reason", REPORTED, "BackupReason")),
            ("helper reasons", meanings("Reason", helper_reasons())),
            ("transfer failures", transfer_failures()),
            ("server codes", of_enum("Code", "src/shared/core/reason.rs", "ReasonCode")),
        ],
    );
}

/// A reason that is a string literal would be missing from the manual, and from the tests of GitOps health.
#[test]
fn backups_take_their_reasons_from_an_enum() {
    let mut files = source::all();
    files.retain(|file| file.path.starts_with("operator/") && file.text.contains("Cause::new(\""));
    let paths = Vec::from_iter(files.iter().map(|file| &file.path));
    assert!(paths.is_empty(), "{paths:?} spell out a reason: add it to {REPORTED}");
}

/// Returns the reasons of a helper Pod under the names that conditions have for them.
pub(crate) fn helper_reasons() -> Vec<Variant> {
    let variants = documented_variants("src/operator/planner/helper.rs", "HelperReason").into_iter();
    variants.map(|variant| Variant { name: variant.name.replace("Oom", "OOM"), ..variant }).collect()
}

fn meanings(heading: &str, variants: Vec<Variant>) -> String {
    table([heading, "Meaning"], variants.into_iter().map(row))
}

fn row(Variant { name, doc }: Variant) -> [String; 2] {
    assert!(!doc.is_empty(), "{name} needs a doc comment, which the manual shows");
    [format!("`{name}`"), doc]
}

fn transfer_failures() -> String {
    let variants = documented_variants("src/shared/core/transfer/mod.rs", "FailureReason");
    let rows = variants.into_iter().map(|variant| {
        let reason: FailureReason =
            serde_json::from_value(variant.name.as_str().into()).expect("any name is a reason");
        let [name, meaning] = row(variant);
        [name, meaning, format!("`{:?}`", kvorum_planner::import::transfer_reason(reason))]
    });
    table(["Reason", "Meaning", "Reason of `DataImported`"], rows)
}

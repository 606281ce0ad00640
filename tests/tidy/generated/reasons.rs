//! Generates the manual's tables of reasons from the doc comments of the enums.
//!
//! A reason's comment gives its meaning, and then what the user does about it. Links start at the repository's root:
//!
//! ```text
//! /// The loss of one node would cost the quorum.
//! /// Action: [Move a member](docs/fix/nodes.md#move-a-member) to another node.
//! QuorumOnOneNode,
//! ```
//!
//! docs/reference/reasons.md lists every reason. A runbook repeats the rows of its symptom, so that its reader needs no second page.

use kvorum_core::transfer::FailureReason;
use kvorum_core::verdict::{Cause, Verdict};

use super::{compare_tables, link_from_section, table};
use crate::source::{self, Variant, documented_variants};

const CONDITIONS: &str = "src/operator/api/condition.rs";
const REPORTED: &str = "src/operator/planner/reported.rs";

/// The action of a reason that reports no problem.
const NO_ACTION: &str = "No action is needed.";

#[derive(Clone, Debug, PartialEq)]
struct Reason {
    name: String,
    meaning: String,
    action: String,
}

impl Reason {
    fn parse(Variant { name, doc }: Variant) -> Result<Self, String> {
        let parts = doc.split_once(" Action: ").filter(|(_, action)| is_sentence(action));
        let Some((meaning, action)) = parts else {
            return Err(format!(
                "{name} needs a doc comment with its meaning, and then a line `/// Action: ...` that tells the user \
                 what to do in full sentences. If it reports no problem, write `/// Action: {NO_ACTION}`"
            ));
        };
        Ok(Self { name, meaning: link_from_section(meaning), action: link_from_section(action) })
    }

    fn row(&self) -> [String; 3] {
        [format!("`{}`", self.name), self.meaning.clone(), self.action.clone()]
    }
}

fn is_sentence(text: &str) -> bool {
    text.trim_start_matches(['[', '*']).starts_with(char::is_uppercase) && text.ends_with('.')
}

struct Reasons(Vec<Reason>);

impl Reasons {
    fn parse(variants: Vec<Variant>) -> Self {
        let parse = |variant| Reason::parse(variant).unwrap_or_else(|error| panic!("{error}"));
        Self(variants.into_iter().map(parse).collect())
    }

    fn of_clusters() -> Self {
        Self::parse(documented_variants(CONDITIONS, "ConditionReason"))
    }

    fn of_events() -> Self {
        Self::parse(documented_variants(REPORTED, "EventReason"))
    }

    fn of_backups() -> Self {
        Self::parse(documented_variants(REPORTED, "BackupReason"))
    }

    fn of_helpers() -> Self {
        Self::parse(helper_reasons())
    }

    fn of_transfers() -> Self {
        Self::parse(documented_variants("src/shared/core/transfer/mod.rs", "FailureReason"))
    }

    fn of_servers() -> Self {
        Self::parse(documented_variants("src/shared/core/reason.rs", "ReasonCode"))
    }

    /// Returns the reasons with these names, which are separated by whitespace, in that order.
    fn select(&self, names: &str) -> Self {
        let find = |name| {
            let reason = self.0.iter().find(|reason| reason.name == name).cloned();
            reason.unwrap_or_else(|| panic!("{name} is no longer a reason: remove it from {}", file!()))
        };
        Self(names.split_whitespace().map(find).collect())
    }

    fn except(mut self, names: &str) -> Self {
        let omitted = self.select(names);
        self.0.retain(|reason| !omitted.0.contains(reason));
        self
    }

    fn chain(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// Returns the reasons that can need an action, in alphabetical order.
    fn problems(mut self) -> Self {
        self.0.retain(|reason| reason.action != NO_ACTION);
        self.0.sort_by(|a, b| a.name.cmp(&b.name));
        self
    }

    fn table(&self) -> String {
        table(["Reason", "Meaning", "Action"], self.0.iter().map(Reason::row))
    }
}

/// Returns the reasons of a helper Pod under the names that conditions have for them.
pub(crate) fn helper_reasons() -> Vec<Variant> {
    let variants = documented_variants("src/operator/planner/helper.rs", "HelperReason").into_iter();
    variants.map(|variant| Variant { name: variant.name.replace("Oom", "OOM"), ..variant }).collect()
}

#[test]
fn the_reasons_match_their_enums() {
    compare_tables(
        "docs/reference/reasons.md",
        &[
            ("conditions", conditions()),
            ("condition reasons", Reasons::of_clusters().table()),
            ("events", Reasons::of_events().table()),
            ("backup reasons", Reasons::of_backups().table()),
            ("helper reasons", Reasons::of_helpers().table()),
            ("transfer failures", transfer_failures()),
            ("server codes", Reasons::of_servers().table()),
        ],
    );
}

fn conditions() -> String {
    let rows = documented_variants(CONDITIONS, "ConditionType").into_iter().map(|Variant { name, doc }| {
        assert!(!doc.is_empty(), "{name} needs a doc comment, which the manual shows");
        [format!("`{name}`"), doc]
    });
    table(["Condition", "Meaning"], rows)
}

fn transfer_failures() -> String {
    let rows = Reasons::of_transfers().0.into_iter().map(|reason| {
        let failure: FailureReason =
            serde_json::from_value(reason.name.as_str().into()).expect("any name is a reason");
        let [name, meaning, action] = reason.row();
        [name, meaning, action, format!("`{:?}`", kvorum_planner::import::transfer_reason(failure))]
    });
    table(["Reason", "Meaning", "Action", "Reason of `DataImported`"], rows)
}

/// Each row has a page, its one generated block, and the reasons of a cluster's conditions that the block shows.
const EXCERPTS: [(&str, &str, &str); 7] = [
    (
        "docs/fix/restore.md",
        "restore reasons",
        "SourceNotFound SourceDenied SourceUnavailable SourceCorrupt SourceInvalid TargetNotRecoverable TargetInGap
         AmbiguousHistory RiskNotAccepted BackupSuspect ImportFailed NewerBackupExists StoreUnreadable
         RestorePointDiffers ExistingDataKept",
    ),
    (
        "docs/fix/certificates.md",
        "certificate reasons",
        "CertificateMissing CertificateInvalid CertificatePending CertificateExpiring CertificateExpired RotatingCA
         EnablingTLS DisablingTLS",
    ),
    (
        "docs/fix/nodes.md",
        "placement reasons",
        "QuorumOnOneNode QuorumInOneZone TooFewNodes MembersSpread NodesUnreadable",
    ),
    (
        "docs/fix/quorum-on-kubernetes.md",
        "recovery reasons",
        "Reviving Suspected AwaitingUnknown Holding AwaitingConfirmation ManualOnly RecoveryRefused Fencing Rebuilding
         VerifyingBackup RestoringInPlace Regrowing",
    ),
    (
        "docs/kubernetes/users.md",
        "auth reasons",
        "AuthWithoutTLS SharedCertificateIsUser AuthPending PasswordUnavailable AuthFailed CredentialRejected
         ConnectionSecretPending ConnectionSecretFailed ConsentMissing",
    ),
    (
        "docs/operate/sizing.md",
        "capacity reasons",
        "CompactionDisabled QuotaNearlyFull DiskNearlyFull MemoryNearlyFull StorageLimitReached",
    ),
    (
        "docs/operate/tenants.md",
        "tenant reasons",
        "TenantNearlyFull TenantFull DefaultsNotApplied TenantsPending TenantsFailed",
    ),
];

#[test]
fn the_runbooks_match_the_reasons_of_a_cluster() {
    let reasons = Reasons::of_clusters();
    for (page, block, names) in EXCERPTS {
        compare_tables(page, &[(block, reasons.select(names).table())]);
    }
    let update = reasons.select("Halted DowngradeRefused VersionSkew");
    let bootstrap = reasons.select(
        "DiscoveryTokenUnknown DiscoveryAway RecordsIncomplete DiscoveryTokenUsed DiscoverySizeWrong DuplicateName
         FoundingRefused FoundingDiskLost BackupsExist StoreUnreadable PredecessorHasData StandbyAbandoned
         RestorePointDiffers ForeignDisks",
    );
    compare_tables(
        "docs/fix/operator-stuck.md",
        &[("update reasons", update.table()), ("bootstrap reasons", bootstrap.table())],
    );
    compare_tables("docs/fix/README.md", &[("problems", reasons.problems().table())]);
}

#[test]
fn the_runbooks_match_the_reasons_of_a_transfer() {
    const OF_SWITCH: &str =
        "PromotionRefused SwitchRefused ConfirmationRequired SwitchAborted OutcomeUnknown";
    const OF_IMPORT: &str =
        "TargetOutsideWindow TargetInGap ImportRefused SourceUnavailable SourceDenied SourceChanged";
    const OF_DRILL: &str = "DigestMismatch BackupStale ReferenceUnavailable DrillMemberFailed";

    let transfers = Reasons::of_transfers();
    compare_tables("docs/fix/switch.md", &[("switch failures", transfers.select(OF_SWITCH).table())]);

    let drill = transfers
        .select(OF_DRILL)
        .chain(transfers.select("BackupCorrupt AmbiguousHistory BackupNotFound InvalidArgument LocalIoError"))
        .chain(Reasons::of_helpers().select("OOMKilled TimedOut"))
        .chain(Reasons::of_backups().select("DrillOverdue"));
    // A new reason appears in the first table. Of two reasons with one name, that table has the one of a backup.
    let backup = transfers
        .except(&[OF_SWITCH, OF_IMPORT, OF_DRILL, "BackupSuspect"].join(" "))
        .chain(Reasons::of_helpers().except("TimedOut"))
        .chain(Reasons::of_backups().except("ClusterUnavailable DrillOverdue"));
    compare_tables(
        "docs/fix/backups.md",
        &[("backup problems", backup.problems().table()), ("drill problems", drill.problems().table())],
    );
}

#[test]
fn the_runbook_matches_the_codes_of_a_server() {
    let codes = Reasons::of_servers();
    let data = codes.select("DataCorrupt DataCopied DataDiverged DataLost DataTooNew SnapshotMismatch");
    let settings = codes.select(
        "InvalidConfiguration DuplicateName DiscoveryTokenUnknown DiscoverySizeWrong DiscoveryTokenUsed
         DiscoveryDuplicateId DiscoveryUnreachable DiscoveryDenied RecordsIncomplete",
    );
    compare_tables(
        "docs/fix/member.md",
        &[("data codes", data.table()), ("settings codes", settings.table())],
    );
}

#[test]
fn the_causes_match_the_verdict() {
    let answer = |is_allowed| if is_allowed { "Yes" } else { "No" }.to_owned();
    let rows = Cause::ALL.iter().map(|&cause| {
        assert!(is_sentence(cause.action()), "write the action of {cause:?} in full sentences");
        let verdict = Verdict::from(cause);
        let name = format!("`{}`", cause.name());
        [name, answer(verdict.may_serve()), answer(verdict.may_lead()), link_from_section(cause.action())]
    });
    let causes = table(["Cause", "May serve", "May lead", "Action"], rows);
    compare_tables("docs/reference/server.md", &[("causes", causes)]);
}

#[test]
fn a_reason_needs_a_meaning_and_an_action() {
    let parse = |doc: &str| Reason::parse(Variant { name: "Full".to_owned(), doc: doc.to_owned() });
    for doc in ["", "It is full.", "Action: Wait.", "It is full. Action: ", "It is full. Action: more space"]
    {
        assert!(parse(doc).is_err_and(|error| error.starts_with("Full needs")), "{doc}");
    }
    let reason = parse("It is full. Action: [Free space](docs/fix/full.md).").expect("it has both");
    assert_eq!(reason.row(), ["`Full`", "It is full.", "[Free space](../fix/full.md)."]);
}

/// A reason that is a string literal would be missing from the manual, and from the tests of GitOps health.
#[test]
fn backups_take_their_reasons_from_an_enum() {
    let mut files = source::all();
    files.retain(|file| file.path.starts_with("operator/") && file.text.contains("Cause::new(\""));
    let paths = Vec::from_iter(files.iter().map(|file| &file.path));
    assert!(paths.is_empty(), "{paths:?} spell out a reason: add it to {REPORTED}");
}

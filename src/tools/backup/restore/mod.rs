//! Restores a backup, a point in time or any etcd snapshot into a standby cluster.
//!
//! The cluster serves clients only after the last step, its promotion. A failed restore can simply be run again.

pub(crate) mod access;
mod bump;
pub(crate) mod caveat;
mod input;
mod live;
pub(crate) mod lower;
pub(crate) mod plan;
pub(crate) mod relatives;
mod replay;
pub(crate) mod select;
pub(crate) mod served;
mod settings;
mod tenants;
pub(crate) mod time;
pub(crate) mod withheld;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{Accepted, AccessNote, FailureReason as Reason, RestoreResult, Risk};
use kvorum_proto::kvorumpb::Phase;
use kvorum_snapshot::Checksum;
use kvorum_transfer::load::{self, Import, LoadError, Promotion};

pub use bump::Bump;
use bump::{SAFE_LIMIT, Seen};
use caveat::Caveat;
use input::{Extra, Input, Loaded, Survey};
use plan::{Plan, Target};
use settings::Settings;
pub(crate) use tenants::is_tenant_warning;
use withheld::Purpose;

use crate::base::Base;
use crate::catalog::Catalog;
use crate::catalog::withheld::Withheld;
use crate::encryption::Identities;
use crate::error::Result;
use crate::format::label::Label;
use crate::format::layout::short_digest;
use crate::format::role::Role;
use crate::format::tenants::are_unknown;
use crate::history::Histories;
use crate::legacy::audit;
use crate::member::list_tenants;
use crate::progress::Progress;
use crate::snapshot_file::SnapshotFile;
use crate::store::{Store, StoreConfig};
use crate::succession::Place;

pub struct RestoreOptions {
    pub source: RestoreSource,
    pub role: Option<Role>,
    /// The request may be applied again in a rehearsal, so a source that still serves revokes its `role`.
    pub is_repeatable: bool,
    /// The cluster that a restore in place replaces. It identifies that cluster's backups if they record no place.
    pub replaced_cluster_id: Option<String>,
    pub accepted: Accepted,
    pub bump: Bump,
    /// A revision that clients have seen, and that the bump must also pass. Zero if none is known.
    pub above_revision: i64,
    /// When the cluster was known to be near `above_revision`. By default, that is the last time in the source.
    pub above_time: Option<Timestamp>,
    /// Keeps the mark of the tenants that an operator had set, because `spec.tenants.defaults` applies only to those.
    pub is_operator: bool,
    pub scratch_dir: PathBuf,
}

pub enum RestoreSource {
    Backups {
        store: StoreConfig,
        selection: Selection,
    },
    /// An object in a store, or else a local file.
    Snapshot {
        store: Option<StoreConfig>,
        path: String,
        checksum: Checksum,
        /// Decrypt a local file. A store has its own.
        identities: Identities,
    },
    /// No data. The cluster only gets a revision above those that clients may have seen.
    Empty,
}

#[derive(Clone, Debug, Default)]
pub struct Selection {
    pub backup: Option<String>,
    pub history: Option<String>,
    pub schedule: Option<String>,
    pub target: Target,
    /// Where the restored cluster runs. It prefers the history of that place.
    pub place: Option<Place>,
}

impl RestoreSource {
    fn describe(&self) -> String {
        match self {
            Self::Empty => "an empty store".to_owned(),
            Self::Snapshot { store: None, path, .. } => path.clone(),
            Self::Snapshot { store: Some(store), path, .. } => format!("{path} in {}", store.url),
            Self::Backups { store, selection: Selection { backup, history, schedule, target, .. } } => {
                let parts = [
                    Some(store.url.to_string()),
                    schedule.as_ref().map(|name| format!("schedule {name}")),
                    history.as_ref().map(|id| format!("history {id}")),
                    backup.as_ref().map(|name| format!("backup {name}")),
                    (*target != Target::Latest).then(|| target.to_string()),
                ];
                parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
            }
        }
    }

    /// Lets a rerun recognize its own restore. It is a hash because the cluster shows it without authentication.
    fn id(&self) -> String {
        format!("restore-{}", short_digest(self.describe().as_bytes()))
    }
}

pub async fn restore(
    client: &Client,
    options: &RestoreOptions,
    progress: &Progress,
) -> Result<RestoreResult> {
    let restore = Restore { client, options, progress, start_time: Timestamp::now() };
    match load::check_importable(client).await {
        Err(LoadError::Promoted) => return restore.confirm_earlier_run().await,
        status => status?,
    };
    options.bump.check_clock(restore.start_time)?;
    match &options.source {
        RestoreSource::Backups { store, selection } => restore.import_backup(&store.open()?, selection).await,
        RestoreSource::Snapshot { store, path, checksum, identities } => {
            restore.import_snapshot(store.as_ref(), path, *checksum, identities).await
        }
        RestoreSource::Empty => restore.import_nothing().await,
    }
}

/// A plan, with what it was made from.
#[derive(Clone, Copy)]
pub(crate) struct Planned<'a> {
    pub store: &'a Store,
    pub catalog: &'a Catalog,
    pub selection: &'a Selection,
    pub plan: &'a Plan,
}

impl Planned<'_> {
    fn withheld(&self) -> Vec<&Withheld> {
        withheld::find(self.catalog, self.selection, self.plan, Purpose::Restore)
    }

    /// Returns the risk of going on without the withheld objects that could change the restore.
    pub(crate) fn assess_withheld(&self) -> Result<Option<(Risk, String)>> {
        withheld::assess(&self.withheld(), self.plan)
    }

    fn caveats(&self) -> Vec<String> {
        let mut found = caveat::find(self.catalog, self.selection, self.plan);
        found.extend((!self.withheld().is_empty()).then_some(Caveat::Withheld));
        found.extend(are_unknown(&self.plan.base).then_some(Caveat::UnknownLimits));
        let relatives = relatives::find(self.catalog, self.selection, &self.plan.base.info.history);
        found.into_iter().map(Caveat::code).chain(relatives).collect()
    }
}

/// Runs [`restore`] from the point at which it has chosen its plan. The keys keep their revisions.
pub(crate) async fn restore_plan(
    client: &Client,
    options: &RestoreOptions,
    planned: Planned<'_>,
    progress: &Progress,
) -> Result<RestoreResult> {
    Restore { client, options, progress, start_time: Timestamp::now() }.import_plan(planned, false).await
}

/// What a restore with a bump would give.
pub(crate) struct Preview {
    pub revision: i64,
    pub time: Timestamp,
    pub store_bytes: u64,
    pub access: Option<AccessNote>,
    /// The refusal that the restore would give.
    pub question: Option<String>,
    pub warnings: Vec<String>,
}

/// Runs a restore up to the point at which it needs a cluster, and checks the base's records as a member would.
pub(crate) async fn preview(
    planned: Planned<'_>,
    accepted: &Accepted,
    scratch: &Path,
    progress: &Progress,
) -> Result<Preview> {
    let Planned { store, plan, .. } = planned;
    let input = Input::open(store, plan, scratch, progress).await?;
    if let Base::File { file, .. } = &input.base {
        file.scan(&plan.base.snapshot_path(), None, progress).await?;
    }
    let survey = input.survey_live(scratch, Extra::VerifyAll).await?;
    let settings = Settings::read(planned, accepted, scratch, progress).await?;
    let question = settings.check(&survey.base.auth, accepted).err().map(|refusal| refusal.message);
    Ok(Preview {
        access: if question.is_none() { settings.access.choose(&survey.base.auth, accepted).1 } else { None },
        question,
        revision: survey.replay.revision,
        time: survey.replay.time.unwrap_or(plan.base.info.time),
        store_bytes: survey.store_bytes(),
        warnings: caveat::describe(&planned.caveats()),
    })
}

struct Restore<'a> {
    client: &'a Client,
    options: &'a RestoreOptions,
    progress: &'a Progress,
    start_time: Timestamp,
}

impl Restore<'_> {
    async fn confirm_earlier_run(&self) -> Result<RestoreResult> {
        let status = load::status(self.client).await?;
        let label = Label::parse(&status.source);
        if label.restore_id != self.options.source.id() {
            return Err(Reason::ImportRefused.error(
                "the cluster already holds data from another source or target; restore into a new cluster",
            ));
        }
        if self.options.bump == Bump::Lower
            && status.header.is_some_and(|header| header.revision >= SAFE_LIMIT)
        {
            return Err(Reason::ImportRefused
                .error("the cluster was restored without --lower-revisions; restore into a new cluster"));
        }
        let has_newer_rules = label.caveats.iter().any(|code| code == access::NEWER_MARK);
        if has_newer_rules && self.options.accepted.contains(Risk::OldAccess) {
            return Err(Reason::ImportRefused
                .error("the cluster was restored with newer users and roles; for the old ones, restore into a new cluster"));
        }
        let undeclared = self.options.role.filter(|role| label.role != Some(*role)).map(|role| {
            format!(
                "the earlier restore declared no {}; take a backup, and run `kvorumctl backup declare`",
                role.as_str()
            )
        });
        // The restored access rules may deny this.
        let listed = list_tenants(self.client).await.unwrap_or_default();
        Ok(RestoreResult {
            source: self.options.source.describe(),
            restored_revision: status.revision,
            revision: status.header.unwrap_or_default().revision,
            already_restored: true,
            ..result_of(label, tenants::describe_full(&listed)).with_warnings(undeclared)
        })
    }

    async fn import_backup(&self, store: &Store, selection: &Selection) -> Result<RestoreResult> {
        let catalog = &mut audit::load_catalog(store, &self.options.scratch_dir).await?;
        let plan = &served::prepare(store, catalog, selection, Purpose::Restore).await?;
        let stays_low =
            self.options.above_revision < SAFE_LIMIT && lower::is_recorded(catalog, &plan.base.info.history);
        self.import_plan(
            Planned { store, catalog, selection, plan },
            stays_low || self.options.bump == Bump::Lower,
        )
        .await
    }

    async fn import_plan(&self, planned: Planned<'_>, lowers: bool) -> Result<RestoreResult> {
        let (Planned { store, catalog, plan, .. }, scratch) = (planned, &self.options.scratch_dir);
        // Clients may have seen any revision in the store, including those after the target.
        let seen = self.dated(Seen::in_store(catalog, self.options.above_revision)).lowered_if(lowers);
        let settings = self.read_settings(planned).await?;
        settings.check_version(plan.base.auth, &self.options.accepted)?;
        let mut label = Label {
            restore_id: self.options.source.id(),
            time: Some(self.start_time.max(seen.newest_time)),
            caveats: planned.caveats().into_iter().chain(self.declared_mark()).collect(),
            role: self.options.role.or_else(|| self.infer_role(planned)),
            history: Some((plan.base.info.history.clone(), plan.seen_revision)),
        };
        label.caveats.extend(settings.access.has_newer().then(|| access::NEWER_MARK.to_owned()));
        label.caveats.extend(settings.access.has_unreadable().then(|| Caveat::UnreadableRules.code()));
        let mut input = Input::open(store, plan, scratch, self.progress).await?;
        let survey = self.survey(&mut input, self.renumbers(&seen, plan.revision)).await?;
        self.import(&input, survey, seen, label, &settings).await
    }

    fn infer_role(&self, Planned { catalog, plan, .. }: Planned<'_>) -> Option<Role> {
        let histories = Histories::of(catalog);
        let current = histories.get(histories.succession().current_of(&plan.base.info.history))?;
        let is_own = self.options.replaced_cluster_id.as_ref() == Some(&current.timeline().cluster_id);
        (is_own && current.place().is_none()).then_some(Role::Replacement)
    }

    fn declared_mark(&self) -> Option<String> {
        let is_declared = self.options.role == Some(Role::Replacement) && !self.options.is_repeatable;
        is_declared.then(|| Label::DECLARED.to_owned())
    }

    async fn read_settings(&self, planned: Planned<'_>) -> Result<Settings> {
        let RestoreOptions { accepted, scratch_dir, is_operator, .. } = self.options;
        let mut settings = Settings::read(planned, accepted, scratch_dir, self.progress).await?;
        settings.access.is_target_closed = load::is_auth_enabled(self.client).await?;
        tenants::prepare(self.client, &mut settings, *is_operator).await?;
        Ok(settings)
    }

    async fn import_snapshot(
        &self,
        store: Option<&StoreConfig>,
        path: &str,
        checksum: Checksum,
        identities: &Identities,
    ) -> Result<RestoreResult> {
        let (scratch, progress) = (&self.options.scratch_dir, self.progress);
        let (file, modified) = match store {
            Some(store) => SnapshotFile::from_object(&store.open()?, path, scratch, progress).await?,
            None => SnapshotFile::from_file(path, identities, scratch, progress).await?,
        };
        let local_path = file.path();
        let mut input =
            Input { base: Base::File { file, name: path.to_owned(), checksum }, archive: None, progress };
        let lowers = self.options.bump == Bump::Lower;
        let survey = self.survey(&mut input, lowers).await?;
        let seen = self
            .dated(Seen::new([(survey.base.revision, modified)], self.options.above_revision))
            .lowered_if(lowers);
        let mut label =
            Label { restore_id: self.options.source.id(), role: self.options.role, ..Label::default() };
        label.caveats.extend(self.declared_mark());
        let fences = load::blocking(move || kvorum_snapshot::fences(&local_path)).await;
        label.caveats.extend(fences.is_ok_and(|ids| !ids.is_empty()).then(|| Caveat::Fenced.code()));
        let mut settings = Settings::default();
        settings.access.is_target_closed = load::is_auth_enabled(self.client).await?;
        self.import(&input, survey, seen, label, &settings).await
    }

    async fn import_nothing(&self) -> Result<RestoreResult> {
        let time = self.options.above_time.map_or(self.start_time, |time| time.min(self.start_time));
        let seen =
            Seen::new([(1, time)], self.options.above_revision).lowered_if(self.options.bump == Bump::Lower);
        let label = Label { restore_id: self.options.source.id(), ..Label::default() };
        let label = self.add_revision_caveats(label, &seen, 1)?;
        let import = Import::begin(self.client, &label.to_string(), 0).await?;
        import.follow(0, 1, false).await?;
        let bump_to = self.options.bump.target(&seen, Timestamp::now())?;
        let promotion =
            Promotion { revision: 1, leases: Default::default(), auth: Default::default(), bump_to };
        Ok(RestoreResult {
            source: self.options.source.describe(),
            restored_revision: 1,
            revision: import.promote(promotion).await?,
            ..result_of(label, None)
        })
    }

    fn dated(&self, seen: Seen) -> Seen {
        seen.with_above_at(self.options.above_time.map(|time| time.min(self.start_time)))
    }

    async fn survey(&self, input: &mut Input<'_>, may_renumber: bool) -> Result<Survey> {
        let scratch = &self.options.scratch_dir;
        let survey = if self.options.bump.keeps_history() {
            input.survey_history().await?
        } else if may_renumber {
            input.survey_live(scratch, Extra::ListRevisions).await?
        } else if let Some(survey) = input.survey_header().await? {
            // The import begins before the records are verified, which must not cost the cluster a complete one.
            if !matches!(load::status(self.client).await?.phase(), Phase::Waiting | Phase::Loading) {
                input.base.scan("Checking", self.progress, (), |(), _| Ok(())).await?;
            }
            survey
        } else {
            input.survey_live(scratch, Extra::Nothing).await?
        };
        input.base.set_verified();
        Ok(survey)
    }

    async fn import(
        &self,
        input: &Input<'_>,
        mut survey: Survey,
        mut seen: Seen,
        label: Label,
        settings: &Settings,
    ) -> Result<RestoreResult> {
        settings.check(&survey.base.auth, &self.options.accepted)?;
        self.check_quota(&survey).await?;
        if self.renumbers(&seen, survey.replay.revision) {
            let revisions = std::mem::take(&mut survey.key_revisions);
            seen.add(revisions.highest_low);
            let base = self.options.bump.target(&seen, Timestamp::now())?;
            survey.renumbering = base.map(|base| Arc::new(revisions.renumber_after(base)));
        }
        let label = self.add_revision_caveats(label, &seen, survey.replay.revision)?;
        let loaded = input.load(self.client, &label.to_string(), survey).await?;
        self.promote(loaded, input.base.name(), &seen, label, settings).await
    }

    /// Returns whether the keys of this revision get lower ones.
    fn renumbers(&self, seen: &Seen, revision: i64) -> bool {
        seen.is_lowered && revision >= SAFE_LIMIT && !self.options.bump.keeps_history()
    }

    fn add_revision_caveats(&self, mut label: Label, seen: &Seen, revision: i64) -> Result<Label> {
        let (bump, now) = (self.options.bump, Timestamp::now());
        let target = bump.target(seen, now)?.unwrap_or(revision);
        if bump == Bump::Lower && target >= SAFE_LIMIT {
            return Err(Reason::InvalidArgument.error(format!(
                "--lower-revisions would give revision {target}, because a known revision is just below \
                 {SAFE_LIMIT}; copy the keys into a new cluster with `kvorumctl make-mirror` instead"
            )));
        }
        let caveats = [
            (bump == Bump::Lower || self.renumbers(seen, revision)).then_some(Caveat::Lowered),
            (bump.uses_clock() && seen.is_ahead_of(now)).then_some(Caveat::Clock),
            (target >= SAFE_LIMIT).then_some(Caveat::High),
            (bump == Bump::Clock && seen.may_lack_high && target < SAFE_LIMIT).then_some(Caveat::OldStore),
        ];
        label.caveats.extend(caveats.into_iter().flatten().map(Caveat::code));
        label.caveats.extend((seen.is_lowered && target < SAFE_LIMIT).then(|| Label::LOWERED.to_owned()));
        Ok(label)
    }

    async fn promote(
        &self,
        loaded: Loaded,
        name: &str,
        seen: &Seen,
        label: Label,
        settings: &Settings,
    ) -> Result<RestoreResult> {
        let Loaded { import, base, replay, revision } = loaded;
        let accepted = &self.options.accepted;
        let warnings = tenants::apply(self.client, &import, &settings.tenants, accepted).await?;
        let (auth, access) = settings.access.choose(&base.auth, accepted);
        let promotion = Promotion {
            revision,
            leases: base.leases.into_iter().chain(replay.leases()).collect(),
            auth,
            // Renumbered keys can be ahead of the target.
            bump_to: self.options.bump.target(seen, Timestamp::now())?.map(|target| target.max(revision + 1)),
        };
        Ok(RestoreResult {
            source: name.to_owned(),
            restored_revision: replay.revision,
            revision: import.promote(promotion).await?,
            time: replay.time,
            access,
            ..result_of(label, warnings)
        })
    }

    /// Returns `None` if the cluster has no quota, or does not report it.
    async fn quota(&self) -> Option<u64> {
        u64::try_from(self.client.status().await.ok()?.db_size_quota).ok().filter(|quota| *quota > 0)
    }

    /// Saves a load that cannot succeed. If the quota cannot be read, the members still enforce it.
    async fn check_quota(&self, survey: &Survey) -> Result<()> {
        let needed = survey.store_bytes();
        let Some(quota) = self.quota().await.filter(|quota| *quota < needed) else { return Ok(()) };
        let cause = format!(
            "the data does not fit: it needs {needed} bytes, but the space quota is {quota}; raise \
             --quota-backend-bytes"
        );
        let mut error = if self.options.bump.keeps_history() {
            replay::history_does_not_fit(cause)
        } else {
            Reason::ImportRefused.error(cause)
        };
        error.quota_bytes = Some(quota);
        Err(error)
    }
}

/// Returns the fields of a result that the cluster keeps, and that a rerun therefore repeats. A result holds few
/// warnings, so those about tenants follow the two most important caveats.
fn result_of(label: Label, tenant_warnings: impl IntoIterator<Item = String>) -> RestoreResult {
    let history = label.history.map(|(id, _)| id).unwrap_or_default();
    let mut caveats = caveat::describe(&label.caveats).into_iter();
    RestoreResult { history, ..RestoreResult::default() }
        .with_warnings(caveats.by_ref().take(2))
        .with_warnings(tenant_warnings)
        .with_warnings(caveats)
}

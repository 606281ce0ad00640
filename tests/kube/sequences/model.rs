//! What the user has asked for, and which writes the volumes and the store have. No I/O.
//!
//! [`Model::step`] returns what must hold after an action, or `None` if the user would not take the action now. It
//! restates the manual's promises, and shares no code with the operator.

use std::collections::{BTreeMap, BTreeSet};

use super::action::{
    Action, Answer, Intent, Manifest, Operator, Refusal, Section, Setup, Source, Target, Tool, Write,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tls {
    Off,
    /// The default of a cluster that was created with `auth` by the last release.
    Peers,
    /// The default of any other cluster.
    Mutual,
    /// The manifest has asked for it.
    Stated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Protections {
    pub(super) tls: Tls,
    pub(super) auth: bool,
    pub(super) network_policy: bool,
}

impl Protections {
    const NONE: Self = Self { tls: Tls::Off, auth: false, network_policy: false };

    fn of_new_cluster(manifest: &Manifest, operator: Operator) -> Self {
        let tls = if manifest.auth == Section::Set && operator != Operator::Current {
            Tls::Peers
        } else {
            Tls::Mutual
        };
        Self { tls, ..Self::NONE }.apply(manifest)
    }

    /// An omitted section changes nothing.
    fn apply(self, manifest: &Manifest) -> Self {
        fn choose<T>(section: Section, omitted: T, set: T, disabled: T) -> T {
            match section {
                Section::Omitted => omitted,
                Section::Set => set,
                Section::Disabled => disabled,
            }
        }
        Self {
            tls: choose(manifest.tls, self.tls, Tls::Stated, Tls::Off),
            auth: choose(manifest.auth, self.auth, true, false),
            network_policy: choose(manifest.network_policy, self.network_policy, true, false),
        }
    }

    /// Returns `manifest` with `section` in place of each protection that it omits although an earlier one has set it.
    fn fill_omissions(self, manifest: &Manifest, section: Section) -> Manifest {
        let fill = |stated, is_on| if stated == Section::Omitted && is_on { section } else { stated };
        Manifest {
            tls: fill(manifest.tls, self.tls == Tls::Stated),
            auth: fill(manifest.auth, self.auth),
            network_policy: fill(manifest.network_policy, self.network_policy),
            ..*manifest
        }
    }

    pub(super) fn has_peer_tls(self) -> bool {
        self.tls != Tls::Off
    }

    pub(super) fn has_client_tls(self) -> bool {
        matches!(self.tls, Tls::Mutual | Tls::Stated)
    }

    pub(super) fn is_open(self) -> bool {
        !self.auth && !self.has_client_tls()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Volumes {
    pub(super) data: BTreeSet<Write>,
    pub(super) protections: Protections,
    /// The fixed point that the volumes were created from.
    origin: Option<Write>,
}

#[derive(Clone, Debug, Default)]
struct Store {
    /// The data at the revision of each write. The last entry is the latest state.
    points: BTreeMap<Write, BTreeSet<Write>>,
    /// A backup may have authentication enabled.
    has_auth: bool,
}

/// What has happened since the last export.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SinceExport {
    has_applied: bool,
    pub(super) has_restored_in_place: bool,
}

/// A refusal that an action may meet, and the user's answer to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedRefusal {
    pub(super) refusal: Refusal,
    pub(super) answer: Answer,
    pub(super) is_required: bool,
}

/// The state in which an action ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Goal {
    #[default]
    Deleted,
    Hibernated,
    Ready,
    /// The members still serve, whatever the status says.
    Serving,
    /// Nothing is promised.
    Unknown,
}

/// What must hold during and after one action.
#[derive(Clone, Debug, Default)]
pub(super) struct Expectation {
    /// Any other refusal is a fault.
    pub(super) refusals: Vec<ExpectedRefusal>,
    /// The manifest into which the user has copied the answers, if that differs from the action's.
    pub(super) corrected: Option<Manifest>,
    /// A client without credentials may read before the first answer.
    pub(super) may_open: bool,
    /// The same, from the first answer until the action ends.
    pub(super) may_open_once_answered: bool,
    pub(super) goal: Goal,
    pub(super) volumes: Option<Volumes>,
    /// The application's credentials need not work any longer.
    pub(super) replaces_credentials: bool,
    pub(super) keeps_pods: bool,
    /// The application makes this write after the checks.
    pub(super) write: Option<Write>,
}

impl Expectation {
    fn require(&mut self, refusal: Refusal, answer: Answer) {
        self.refusals.push(ExpectedRefusal { refusal, answer, is_required: true });
    }

    fn permit(&mut self, refusal: Refusal, answer: Answer) {
        self.refusals.push(ExpectedRefusal { refusal, answer, is_required: false });
    }
}

#[derive(Clone, Debug)]
pub(super) struct Model {
    pub(super) setup: Setup,
    pub(super) operator: Operator,
    /// The manifest that the user has applied last.
    pub(super) manifest: Manifest,
    /// The source that the live resource was created with. `None` if there is no resource.
    created_with: Option<Source>,
    /// The manifests in the history of the Helm release.
    pub(super) revisions: Vec<Manifest>,
    volumes: Option<Volumes>,
    store: Store,
    /// `None` if the live resource has not been exported under the current operator.
    pub(super) since_export: Option<SinceExport>,
    writes: usize,
}

impl Model {
    pub(super) fn new(setup: Setup, operator: Operator) -> Self {
        Self {
            setup,
            operator,
            manifest: Manifest::MINIMAL,
            created_with: None,
            revisions: Vec::new(),
            volumes: None,
            store: Store::default(),
            since_export: None,
            writes: 0,
        }
    }

    pub(super) fn has_resource(&self) -> bool {
        self.created_with.is_some()
    }

    pub(super) fn has_volumes(&self) -> bool {
        self.volumes.is_some()
    }

    /// Returns the writes that can be restored.
    pub(super) fn points(&self) -> Vec<Write> {
        self.store.points.keys().copied().collect()
    }

    /// Returns the model after `action`, with what must hold.
    pub(super) fn step(&self, action: &Action) -> Option<(Self, Expectation)> {
        let mut next = self.clone();
        let mut expected = Expectation { may_open: self.is_open(), ..Expectation::default() };
        match *action {
            Action::Apply { manifest, force, intent } => {
                only_if(!force || self.setup.tool == Tool::Kubectl)?;
                next.apply(manifest, intent, &mut expected)?;
            }
            Action::Rollback { manifest, intent } => {
                only_if(
                    self.revisions.contains(&manifest) && manifest != self.manifest && !manifest.hibernate,
                )?;
                next.apply(manifest, intent, &mut expected)?;
            }
            Action::Hibernate => {
                only_if(self.is_running())?;
                next.manifest.hibernate = true;
            }
            Action::DeleteResource { foreground } => {
                only_if(self.has_resource() && (!foreground || self.setup.tool == Tool::Kubectl))?;
                next.delete_resource();
            }
            Action::DeleteNamespace => {
                only_if(self.has_volumes() && self.operator == Operator::Current)?;
                next.delete_resource();
                next.volumes = None;
            }
            Action::RestoreInPlace(point) => {
                only_if(self.is_running() && self.operator != Operator::RolledBack)?;
                next.volumes.as_mut()?.data = self.restore(point, &self.manifest)?;
                next.since_export.iter_mut().for_each(|since| since.has_restored_in_place = true);
            }
            Action::Export => {
                only_if(
                    self.is_running() && self.operator == Operator::Current && self.since_export.is_none(),
                )?;
                next.since_export = Some(SinceExport::default());
            }
            Action::RestoreExport(target) => next.restore_export(target, &mut expected)?,
            Action::ChangeOperator(operator) => {
                (next.operator, next.since_export) = (operator, None);
                expected.keeps_pods = self.operator == Operator::Old;
            }
        }
        expected.may_open_once_answered |= expected.may_open || next.is_open();
        expected.goal = next.goal(action);
        expected.volumes = next.volumes.clone();
        if expected.goal == Goal::Ready {
            expected.write = Some(next.write()?);
        }
        Some((next, expected))
    }

    fn is_open(&self) -> bool {
        self.volumes.as_ref().is_some_and(|volumes| volumes.protections.is_open())
    }

    fn is_running(&self) -> bool {
        self.has_resource() && !self.manifest.hibernate
    }

    fn goal(&self, action: &Action) -> Goal {
        match (self.operator, action) {
            _ if !self.has_resource() => Goal::Deleted,
            (Operator::RolledBack, Action::ChangeOperator(_)) if self.is_running() => Goal::Serving,
            (Operator::RolledBack, _) => Goal::Unknown,
            _ if self.manifest.hibernate => Goal::Hibernated,
            _ => Goal::Ready,
        }
    }

    fn write(&mut self) -> Option<Write> {
        let volumes = self.volumes.as_mut()?;
        self.writes += 1;
        volumes.data.insert(self.writes);
        if self.setup.has_backups {
            self.store.points.insert(self.writes, volumes.data.clone());
            self.store.has_auth |= volumes.protections.auth;
        }
        Some(self.writes)
    }

    fn delete_resource(&mut self) {
        self.created_with = None;
        self.revisions.clear();
        self.since_export = None;
    }

    /// An export of another manifest is an edit too, so it is restored only where the live resource prevails.
    fn restore_export(&mut self, target: Target, expected: &mut Expectation) -> Option<()> {
        let since = self.since_export.filter(|_| self.is_running())?;
        only_if(target == Target::Live || !since.has_applied)?;
        match target {
            Target::Live => {}
            Target::Retained => only_if(!since.has_restored_in_place)?,
            Target::Empty | Target::Elsewhere => {
                only_if(!matches!(self.manifest.source, Source::Point(_)))?;
                let latest = *self.store.points.keys().next_back()?;
                self.restore(latest, &self.manifest)?;
                if target == Target::Elsewhere || self.manifest.source == Source::Omitted {
                    expected.require(Refusal::DataLost, Answer::RestoreInPlace);
                }
            }
        }
        if matches!(target, Target::Retained | Target::Empty) {
            self.since_export = None;
        }
        Some(())
    }

    /// Returns the data at `point`. A backup brings its users back, so only `spec.auth` lets the application in again.
    fn restore(&self, point: Write, manifest: &Manifest) -> Option<BTreeSet<Write>> {
        only_if(manifest.auth == Section::Set || !self.store.has_auth)?;
        self.store.points.get(&point).cloned()
    }

    fn apply(&mut self, manifest: Manifest, intent: Intent, expected: &mut Expectation) -> Option<()> {
        only_if(self.setup.has_backups || manifest.source == Source::Omitted)?;
        let corrected = match self.operator {
            Operator::RolledBack => {
                only_if(self.has_volumes() && manifest == Manifest { hibernate: false, ..self.manifest })?;
                manifest
            }
            _ if self.has_resource() => self.update(manifest, intent, expected)?,
            _ if self.has_volumes() => self.adopt(manifest, intent, expected)?,
            _ => self.create(manifest, intent, expected)?,
        };
        expected.corrected = Some(corrected).filter(|corrected| *corrected != manifest);
        self.manifest = corrected;
        self.created_with.get_or_insert(corrected.source);
        self.since_export.iter_mut().for_each(|since| since.has_applied = true);
        if self.setup.tool != Tool::Kubectl {
            self.revisions.push(corrected);
        }
        Some(())
    }

    fn create(&mut self, manifest: Manifest, intent: Intent, expected: &mut Expectation) -> Option<Manifest> {
        let latest = self.store.points.keys().next_back().copied();
        let (point, origin) = match (manifest.source, latest, intent) {
            (Source::Point(point), ..) => {
                expected.permit(Refusal::NewerBackup, Answer::Confirm);
                (Some(point), Some(point))
            }
            (Source::IfAvailable, ..) | (Source::Omitted, None, _) => (latest, None),
            (Source::Omitted, Some(_), Intent::Keep) => {
                expected.require(Refusal::HistoryFound, Answer::Restore);
                (latest, None)
            }
            (Source::Omitted, Some(_), Intent::GiveUp) => {
                expected.require(Refusal::HistoryFound, Answer::StartEmpty);
                (None, None)
            }
        };
        let data = point.map_or(Some(BTreeSet::new()), |point| self.restore(point, &manifest))?;
        let protections = Protections::of_new_cluster(&manifest, self.operator);
        self.volumes = Some(Volumes { data, protections, origin });
        expected.may_open |= protections.is_open();
        expected.replaces_credentials = true;
        Some(manifest)
    }

    fn update(&mut self, manifest: Manifest, intent: Intent, expected: &mut Expectation) -> Option<Manifest> {
        match (self.manifest.source, manifest.source) {
            (Source::Point(old), Source::Point(new)) if old != new => {
                only_if(manifest == Manifest { source: manifest.source, ..self.manifest })?;
                expected.require(Refusal::PointEdited, Answer::RestoreInPlace);
                self.volumes.as_mut()?.data = self.restore(new, &manifest)?;
                return Some(Manifest { source: Source::Omitted, ..manifest });
            }
            // Only a revert may bring a point back.
            (_, Source::Point(_)) => only_if(self.created_with == Some(manifest.source))?,
            _ => {}
        }
        if manifest.sections().iter().any(|(_, section)| *section == Section::Set) {
            expected.permit(Refusal::StillDisabled, Answer::Enable);
        }
        self.protect(manifest, intent, Refusal::OmissionRejected, expected)
    }

    fn adopt(&mut self, manifest: Manifest, intent: Intent, expected: &mut Expectation) -> Option<Manifest> {
        let volumes = self.volumes.as_ref()?;
        let point = match manifest.source {
            Source::Point(point) if volumes.origin != Some(point) => point,
            _ => return self.protect(manifest, intent, Refusal::OmissionHeld, expected),
        };
        only_if(volumes.origin.is_some())?;
        only_if(manifest == Manifest { source: manifest.source, hibernate: false, ..self.manifest })?;
        match intent {
            Intent::Keep => {
                expected.require(Refusal::OtherPoint, Answer::KeepVolumes);
                Some(Manifest { source: Source::Omitted, ..manifest })
            }
            Intent::GiveUp => {
                expected.require(Refusal::OtherPoint, Answer::DiscardVolumes);
                expected.permit(Refusal::NewerBackup, Answer::Confirm);
                // The old volumes are quarantined, so the protections and the credentials stay.
                let data = self.restore(point, &manifest)?;
                self.volumes = Some(Volumes { data, origin: Some(point), ..volumes.clone() });
                Some(manifest)
            }
        }
    }

    /// Changes the protections of existing volumes. An omission meets `refusal`.
    fn protect(
        &mut self,
        manifest: Manifest,
        intent: Intent,
        refusal: Refusal,
        expected: &mut Expectation,
    ) -> Option<Manifest> {
        let volumes = self.volumes.as_mut()?;
        let before = volumes.protections;
        let (section, answer) = match intent {
            Intent::Keep => (Section::Set, Answer::Revert),
            Intent::GiveUp => (Section::Disabled, Answer::Disable),
        };
        let corrected = before.fill_omissions(&manifest, section);
        if corrected != manifest {
            expected.require(refusal, answer);
            if intent == Intent::GiveUp && refusal == Refusal::OmissionRejected {
                // The manifest can replace the patched `spec.disable` before the operator has seen it.
                expected.permit(Refusal::OmissionHeld, answer);
            }
            // The printed command takes effect before the rest of a rejected manifest.
            expected.may_open_once_answered = before.apply(&corrected.changes_from(&manifest)).is_open();
        }
        expected.may_open |= before.apply(&manifest).is_open();
        volumes.protections = before.apply(&corrected);
        Some(corrected)
    }
}

fn only_if(condition: bool) -> Option<()> {
    condition.then_some(())
}

//! Replaces a standby's data with files that were built outside the log.
//!
//! 1. A Prepare entry starts a *build*, and ends any earlier one.
//! 2. One member builds the files and sends them to the others. Each pins them until the log ends the build.
//! 3. An Adopt entry names their digest and the members that have synced them.
//!
//! The entry is refused unless the build is still the current one and its holders are a quorum of the current voters.
//! Files that are adopted are therefore as durable as a log entry. Until then the old data stays, and can be promoted.

use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{LogIndex, MemberId, Revision};
use kvorum_proto::kvorumpb as pb;

use super::{leases, switch};
use crate::import::{Adopted, Build, Import, Phase, Refusal};
use crate::lease::LeaseTable;
use crate::mvcc::{BlockList, IMPORTED_REVISION_MAX, Rebuilt};
use crate::replicated::State;

impl Build {
    /// Returns whether most of the current voters have the files.
    pub fn is_on_quorum(state: &State, has_files: impl Fn(MemberId) -> bool) -> bool {
        let members = state.members();
        let voters = || members.iter().filter(|member| !member.is_learner);
        voters().filter(|voter| has_files(voter.id)).count() > voters().count() / 2
    }
}

impl Import {
    /// Returns the build if it has this ID.
    pub fn require_build(&self, id: u64) -> Result<Build, Refusal> {
        match self.build {
            _ if self.phase == Phase::Promoted => Err(Refusal::promoted()),
            Some(build) if build.id == id => Ok(build),
            _ => Err(Refusal::new(
                ReasonCode::StandbyFenced,
                format!("build {id} has ended; call Prepare to start another"),
            )),
        }
    }

    pub fn has_adopted(&self, id: u64) -> bool {
        self.adopted.is_some_and(|adopted| adopted.build == id)
    }
}

pub(super) fn prepare(
    import: Import,
    index: LogIndex,
    request: &pb::PrepareRequest,
) -> Result<Import, Refusal> {
    let build = match request.build {
        _ if import.phase == Phase::Promoted => return Err(Refusal::promoted()),
        id if request.cancel => import.build.filter(|build| build.id != id),
        0 => Some(Build { id: index.0, beat: 0, compacted: check_compacted(request.compact_revision)? }),
        id => Some(import.require_build(id).map(|build| Build { beat: build.beat + 1, ..build })?),
    };
    Ok(Import { build, ..import })
}

/// Returns the build that an Adopt entry would install now.
pub(crate) fn check(state: &State, import: &Import, adoption: &pb::Adoption) -> Result<Build, Refusal> {
    let build = import.require_build(adoption.request.unwrap_or_default().build)?;
    if adoption.digest.is_empty() {
        return Err(Refusal::invalid("the adoption has no digest".to_owned()));
    }
    if !Build::is_on_quorum(state, |member| adoption.holders.contains(&member.0)) {
        return Err(Refusal::new(
            ReasonCode::StandbyOutOfOrder,
            "the members that have the files are no longer a quorum; start another build",
        ));
    }
    Ok(build)
}

pub(super) fn adopt(
    state: &State,
    index: LogIndex,
    adoption: &pb::Adoption,
    files: &BlockList,
) -> Result<Import, Refusal> {
    let (request, old) = (adoption.request.unwrap_or_default(), state.import().unwrap_or_default());
    if old.has_adopted(request.build) {
        return Ok(old);
    }
    let (build, revision) = (check(state, &old, adoption)?, Revision(request.revision));
    let mut space = Rebuilt::new(revision, build.compacted, Vec::new()).map_err(Refusal::invalid)?;
    space.add_blocks(files).map_err(Refusal::invalid)?;
    // A session names one history, so only one without records can continue.
    let is_empty = old.phase == Phase::Loading && old.loaded_records == 0;
    let import = Import {
        phase: Phase::Following,
        session: if is_empty { old.session } else { index.0 },
        switch: switch::carry_over(old.clone(), &old.source)?,
        source: old.source,
        revision,
        loaded_records: request.records,
        allow_reads: request.allow_reads,
        seal: old.seal,
        adopted: Some(Adopted { build: build.id, index: index.0 }),
        ..Import::default()
    };
    state.enter_session(&import);
    *state.leases_mut() = LeaseTable::default();
    state.store().install(space);
    if import.switch.is_some() {
        leases::attach_all_keys(state, index);
    }
    Ok(import)
}

pub(super) fn check_compacted(compact_revision: i64) -> Result<Revision, Refusal> {
    match compact_revision {
        -1 | 0 => Ok(Revision(-1)),
        1..=IMPORTED_REVISION_MAX => Ok(Revision(compact_revision)),
        _ => Err(Refusal::invalid(format!(
            "compact_revision {compact_revision} is not between -1 and {IMPORTED_REVISION_MAX}"
        ))),
    }
}

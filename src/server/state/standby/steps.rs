//! Applies the steps of an import.

use kvorum_core::reason::ReasonCode;
use kvorum_core::types::{LeaseId, LogIndex, Revision};
use kvorum_proto::mvccpb::event::EventType;
use kvorum_proto::{kvorumpb as pb, mvccpb};

use super::adoption::{self, check_compacted};
use super::{leases, promotion, seal, switch};
use crate::import::{Import, Phase, Refusal, Request, Upload, feature_level};
use crate::lease::LeaseTable;
use crate::mvcc::{BlockList, Event, EventKind, KeyValue, Store, StoredRecord};
use crate::replicated::State;

const SOURCE_BYTES_MAX: usize = 1024;

/// Returns the import's next state, which the caller must publish, and the replayed events. `files` are those of
/// `Applier::needed_build`.
pub(crate) fn apply(
    state: &State,
    index: LogIndex,
    request: Request,
    files: &BlockList,
) -> Result<(Import, Vec<Event>), Refusal> {
    let (store, mut events) = (state.store(), Vec::new());
    let current = |session| Import::for_session(state.import(), session);
    let mut import = match request {
        Request::Begin(request) => begin(state, index, request)?,
        Request::Load(request) => load(store, current(request.session)?, &request)?,
        Request::Follow(request) => follow(state, current(request.session)?, index, &request)?,
        Request::Replay(request) => {
            let import = current(request.session)?;
            import.require_phase(Phase::Following)?;
            import.switch.as_ref().map_or(Ok(()), |switch| switch.check_follower(request.follower))?;
            let move_keys = |changes| {
                if import.switch.is_some() {
                    leases::move_keys(state, index, changes);
                }
            };
            let new = events_after(import.revision, request.events)?;
            events = store.replay(new, &move_keys).map_err(Refusal::invalid)?;
            Import { revision: store.revision(), ..import }
        }
        Request::Compact(request) => compact(store, current(request.session)?, Revision(request.revision))?,
        Request::Promote(request) => promotion::promote(state, current(request.session)?, index, request)?,
        Request::Switch(request) => switch::apply(state, current(request.session)?, index, request)?,
        Request::Seal(request) => seal::apply(current(request.session)?, &request)?,
        Request::Prepare(request) => adoption::prepare(current(request.session)?, index, &request)?,
        Request::Adopt(request) => adoption::adopt(state, index, &request, files)?,
        Request::Stage(request) => return stage(state, current(request.session)?, index, &request),
    };
    import.build.take_if(|_| import.phase == Phase::Promoted);
    seal::expire(&mut import, &state.auth());
    Ok((import, events))
}

fn begin(state: &State, index: LogIndex, request: pb::BeginRequest) -> Result<Import, Refusal> {
    match state.import() {
        Some(import) if import.phase == Phase::Promoted => return Err(Refusal::promoted()),
        None if !state.is_empty() => {
            let message = "cluster already holds keys, history or leases; import into a new cluster";
            return Err(Refusal::new(ReasonCode::StandbyNotEmpty, message));
        }
        _ => {}
    }
    let pb::BeginRequest { source, compact_revision } = request;
    if source.len() > SOURCE_BYTES_MAX {
        return Err(Refusal::invalid(format!(
            "source has {} bytes; the limit is {SOURCE_BYTES_MAX}",
            source.len()
        )));
    }
    let compacted = check_compacted(compact_revision)?;
    let switch = state.import().map(|import| switch::carry_over(import, &source)).transpose()?.flatten();
    let revision = compacted.max(Revision(1));
    let seal = state.import().as_ref().and_then(seal::carry_over);
    let import = Import { session: index.0, source, revision, switch, seal, ..Import::default() };
    state.enter_session(&import);
    *state.leases_mut() = LeaseTable::default();
    state.store().begin_load(compacted);
    Ok(import)
}

fn load(store: &Store, import: Import, request: &pb::LoadRequest) -> Result<Import, Refusal> {
    let Some(repeated) = import.loaded_records.checked_sub(request.offset) else {
        import.require_phase(Phase::Loading)?;
        return Err(Refusal::out_of_order("offset", request.offset, import.loaded_records));
    };
    let records: Vec<_> = request.records.iter().skip(repeated as usize).map(stored_record).collect();
    if records.is_empty() && import.phase == Phase::Following {
        return Ok(import);
    }
    import.require_phase(Phase::Loading)?;
    store.load(&records).map_err(Refusal::invalid)?;
    Ok(Import {
        loaded_records: import.loaded_records + records.len() as u64,
        revision: store.revision(),
        ..import
    })
}

pub(super) fn stored_record(record: &pb::Record) -> StoredRecord<'_> {
    StoredRecord {
        main: Revision(record.revision),
        sub: record.sub_revision,
        is_tombstone: record.tombstone,
        body: &record.key_value,
    }
}

fn follow(
    state: &State,
    import: Import,
    index: LogIndex,
    request: &pb::FollowRequest,
) -> Result<Import, Refusal> {
    if request.records != import.loaded_records {
        return Err(Refusal::out_of_order("records", request.records, import.loaded_records));
    }
    if import.phase == Phase::Following
        && request.revision <= import.revision.0
        && request.allow_reads == import.allow_reads
    {
        return Ok(import);
    }
    import.require_phase(Phase::Loading)?;
    if request.revision != import.revision.0 {
        return Err(Refusal::out_of_order("revision", request.revision, import.revision));
    }
    state.store().finish_load();
    if import.switch.is_some() {
        leases::attach_all_keys(state, index);
    }
    Ok(Import { phase: Phase::Following, allow_reads: request.allow_reads, ..import })
}

/// Drops the events that are already applied, and checks that the others leave no gap.
fn events_after(applied: Revision, events: Vec<mvccpb::Event>) -> Result<Vec<Event>, Refusal> {
    let (mut last, mut new) = (applied.0, Vec::with_capacity(events.len()));
    for event in events {
        let event = parse_event(event).map_err(Refusal::invalid)?;
        let revision = event.kv.mod_revision.0;
        if new.is_empty() && revision <= applied.0 {
            continue;
        }
        if !(last..=last + 1).contains(&revision) {
            return Err(Refusal::out_of_order("the next revision", revision, last + 1));
        }
        last = revision;
        new.push(event);
    }
    Ok(new)
}

fn parse_event(event: mvccpb::Event) -> Result<Event, String> {
    let kv = event.kv.filter(|kv| kv.mod_revision > 0).ok_or("an event has no kv.mod_revision")?;
    let tombstone = KeyValue { key: kv.key, mod_revision: Revision(kv.mod_revision), ..KeyValue::default() };
    match EventType::try_from(event.r#type) {
        Ok(EventType::Put) => {
            let (create_revision, lease) = (Revision(kv.create_revision), LeaseId(kv.lease));
            let kv = KeyValue { value: kv.value, version: kv.version, create_revision, lease, ..tombstone };
            Ok(Event { kind: EventKind::Put, kv })
        }
        Ok(EventType::Delete) => Ok(Event { kind: EventKind::Delete, kv: tombstone }),
        Err(_) => {
            Err(format!("an event of revision {} has the unknown type {}", kv.mod_revision, event.r#type))
        }
    }
}

fn compact(store: &Store, import: Import, revision: Revision) -> Result<Import, Refusal> {
    import.require_phase(Phase::Following)?;
    if revision > import.revision {
        return Err(Refusal::out_of_order("revision", revision, format!("at most {}", import.revision)));
    }
    // It fails only if the revision is already compacted.
    if revision > Revision(0) && store.write().compact(revision).is_ok() {
        store.compaction_decided();
    }
    Ok(import)
}

fn stage(
    state: &State,
    mut import: Import,
    index: LogIndex,
    part: &pb::StageRequest,
) -> Result<(Import, Vec<Event>), Refusal> {
    if part.id != 0 && part.id == import.applied_upload {
        return Ok((import, Vec::new()));
    }
    if import.phase == Phase::Promoted {
        return Err(Refusal::promoted());
    }
    let upload = Upload::extend(import.upload.take(), part)?;
    let Some(request) = upload.decode_if_complete()? else {
        return Ok((Import { upload: Some(upload), ..import }, Vec::new()));
    };
    // Admission saw only the Stage requests. An older member cannot decode this step, and refuses it too.
    if feature_level(&request) > state.feature_level() {
        return Err(Refusal::invalid(format!(
            "the staged step needs feature level {}",
            feature_level(&request)
        )));
    }
    let (import, events) = apply(state, index, request, &BlockList::default())?;
    Ok((Import { upload: None, applied_upload: part.id, ..import }, events))
}

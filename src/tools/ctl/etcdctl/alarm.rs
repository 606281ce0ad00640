//! `alarm`: what members have raised, and clearing it.

use kvorum_client::{Client, Consistency};
use kvorum_core::transfer::switch::is_fence;
use kvorum_proto::etcdserverpb as pb;

use crate::base::fail::Failure;
use crate::base::session::Session;
use crate::base::stdout::print;

pub(super) async fn list(mut session: Session) -> Result<(), Failure> {
    no_arguments(&session, "list")?;
    let (client, printer) = session.connect().await?;
    print(printer.alarms(&client.alarms().await?)?)
}

/// Clears all of them, one after the other; an answer to that has no header, as with etcdctl.
pub(super) async fn disarm(mut session: Session) -> Result<(), Failure> {
    no_arguments(&session, "disarm")?;
    let (client, printer) = session.connect().await?;
    let mut cleared = pb::AlarmResponse::default();
    let alarms = client.alarms().await?.alarms;
    refuse_fences(&client, &alarms, session.flags.list("force-fence")).await?;
    for alarm in alarms {
        cleared.alarms.extend(client.disarm(&alarm).await?.alarms);
    }
    print(printer.alarms(&cleared)?)
}

/// A fence also keeps the other alarms, because etcd 3.5 stops enforcing it when NOSPACE is disarmed.
async fn refuse_fences(
    client: &Client,
    alarms: &[pb::AlarmMember],
    forced: &[String],
) -> Result<(), Failure> {
    let corrupt = alarms.iter().filter(|alarm| alarm.alarm() == pb::AlarmType::Corrupt);
    let mut fences = Vec::from_iter(corrupt.map(|alarm| alarm.member_id).filter(|id| is_fence(*id)));
    if !fences.is_empty() {
        // The ID of a real member can start like a fence.
        let members = client.members(Consistency::Serializable).await?.members;
        fences.retain(|id| members.iter().all(|member| member.id != *id));
    }
    let fences = Vec::from_iter(fences.iter().map(|id| format!("{id:x}")));
    if fences.iter().all(|id| forced.contains(id)) {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "no alarm was disarmed: the CORRUPT alarm is the fence of a switch to another cluster, and without it both \
         clusters could accept writes; see docs/fix/switch.md; if the other cluster is gone, or this \
         one was restored from a snapshot, add --force-fence={}",
        fences.join(",")
    )).answered_by(format!("--force-fence={}", fences.join(","))))
}

fn no_arguments(session: &Session, command: &str) -> Result<(), Failure> {
    match session.args() {
        [] => Ok(()),
        _ => Err(Failure::bad_args(format!("alarm {command} command accepts no arguments"))),
    }
}

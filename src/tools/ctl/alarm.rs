//! `alarm`: what members have raised, and clearing it.

use kvorum_proto::etcdserverpb as pb;

use super::fail::Failure;
use super::{Session, print};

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
    for alarm in client.alarms().await?.alarms {
        cleared.alarms.extend(client.disarm(&alarm).await?.alarms);
    }
    print(printer.alarms(&cleared)?)
}

fn no_arguments(session: &Session, command: &str) -> Result<(), Failure> {
    match session.args() {
        [] => Ok(()),
        _ => Err(Failure::bad_args(format!("alarm {command} command accepts no arguments"))),
    }
}

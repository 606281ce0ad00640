//! `downgrade`: prepares an etcd cluster to run the previous minor version.

use kvorum_proto::etcdserverpb as pb;
use pb::downgrade_request::DowngradeAction;

use crate::base::fail::Failure;
use crate::base::session::{Session, utf8_arg};
use crate::base::stdout::print;

pub(super) async fn validate(session: Session) -> Result<(), Failure> {
    send(DowngradeAction::Validate, target_version(&session)?, session).await
}

pub(super) async fn enable(session: Session) -> Result<(), Failure> {
    send(DowngradeAction::Enable, target_version(&session)?, session).await
}

pub(super) async fn cancel(session: Session) -> Result<(), Failure> {
    send(DowngradeAction::Cancel, String::new(), session).await
}

fn target_version(session: &Session) -> Result<String, Failure> {
    match session.args() {
        [] => Err(Failure::bad_args("TARGET_VERSION not provided")),
        [version] if version.is_empty() => Err(Failure::bad_args("target version not provided")),
        [version] => utf8_arg(version),
        _ => Err(Failure::bad_args("too many arguments")),
    }
}

async fn send(action: DowngradeAction, version: String, mut session: Session) -> Result<(), Failure> {
    let (client, printer) = session.connect().await?;
    let response = client.call(&pb::DowngradeRequest { action: action.into(), version }).await?;
    let line = format!("Downgrade {} success, cluster version {}\n", session.command, response.version);
    print(printer.message(&response, line)?)
}

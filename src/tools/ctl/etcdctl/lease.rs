//! `lease`: grants, renews, inspects and revokes leases.

use kvorum_core::types::LeaseId;
use kvorum_proto::etcdserverpb as pb;

use crate::base::fail::{Exit, Failure, describe};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;
use crate::base::text;

const NOT_FOUND: &str = "etcdserver: requested lease not found";

pub(super) async fn grant(mut session: Session) -> Result<(), Failure> {
    let [ttl] = session.text_args("lease grant command needs TTL argument")?;
    let ttl = text::parse_int(&ttl, 10).map_err(|error| Failure::bad_args(format!("bad TTL ({error})")))?;
    let (client, printer) = session.connect().await?;
    let response = client.call(&pb::LeaseGrantRequest { ttl, id: 0 }).await;
    print(printer.lease_grant(&response.map_err(|error| failed_to("grant", &error))?)?)
}

pub(super) async fn revoke(mut session: Session) -> Result<(), Failure> {
    let id = lease_id(&session, "lease revoke command needs 1 argument")?;
    let (client, printer) = session.connect().await?;
    let response = client.call(&pb::LeaseRevokeRequest { id }).await;
    print(printer.lease_revoke(id, &response.map_err(|error| failed_to("revoke", &error))?)?)
}

pub(super) async fn time_to_live(mut session: Session) -> Result<(), Failure> {
    let id = lease_id(&session, "lease timetolive command needs lease ID as argument")?;
    let keys = session.flags.bool("keys");
    let (client, printer) = session.connect().await?;
    let response =
        client.call(&pb::LeaseTimeToLiveRequest { id, keys }).await.map_err(Failure::bad_connection)?;
    print(printer.lease_time_to_live(&response, keys)?)
}

pub(super) async fn list(mut session: Session) -> Result<(), Failure> {
    let (client, printer) = session.connect().await?;
    let response = client.call(&pb::LeaseLeasesRequest {}).await.map_err(Failure::bad_connection)?;
    print(printer.lease_list(&response)?)
}

pub(super) async fn keep_alive(mut session: Session) -> Result<(), Failure> {
    let id = lease_id(&session, "lease keep-alive command needs lease ID as argument")?;
    let (client, printer) = session.connect().await?;
    if session.flags.bool("once") {
        let response = client.keep_alive_once(LeaseId(id)).await.map_err(Failure::bad_connection)?;
        if response.ttl <= 0 {
            return Err(Failure::new(Exit::BadConnection, NOT_FOUND));
        }
        return print(printer.lease_keep_alive(&response)?);
    }
    let mut renewals = client.keep_alive(LeaseId(id));
    while let Some(renewal) = renewals.next().await {
        match renewal {
            Ok(response) => print(printer.lease_keep_alive(&response)?)?,
            Err(error) => say(&log_line("warn", "cannot renew lease", &[("error", &error.to_string())])),
        }
    }
    if printer.format == Format::Simple {
        print(format!("lease {} expired or revoked.\n", text::lease_id(id)))?;
    }
    Ok(())
}

fn lease_id(session: &Session, usage: &str) -> Result<i64, Failure> {
    let [id] = session.text_args(usage)?;
    text::parse_int(&id, 16)
        .map_err(|error| Failure::bad_args(format!("bad lease ID arg ({error}), expecting ID in Hex")))
}

fn failed_to(action: &str, error: &kvorum_client::Error) -> Failure {
    Failure::failed(format!("failed to {action} lease ({})", describe(error)))
}

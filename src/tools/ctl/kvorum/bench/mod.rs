//! `bench`: how fast a cluster is and what it costs, seen from a client that costs little itself.
//!
//! flags -> [`load::Load`] -> [`load::run`] with CPU counted around it -> [`report::Report`] -> text or JSON.
//! Requests per second depend on the machine and on what else it does; CPU per operation is the figure to trust.
//!
//! The public items are the load generator, which `kvorum-bench` also uses.

mod commands;
pub mod cpu;
pub mod grpc;
pub mod load;
pub mod operation;
pub mod report;

use std::time::Duration;

use kvorum_client::{Client, Error};
use kvorum_core::types::MemberId;
use load::Load;
use report::Report;

pub(crate) use self::commands::command;

/// Runs a load and measures its CPU time, which excludes connection setup. The client must have authenticated.
pub async fn measure(load: &Load, client: &Client, servers: &[u32]) -> Result<Report, String> {
    let workers = load::connect(load, client).await?;
    let before = cpu::Usage::now(servers);
    let figures = load::run(load, workers).await;
    let used = cpu::Usage::now(servers).since(&before);
    Ok(Report::new(load, figures, used))
}

/// Returns a client for the leader's endpoint, if it is one of the client's.
pub async fn find_leader(client: &Client) -> Result<Option<Client>, Error> {
    for member in client.each() {
        let status = match member.status().await {
            Ok(status) => status,
            // A member that is down does not lead.
            Err(Error::Deadline { .. } | Error::Unreachable { .. }) => continue,
            Err(error) => return Err(error),
        };
        let me = status.header.map(|header| MemberId(header.member_id));
        if me == Some(MemberId(status.leader)) {
            return Ok(Some(member));
        }
    }
    Ok(None)
}

/// Time without end for loads that are bounded by their number of requests.
const FOR_EVER: Duration = Duration::from_secs(365 * 24 * 3600);

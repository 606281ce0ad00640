//! `endpoint`, `defrag` and `move-leader`: what is asked of endpoints one by one.

use std::time::Instant;

use kvorum_client::{Code, Consistency, Error};
use kvorum_core::types::{MemberId, Revision};
use kvorum_proto::etcdserverpb as pb;

use crate::base::fail::{Exit, Failure, describe};
use crate::base::globals::Globals;
use crate::base::print::EndpointHealth;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;
use crate::base::{diagnosis, text};
use crate::etcdctl::member_arg::MemberArg;

/// Any key will do: reading it takes the same way through the cluster as every linearizable read.
const PROBE_KEY: &[u8] = b"health";

pub(super) async fn health(mut session: Session) -> Result<(), Failure> {
    let (globals, printer) = session.globals()?;
    let endpoints = endpoints(&session, &globals).await?;
    let found =
        futures::future::join_all(endpoints.iter().map(|endpoint| probe(&session, &globals, endpoint))).await;
    let output = printer.endpoint_health(&found)?;
    say(&output.err);
    print(output.out)?;
    if found.iter().any(|one| !one.error.is_empty()) {
        return Err(Failure::new(Exit::Failed, "unhealthy cluster"));
    }
    Ok(())
}

pub(super) async fn status(mut session: Session) -> Result<(), Failure> {
    let (globals, printer) = session.globals()?;
    let mut found = Vec::new();
    let mut failed = false;
    for endpoint in endpoints(&session, &globals).await? {
        match globals.connect_to(&endpoint).await?.status().await {
            Ok(status) => found.push((endpoint, status)),
            Err(error) => {
                failed = true;
                let why = explain(&session, &globals, &endpoint, &error).await;
                say(&format!("Failed to get the status of endpoint {endpoint} ({why})\n"));
            }
        }
    }
    print(printer.endpoint_status(&found)?)?;
    if failed { Err(Failure::silent(Exit::Failed)) } else { Ok(()) }
}

pub(super) async fn hash_kv(mut session: Session) -> Result<(), Failure> {
    let revision = Revision(session.flags.int("rev"));
    let (globals, printer) = session.globals()?;
    let mut found = Vec::new();
    let mut last = None;
    for endpoint in endpoints(&session, &globals).await? {
        match globals.connect_to(&endpoint).await?.hash_kv(revision).await {
            Ok(hash) => found.push((endpoint, hash)),
            Err(error) => {
                note_unreached(&session, &endpoint, &error);
                say(&format!("Failed to get the hash of endpoint {endpoint} ({})\n", describe(&error)));
                last = Some(error);
            }
        }
    }
    print(printer.endpoint_hash_kv(&found)?)?;
    last.map_or(Ok(()), |error| Err(error.into()))
}

pub(super) async fn defragment(mut session: Session) -> Result<(), Failure> {
    let (globals, _) = session.globals()?;
    let mut failed = false;
    for endpoint in endpoints(&session, &globals).await? {
        let client = globals.connect_to(&endpoint).await?;
        let start = Instant::now();
        let answer = client.defragment().await;
        let took = text::duration(start.elapsed());
        match answer {
            Ok(_) => print(format!("Finished defragmenting etcd member[{endpoint}]. took {took}\n"))?,
            Err(error) => {
                failed = true;
                let why = explain(&session, &globals, &endpoint, &error).await;
                say(&format!("Failed to defragment etcd member[{endpoint}]. took {took}. ({why})\n"));
            }
        }
    }
    if failed { Err(Failure::silent(Exit::Failed)) } else { Ok(()) }
}

pub(super) async fn move_leader(mut session: Session) -> Result<(), Failure> {
    let [target] = session.args() else {
        return Err(Failure::bad_args("move-leader command needs 1 argument"));
    };
    let target = MemberArg::parse(&session, target).map_err(Failure::bad_args)?;
    let (client, printer) = session.connect().await?;
    let target = target.resolve(&client).await?;
    for member in client.each() {
        let status = member.status().await?;
        let me = status.header.map_or(0, |header| header.member_id);
        if status.leader == me {
            let answer = member.move_leader(target).await?;
            let line = format!("Leadership transferred from {} to {target}\n", MemberId(me));
            return print(printer.message(&answer, line)?);
        }
    }
    let asked: Vec<_> = client.endpoints().collect();
    Err(Failure::bad_args(format!("no leader endpoint given at [{}]", asked.join(" "))))
}

/// The endpoints of the flag, or with `--cluster` those that the cluster's members advertise.
async fn endpoints(session: &Session, globals: &Globals) -> Result<Vec<String>, Failure> {
    if !session.flags.bool("cluster") {
        return Ok(globals.endpoints.clone());
    }
    let client = globals.connect().await.map_err(|failure| failure.with_exit(Exit::Failed))?;
    let list = client.members(Consistency::Linearizable).await.map_err(|error| {
        let why = describe(&error);
        Failure::new(Exit::Failed, format!("failed to fetch endpoints from etcd cluster member list: {why}"))
    })?;
    Ok(list.members.into_iter().flat_map(|member| member.client_ur_ls).collect())
}

/// An endpoint is healthy when a linearizable read takes effect there and no alarm is raised.
async fn probe(session: &Session, globals: &Globals, endpoint: &str) -> EndpointHealth {
    let mut found = EndpointHealth {
        endpoint: endpoint.to_owned(),
        healthy: false,
        took: String::new(),
        error: String::new(),
    };
    let client = match globals.connect_to(endpoint).await {
        Ok(client) => client,
        Err(failure) => {
            found.error = failure.message().to_owned();
            return found;
        }
    };
    let start = Instant::now();
    let read = client.range(&pb::RangeRequest { key: PROBE_KEY.into(), ..Default::default() }).await;
    found.took = text::duration(start.elapsed());
    match read {
        Ok(_) => {}
        // Whoever is refused the key has learnt all the same that the cluster answers.
        Err(error) if error.code() == Some(Code::PermissionDenied) => {}
        Err(error) => {
            note_unreached(session, endpoint, &error);
            found.error = describe(&error);
            return found;
        }
    }
    found.error = match client.alarms().await {
        Ok(answer) => describe_alarms(&answer.alarms),
        Err(_) => "Unable to fetch the alarm list".to_owned(),
    };
    found.healthy = found.error.is_empty();
    found
}

fn describe_alarms(alarms: &[pb::AlarmMember]) -> String {
    if alarms.is_empty() {
        return String::new();
    }
    let name = |alarm: &pb::AlarmMember| match pb::AlarmType::try_from(alarm.alarm) {
        Ok(pb::AlarmType::Nospace) => "NOSPACE ",
        Ok(pb::AlarmType::Corrupt) => "CORRUPT ",
        Ok(pb::AlarmType::None) | Err(_) => "UNKNOWN ",
    };
    alarms.iter().fold("Active Alarm(s): ".to_owned(), |text, alarm| text + name(alarm))
}

/// Describes the failure of one endpoint, with its cause unless the program runs as etcdctl.
async fn explain(session: &Session, globals: &Globals, endpoint: &str, error: &Error) -> String {
    let text = describe(error);
    if session.is_etcdctl() {
        note_unreached(session, endpoint, error);
        return text;
    }
    let cause = diagnosis::cause_of(&text, globals, &[endpoint.to_owned()]).await;
    if cause.is_none() || matches!(error, Error::Deadline { last: Some(last), .. } if last.code().is_some()) {
        note_unreached(session, endpoint, error);
    }
    cause.map(|cause| diagnosis::append(&text, &cause)).unwrap_or(text)
}

/// "context deadline exceeded" hides why; the reason goes to standard error, as a log line for etcdctl.
fn note_unreached(session: &Session, endpoint: &str, error: &Error) {
    if let Error::Deadline { last: Some(last), .. } = error {
        say(&match session.is_etcdctl() {
            true => log_line("warn", "call failed", &[("endpoint", endpoint), ("error", &last.to_string())]),
            false => crate::base::screen::printable(&last.to_string()) + "\n",
        });
    }
}

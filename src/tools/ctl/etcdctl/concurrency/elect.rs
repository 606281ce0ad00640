//! `elect`: campaigns in an election, or prints its leaders.

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_proto::mvccpb::event::EventType;
use pb::range_request::SortOrder;

use super::{Contender, DEFAULT_TTL, queue_end, queue_prefix};
use crate::base::fail::Failure;
use crate::base::interrupt::Interrupt;
use crate::base::print::Printer;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::etcdctl::events::{Events, revision};
use crate::etcdctl::kv;

pub(crate) async fn run(mut session: Session) -> Result<(), Failure> {
    let (name, proposal) = match (session.args(), session.flags.bool("listen")) {
        ([name], true) => Ok((name.clone(), None)),
        ([name, proposal], false) => Ok((name.clone(), Some(proposal.clone()))),
        ([_], false) => Err("no proposal argument but -l not set"),
        ([_, _], true) => Err("proposal given but -l is set"),
        _ => Err("elect takes one election name argument and an optional proposal argument"),
    }
    .map_err(Failure::bad_args)?;
    let (client, printer) = session.connect().await?;
    let Some(proposal) = proposal else {
        let mut interrupt = Interrupt::catch()?;
        return tokio::select! {
            result = observe(client, &printer, &name) => result,
            () = interrupt.wait() => Ok(()),
        };
    };
    let mut contender = Contender::new(client, &name, DEFAULT_TTL, "elect: session expired").await?;
    let outcome = campaign(&mut contender, &printer, proposal.into()).await;
    contender.release(outcome).await
}

async fn campaign(contender: &mut Contender, printer: &Printer, proposal: Bytes) -> Result<(), Failure> {
    print(printer.get(&contender.acquire(proposal).await?)?)?;
    contender.hold().await
}

async fn observe(client: Client, printer: &Printer, name: &[u8]) -> Result<(), Failure> {
    let prefix = queue_prefix(name);
    let request = queue_end(&prefix, SortOrder::Ascend);
    let mut current = client.range(&request).await?;
    // Once connected, the observer outlasts outages.
    let client = client.with_call_timeout(Duration::MAX);
    loop {
        let events = Events::after(&client, kv::prefix_range(&prefix), revision(current.header));
        follow_leader(events, current, printer).await?;
        current = client.range(&request).await?;
    }
}

/// Prints the leader in `current`, or else the first candidate, and its new proposals until it steps down.
async fn follow_leader(
    mut events: Events,
    mut current: pb::RangeResponse,
    printer: &Printer,
) -> Result<(), Failure> {
    let show = |header, kv: KeyValue| {
        print(printer.get(&pb::RangeResponse { header, kvs: vec![kv], ..Default::default() })?)
    };
    let mut leader = None;
    if let Some(kv) = current.kvs.pop() {
        leader = Some(kv.key.clone());
        show(current.header, kv)?;
    }
    while let Some(response) = events.next().await? {
        for event in response.events {
            let (kind, kv) = (event.r#type(), event.kv.unwrap_or_default());
            if *leader.get_or_insert_with(|| kv.key.clone()) == kv.key {
                match kind {
                    EventType::Put => show(response.header, kv)?,
                    EventType::Delete => return Ok(()),
                }
            }
        }
    }
    Ok(())
}

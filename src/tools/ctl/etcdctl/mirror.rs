//! `make-mirror`: copies a prefix to another cluster at one revision, then replays every later change.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use indicatif::ProgressBar;
use kvorum_client::{Client, Error};
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::event::EventType;
use kvorum_proto::mvccpb::{Event, KeyValue};
use pb::request_op::Request;

use crate::base::fail::Failure;
use crate::base::flags::Flags;
use crate::base::security::Destination;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::base::terminal::{Unit, progress_bar};
use crate::etcdctl::events::{COMPACTED, Events};
use crate::etcdctl::kv;

const REPORT_INTERVAL: Duration = Duration::from_secs(30);

pub(super) async fn run(mut session: Session) -> Result<(), Failure> {
    let [endpoint] = session.text_args("make-mirror takes one destination argument")?;
    let mapping = Mapping::read(&session.flags)?;
    let destination_security = session.options::<Destination>().read()?;
    let (mut globals, _) = session.globals()?;
    let source = globals.connect().await?;
    globals.security = destination_security;
    let destination = globals.connect_to(&endpoint).await?;
    for client in [&source, &destination] {
        // The mirror outlasts outages, so report a wrong address now. Any response will do.
        if let Err(error @ Error::Deadline { .. }) = client.status().await {
            return Err(error.into());
        }
    }
    let mirror = Mirror {
        source: source.with_call_timeout(globals.transfer_timeout),
        destination: destination.with_call_timeout(globals.transfer_timeout),
        mapping,
        written: Cell::new(0),
        progress: progress_bar("Copying", Unit::Keys),
    };
    tokio::select! {
        result = mirror.run(session.flags.int("rev")) => result,
        result = mirror.report() => result,
    }
}

struct Mirror {
    source: Client,
    destination: Client,
    mapping: Mapping,
    /// The number of puts and deletes so far.
    written: Cell<usize>,
    progress: ProgressBar,
}

impl Mirror {
    async fn run(&self, start_revision: i64) -> Result<(), Failure> {
        let copied = if start_revision > 1 { start_revision - 1 } else { self.copy().await? };
        self.progress.finish_and_clear();
        let mut events = Events::after(&self.source, kv::prefix_range(&self.mapping.source_prefix), copied);
        while let Some(response) = events.next().await? {
            for txn in self.mapping.transactions(&response.events) {
                self.destination.txn(&txn).await?;
                self.written.update(|count| count + txn.success.len());
            }
        }
        Err(Failure::failed(COMPACTED))
    }

    /// Copies the current keys and returns the revision that it read them at.
    async fn copy(&self) -> Result<i64, Failure> {
        let mut pages = self.source.pages(kv::prefix_request(&self.mapping.source_prefix, 0));
        while let Some(page) = pages.next().await? {
            self.progress.set_length(self.progress.position() + page.count.unsigned_abs());
            for kv in &page.kvs {
                self.destination.put(&self.mapping.put(kv)).await?;
                self.written.update(|count| count + 1);
                self.progress.inc(1);
            }
        }
        Ok(pages.revision())
    }

    async fn report(&self) -> Result<(), Failure> {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            self.progress.suspend(|| print(format!("{}\n", self.written.get())))?;
        }
    }
}

/// Translates changes in the source into requests for the destination.
struct Mapping {
    source_prefix: Vec<u8>,
    destination_prefix: Vec<u8>,
    max_txn_ops: usize,
}

impl Mapping {
    fn read(flags: &Flags) -> Result<Mapping, Failure> {
        let source_prefix = flags.text("prefix");
        let destination_prefix = match (flags.non_empty("dest-prefix"), flags.bool("no-dest-prefix")) {
            (Some(_), true) => {
                return Err(Failure::bad_args(
                    "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
                ));
            }
            (None, true) => "",
            (prefix, false) => prefix.unwrap_or(source_prefix),
        };
        let limit = usize::try_from(flags.uint("max-txn-ops")).ok().filter(|limit| *limit > 0);
        Ok(Mapping {
            source_prefix: source_prefix.into(),
            destination_prefix: destination_prefix.into(),
            max_txn_ops: limit.unwrap_or(usize::MAX),
        })
    }

    fn key(&self, key: &[u8]) -> Bytes {
        [&self.destination_prefix[..], key.strip_prefix(&self.source_prefix[..]).unwrap_or(key)]
            .concat()
            .into()
    }

    fn put(&self, kv: &KeyValue) -> pb::PutRequest {
        pb::PutRequest { key: self.key(&kv.key), value: kv.value.clone(), ..Default::default() }
    }

    fn operation(&self, event: &Event) -> Option<pb::RequestOp> {
        let kv = event.kv.as_ref()?;
        let request = match event.r#type() {
            EventType::Put => Request::RequestPut(self.put(kv)),
            EventType::Delete => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key: self.key(&kv.key),
                ..Default::default()
            }),
        };
        Some(pb::RequestOp { request: Some(request) })
    }

    /// Returns one transaction per revision, or several if the revision exceeds `max_txn_ops`.
    fn transactions(&self, events: &[Event]) -> Vec<pb::TxnRequest> {
        let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
        events
            .chunk_by(|a, b| revision(a) == revision(b))
            .flat_map(|events| events.chunks(self.max_txn_ops))
            .map(|events| events.iter().filter_map(|event| self.operation(event)).collect())
            .map(|success| pb::TxnRequest { success, ..Default::default() })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapping(flags: &str) -> Mapping {
        Mapping::read(&crate::tree::tests::session(&format!("make-mirror {flags}")).flags).unwrap()
    }

    #[test]
    fn prefix_is_kept_replaced_or_removed() {
        for (flags, expected) in [
            ("--prefix=a/ --rev=5", "a/a/1"),
            ("--prefix=a/ --dest-prefix=b/", "b/a/1"),
            ("--prefix=a/ --no-dest-prefix", "a/1"),
            ("--dest-prefix=b/", "b/a/a/1"),
        ] {
            assert_eq!(mapping(flags).key(b"a/a/1"), expected, "{flags}");
        }
    }

    #[test]
    fn transactions_split_at_revisions_and_at_the_limit() {
        let events = [2, 2, 2, 3, 4, 4].map(|mod_revision| Event {
            kv: Some(KeyValue { mod_revision, ..Default::default() }),
            ..Default::default()
        });
        let sizes = |flags| -> Vec<_> {
            mapping(flags).transactions(&events).iter().map(|txn| txn.success.len()).collect()
        };
        assert_eq!(sizes("--max-txn-ops=2"), [2, 1, 1, 2]);
        assert_eq!(sizes("--max-txn-ops=0"), [3, 1, 2]);
    }
}

//! `lock`: holds a named lock until a signal arrives or a command exits.
//!
//! The lock is lost if its lease ends or its key is deleted. kvorumctl then stops the command and fails. Under the name
//! `etcdctl` the command runs on, as it does with etcdctl.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::KeyValue;

use super::{Contender, wait_for_expiry};
use crate::base::fail::Failure;
use crate::base::print::Printer;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;
use crate::base::text::{lossy, quote};
use crate::etcdctl::child::{self, ChildError};
use crate::etcdctl::events::{Events, revision};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(mut session: Session) -> Result<(), Failure> {
    let args = session.args().to_vec();
    let [name, command @ ..] = args.as_slice() else {
        return Err(Failure::bad_args("lock takes a lock name argument and an optional command to execute"));
    };
    let (client, printer) = session.connect().await?;
    let mut contender = Contender::new(client, name, session.flags.int("ttl"), "session expired").await?;
    let outcome = use_lock(&mut contender, &printer, command, session.program == "etcdctl").await;
    contender.release(outcome).await
}

async fn use_lock(
    contender: &mut Contender,
    printer: &Printer,
    command: &[Vec<u8>],
    is_etcdctl: bool,
) -> Result<(), Failure> {
    let owned = contender.acquire(Bytes::new()).await?;
    let client = contender.client.clone();
    let key = LockKey::of(&client, &owned);
    let [program, args @ ..] = command else {
        print(printer.get(&owned)?)?;
        return tokio::select! {
            biased;
            result = contender.hold() => result,
            () = key.wait_for_deletion(), if !is_etcdctl => Err(contender.expired.clone()),
        };
    };
    let variables = [
        ("ETCD_LOCK_KEY", contender.key.to_vec()),
        ("ETCD_LOCK_REV", revision(owned.header).to_string().into()),
    ];
    let mut is_lost = false;
    // Signals are ignored here, because the lock must outlast the command.
    let stop = async {
        tokio::select! {
            () = wait_for_expiry(&mut contender.renewals) => {}
            () = key.wait_for_deletion(), if !is_etcdctl => {}
        }
        if is_etcdctl {
            say(&log_line(
                "warn",
                "lost the lock while the command is running",
                &[("key", &lossy(&contender.key))],
            ));
            pending::<()>().await;
        }
        is_lost = true;
    };
    let result = child::run_until(program, args, &variables, stop).await;
    let consequence = if is_lost {
        "the command was stopped"
    } else if !is_etcdctl && matches!(key.read().await, Ok(None)) {
        "the command has already ended"
    } else {
        return result.map_err(|ChildError { exit, reason }| Failure::new(exit, reason));
    };
    contender.expired = Failure::failed(format!(
        "lost the lock {} because its lease ended or its key was deleted; {consequence}. Another holder may have run \
         at the same time, so check the command's work before you run it again",
        quote(&contender.key)
    ));
    Err(contender.expired.clone())
}

/// The key with which a contender holds the lock.
struct LockKey<'a> {
    client: &'a Client,
    owned: KeyValue,
    /// A revision at which the key existed.
    revision: i64,
}

impl<'a> LockKey<'a> {
    fn of(client: &'a Client, read: &pb::RangeResponse) -> Self {
        LockKey {
            client,
            owned: read.kvs.first().cloned().unwrap_or_default(),
            revision: revision(read.header),
        }
    }

    /// Returns the current revision, or `None` if the key was deleted. A key that was created again has lost its place.
    async fn read(&self) -> Result<Option<i64>, Failure> {
        let request = pb::RangeRequest { key: self.owned.key.clone(), ..Default::default() };
        let read = self.client.range(&request).await?;
        let exists = read.kvs.iter().any(|key| key.create_revision == self.owned.create_revision);
        Ok(exists.then(|| revision(read.header)))
    }

    /// An error shows no loss, so it only leads to another attempt. The lease limits how long an outage may last.
    async fn wait_for_deletion(&self) {
        let mut revision = self.revision;
        loop {
            let mut changes = Events::after(self.client, (self.owned.key.clone(), Bytes::new()), revision);
            if changes.next().await.is_err() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            match self.read().await {
                Ok(None) => return,
                Ok(Some(current)) => revision = current,
                Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        }
    }
}

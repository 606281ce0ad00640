//! `lock`: holds a named lock until a signal arrives or a command exits.

use bytes::Bytes;

use super::{Contender, wait_for_expiry};
use crate::events::revision;
use crate::fail::Failure;
use crate::globals::log_line;
use crate::print::Printer;
use crate::text::lossy;
use crate::{Session, child, print, say};

pub(crate) async fn run(mut session: Session) -> Result<(), Failure> {
    let args = session.args().to_vec();
    let [name, command @ ..] = args.as_slice() else {
        return Err(Failure::bad_args("lock takes a lock name argument and an optional command to execute"));
    };
    let (client, printer) = session.connect().await?;
    let mut contender = Contender::new(client, name, session.flags.int("ttl"), "session expired").await?;
    let outcome = use_lock(&mut contender, &printer, command).await;
    contender.release(outcome).await
}

async fn use_lock(contender: &mut Contender, printer: &Printer, command: &[Vec<u8>]) -> Result<(), Failure> {
    let owned = contender.acquire(Bytes::new()).await?;
    let [program, args @ ..] = command else {
        print(printer.get(&owned)?)?;
        return contender.hold().await;
    };
    let variables = [
        ("ETCD_LOCK_KEY", contender.key.to_vec()),
        ("ETCD_LOCK_REV", revision(owned.header).to_string().into()),
    ];
    // Signals are ignored here, because the lock must outlast the command.
    let mut child = std::pin::pin!(child::run(program, args, &variables));
    let result = tokio::select! {
        result = &mut child => result,
        () = wait_for_expiry(&mut contender.renewals) => {
            let key = lossy(&contender.key);
            say(&log_line("warn", "lost the lock while the command is running", &[("key", &key)]));
            child.await
        }
    };
    result.map_err(|error| Failure::new(error.exit, error.reason))
}

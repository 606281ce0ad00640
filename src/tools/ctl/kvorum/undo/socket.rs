//! Carries the stream of a store's records out of a Pod, whose own standard output is its log.
//!
//! `serve-past --socket` accepts one connection on a Unix socket. `relay`, which the plugin runs by `pods/exec`, joins
//! that socket to its standard input and output. Each ends when its peer does, so the Pod lasts as long as the session.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use kvorum_undo::Connection;
use tokio::io::{AsyncWriteExt, copy, stdin, stdout};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{Instant, sleep, timeout};

use super::context::{failure, local_store};
use crate::base::command::{Command, online, online_with};
use crate::base::fail::Failure;
use crate::base::options::non_empty;
use crate::base::session::Session;
use crate::base::stderr::say;
use crate::base::text;
use crate::kvorum::backup::options::Scope;
use crate::kvorum::backup::run::read_store;

/// Ends the Pod of a plugin that was killed before it connected.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(60);

/// A container is running before its process listens.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_INTERVAL: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
struct ServeOptions {
    /// Serve one connection on this Unix socket instead
    #[arg(long)]
    socket: Option<String>,
    #[command(flatten)]
    scope: Scope,
}

/// Defines the serving end of a [`Remote`](crate::Remote). It belongs to the group `backup`, which has the store's flags.
pub(crate) fn serve_command() -> Command {
    online_with(
        "serve-past",
        "Serves a store's records to the kubectl plugin on standard input and output",
        serve,
    )
}

pub(crate) fn relay_command() -> Command {
    online("relay <SOCKET>", "Joins the socket of serve-past to standard input and output", relay)
}

async fn serve(mut session: Session, options: ServeOptions) -> Result<(), Failure> {
    let store = read_store(&mut session)?;
    let connection = match non_empty(&options.socket) {
        Some(path) => accept(path.as_ref()).await?,
        None => Connection { reader: Box::new(stdin()), writer: Box::new(stdout()) },
    };
    kvorum_undo::serve(local_store(&store, &options.scope), connection).await.map_err(failure)
}

/// Waits for the only connection, and removes the socket.
async fn accept(path: &Path) -> Result<Connection, Failure> {
    let failed = |error: io::Error| Failure::failed(format!("--socket={}: {error}", path.display()));
    let listener = UnixListener::bind(path).map_err(failed)?;
    fs::set_permissions(path, Permissions::from_mode(0o600)).map_err(failed)?;
    let accepted = timeout(ACCEPT_TIMEOUT, listener.accept()).await;
    fs::remove_file(path).map_err(failed)?;
    let accepted =
        accepted.map_err(|_| Failure::failed(format!("no client connected within {ACCEPT_TIMEOUT:?}")))?;
    let (reader, writer) = accepted.map_err(failed)?.0.into_split();
    say("A client has connected.\n");
    Ok(Connection { reader: Box::new(reader), writer: Box::new(writer) })
}

async fn relay(mut session: Session) -> Result<(), Failure> {
    session.printer()?;
    let [path] = session.args() else { return Err(Failure::bad_args("relay takes the path of one socket")) };
    let path = text::lossy(path);
    let relay = async {
        let (mut records, mut requests) = connect(Path::new(&path)).await?.into_split();
        let (mut input, mut output) = (stdin(), stdout());
        tokio::select! {
            sent = copy(&mut input, &mut requests) => sent?,
            received = copy(&mut records, &mut output) => received?,
        };
        output.flush().await
    };
    relay.await.map_err(|error: io::Error| Failure::failed(format!("socket {path}: {error}")))
}

async fn connect(path: &Path) -> io::Result<UnixStream> {
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    loop {
        match UnixStream::connect(path).await {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
                    && Instant::now() < deadline =>
            {
                sleep(CONNECT_INTERVAL).await;
            }
            result => return result,
        }
    }
}

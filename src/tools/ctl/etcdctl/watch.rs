//! `watch`: open watchers, show what they bring, run a command for each event; go on after a lost connection.

use std::io::BufRead;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::select_all;
use kvorum_client::{Client, Code, Error, ErrorKind, ResumingWatch, WatchError, WatchOptions, WatchUpdate};
use kvorum_core::text::strip_mark;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::event::EventType;
use tokio::sync::mpsc;

use crate::base::fail::{Exit, Failure};
use crate::base::flags::Flags;
use crate::base::keys::prefix_end;
use crate::base::print::Printer;
use crate::base::session::{Session, WATCH_KEY, WATCH_RANGE_END};
use crate::base::stderr::say;
use crate::base::stdout::print;
use crate::base::text::{self, lossy};
use crate::etcdctl::events::cancel_reason;
use crate::etcdctl::{child, txn};

/// After a connection was lost, a cluster may be without a leader for so long: it starts again.
const LEADS_WITHIN: Duration = Duration::from_secs(5);

const BAD_NUMBER: &str = "bad number of arguments";

pub(super) async fn run(mut session: Session) -> Result<(), Failure> {
    let environment = (session.variable(WATCH_KEY).to_owned(), session.variable(WATCH_RANGE_END).to_owned());
    if environment.0.is_empty() && !environment.1.is_empty() {
        let end = text::quote(environment.1.as_bytes());
        return Err(Failure::bad_args(format!("{WATCH_KEY} is empty but got {WATCH_RANGE_END}={end}")));
    }
    if session.flags.bool("interactive") {
        let (client, printer) = session.connect().await?;
        return converse(Watches { client, printer, watchers: Vec::new() }, environment).await;
    }
    let wanted = wanted(&session.flags, &environment).map_err(Failure::bad_args)?;
    let (client, printer) = session.connect().await?;
    let watcher = watcher(&client, wanted, &session.flags).map_err(Failure::bad_args)?;
    let mut watches = Watches { client, printer, watchers: vec![watcher] };
    while !watches.watchers.is_empty() {
        let (index, update) = watches.next().await;
        watches.take(index, update).await?;
    }
    Err(Failure::new(Exit::Interrupted, "watch is canceled by the server"))
}

/// Reads requests from standard input while events are shown.
async fn converse(mut watches: Watches, environment: (String, String)) -> Result<(), Failure> {
    let mut lines = read_lines();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line.unwrap_or_else(|| Err("EOF".to_owned())),
            (index, update) = watches.next() => {
                watches.take(index, update).await?;
                continue;
            }
        };
        let line = line.map_err(|error| {
            Failure::new(Exit::InvalidInput, format!("error reading watch request line: {error}"))
        })?;
        request(&mut watches, strip_mark(&line), &environment)?;
    }
}

/// One line of a conversation.
fn request(watches: &mut Watches, line: &[u8], environment: &(String, String)) -> Result<(), Failure> {
    let shown = lossy(line);
    let words = txn::split_words(line).map_err(|error| Failure::new(Exit::InvalidInput, error))?;
    let Some((verb, rest)) = words.split_first() else {
        say(&format!("Invalid command: {shown} (watch and progress supported)\n"));
        return Ok(());
    };
    match verb.as_slice() {
        b"watch" if rest.is_empty() && environment.0.is_empty() => {
            say(&format!("Invalid command {shown} (command type or key is not provided)\n"));
        }
        b"watch" => {
            let flags = Flags::parse_request(super::watch_flags(), rest).map_err(Failure::bad_args)?;
            let wanted = wanted(&flags, environment).map_err(Failure::bad_args)?;
            match watcher(&watches.client, wanted, &flags) {
                Ok(watcher) => watches.watchers.push(watcher),
                Err(error) => say(&format!("Invalid command {shown} ({error})\n")),
            }
        }
        b"progress" => watches.watchers.iter().for_each(|watcher| watcher.watch.request_progress()),
        _ => say(&format!("Invalid command {shown} (only support watch)\n")),
    }
    Ok(())
}

/// Lines from a thread of their own: standard input cannot be awaited.
fn read_lines() -> mpsc::UnboundedReceiver<Result<Vec<u8>, String>> {
    let (send, receive) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        let mut input = std::io::stdin().lock();
        loop {
            let mut line = Vec::new();
            let read = match input.read_until(b'\n', &mut line) {
                Ok(_) if line.pop_if(|byte| *byte == b'\n').is_some() => Ok(line),
                Ok(_) => Err("EOF".to_owned()),
                Err(error) => Err(error.to_string()),
            };
            let ended = read.is_err();
            if send.send(read).is_err() || ended {
                return;
            }
        }
    });
    receive
}

/// Keys and command of one watch request.
struct Wanted {
    keys: Vec<Vec<u8>>,
    command: Vec<Vec<u8>>,
}

/// Tells keys from the command behind `--`; variables stand for keys.
fn wanted(flags: &Flags, (key, range_end): &(String, String)) -> Result<Wanted, &'static str> {
    let split = flags.before_dash.unwrap_or(flags.args.len());
    let (keys, command) = flags.args.split_at(split);
    if flags.before_dash.is_some() && command.is_empty() {
        return Err("bad number of arguments (found separator --, but no commands)");
    }
    if !key.is_empty() && !keys.is_empty() {
        return Err("bad number of arguments (found conflicting environment key)");
    }
    let keys = if key.is_empty() {
        keys.to_vec()
    } else {
        [key, range_end]
            .into_iter()
            .filter(|text| !text.is_empty())
            .map(|text| text.clone().into_bytes())
            .collect()
    };
    if keys.is_empty() && command.is_empty() {
        return Err(BAD_NUMBER);
    }
    Ok(Wanted { keys, command: command.to_vec() })
}

fn watcher(
    client: &Client,
    Wanted { keys, command }: Wanted,
    flags: &Flags,
) -> Result<Watcher, &'static str> {
    let prefix = flags.bool("prefix");
    let (key, range_end) = match keys.as_slice() {
        [] => return Err(BAD_NUMBER),
        [_, _] if prefix => return Err("`range_end` and `--prefix` are mutually exclusive"),
        [key, end] => (key.clone(), end.clone()),
        [key, ..] if prefix && key.is_empty() => (vec![0], vec![0]),
        [key, ..] if prefix => (key.clone(), prefix_end(key)),
        [key, ..] => (key.clone(), Vec::new()),
    };
    let request = pb::WatchCreateRequest {
        key: Bytes::from(key),
        range_end: range_end.into(),
        start_revision: flags.int("rev"),
        progress_notify: flags.bool("progress-notify"),
        prev_kv: flags.bool("prev-kv"),
        ..Default::default()
    };
    Ok(Watcher { watch: client.resuming_watch(request, WatchOptions::default()), command, lost_at: None })
}

struct Watcher {
    watch: ResumingWatch,
    command: Vec<Vec<u8>>,
    /// When the last connection was lost.
    lost_at: Option<Instant>,
}

impl Watcher {
    /// etcdctl's watch ends if the member has no leader or refuses the stream, although both may pass.
    fn continues_after(&mut self, error: &Error) -> bool {
        if error.kind() == ErrorKind::NoLeader {
            return self.lost_at.is_some_and(|at| at.elapsed() < LEADS_WITHIN);
        }
        self.lost_at = Some(Instant::now());
        matches!(error.code(), None | Some(Code::Unavailable | Code::Internal))
    }
}

struct Watches {
    client: Client,
    printer: Printer,
    watchers: Vec<Watcher>,
}

impl Watches {
    /// Returns the next update of any watcher, and that watcher's index. It is cancel-safe.
    async fn next(&mut self) -> (usize, Result<WatchUpdate, WatchError>) {
        if self.watchers.is_empty() {
            return std::future::pending().await;
        }
        let (update, index, _) =
            select_all(self.watchers.iter_mut().map(|watcher| Box::pin(watcher.watch.next()))).await;
        // The watcher moves to the end, so that a busy one cannot starve the others.
        self.watchers[index..].rotate_left(1);
        (self.watchers.len() - 1, update)
    }

    async fn take(&mut self, index: usize, update: Result<WatchUpdate, WatchError>) -> Result<(), Failure> {
        let (header, events) = match update {
            Ok(WatchUpdate::Events { header, events, .. }) => (header, events),
            Ok(WatchUpdate::Progress { header, .. }) => {
                print(format!("progress notify: {}\n", header.revision))?;
                (header, Vec::new())
            }
            Ok(WatchUpdate::Interrupted(error)) if !self.watchers[index].continues_after(&error) => {
                return self.end(index, error.into());
            }
            Ok(_) => return Ok(()),
            Err(error) => return self.end(index, error),
        };
        let response = pb::WatchResponse { header: Some(header), events, ..Default::default() };
        print(self.printer.watch(&response)?)?;
        run_command(&self.watchers[index].command, &response).await
    }

    fn end(&mut self, index: usize, error: WatchError) -> Result<(), Failure> {
        self.watchers.remove(index);
        let (header, compact_revision) = match &error {
            WatchError::Compacted { header, compacted, .. } => (*header, *compacted),
            WatchError::Canceled { reason } if reason.is_empty() => return Ok(()),
            _ => Default::default(),
        };
        say(&format!("watch was canceled ({})\n", cancel_reason(error)));
        let response = pb::WatchResponse {
            header: Some(header),
            canceled: true,
            compact_revision,
            ..Default::default()
        };
        print(self.printer.watch(&response)?)
    }
}

/// Runs the command once for each event, with the event in its environment.
async fn run_command(command: &[Vec<u8>], response: &pb::WatchResponse) -> Result<(), Failure> {
    let [program, arguments @ ..] = command else {
        return Ok(());
    };
    let revision = response.header.as_ref().map_or(0, |header| header.revision);
    for event in &response.events {
        let kv = event.kv.clone().unwrap_or_default();
        let kind = if event.r#type() == EventType::Put { "\"PUT\"" } else { "\"DELETE\"" };
        let variables = [
            ("ETCD_WATCH_REVISION", revision.to_string().into()),
            ("ETCD_WATCH_EVENT_TYPE", kind.into()),
            ("ETCD_WATCH_KEY", text::quote(&kv.key).into()),
            ("ETCD_WATCH_VALUE", text::quote(&kv.value).into()),
        ];
        if let Err(error) = child::run(program, arguments, &variables).await {
            let words: Vec<_> = command.iter().map(|word| text::quote(word)).collect();
            say(&format!("command [{}] error ({})\n", words.join(" "), error.reason));
            return Err(Failure::silent(Exit::Failed));
        }
    }
    Ok(())
}

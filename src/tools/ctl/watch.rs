//! `watch`: open watchers, show what they bring, run a command for each event; go on after a lost connection.

use std::collections::VecDeque;
use std::io::BufRead;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_client::{Client, Code, Error, WatchStream};
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::event::EventType;
use tokio::sync::mpsc;

use super::cli::{self, Flags};
use super::fail::{Exit, Failure, describe};
use super::print::Printer;
use super::text::lossy;
use super::{Session, child, kv, print, say, text, txn};

/// Variables that stand for the arguments.
pub(super) const KEY: &str = "ETCDCTL_WATCH_KEY";
pub(super) const RANGE_END: &str = "ETCDCTL_WATCH_RANGE_END";

/// Between attempts to open the stream again.
const REOPEN_AFTER: Duration = Duration::from_millis(100);
/// After a connection was lost, a cluster may be without a leader for so long: it starts again.
const LEADS_WITHIN: Duration = Duration::from_secs(5);

const BAD_NUMBER: &str = "bad number of arguments";

pub(super) async fn run(mut session: Session) -> Result<(), Failure> {
    let environment = (session.variable(KEY).to_owned(), session.variable(RANGE_END).to_owned());
    if environment.0.is_empty() && !environment.1.is_empty() {
        let end = text::quote(environment.1.as_bytes());
        return Err(Failure::bad_args(format!("{KEY} is empty but got {RANGE_END}={end}")));
    }
    if session.flags.bool("interactive") {
        let (client, printer) = session.connect().await?;
        return converse(Watches::new(client, printer), environment).await;
    }
    let wanted = wanted(&session.flags, &environment).map_err(Failure::bad_args)?;
    let (client, printer) = session.connect().await?;
    let watcher = watcher(wanted, &session.flags).map_err(Failure::bad_args)?;
    let mut watches = Watches::new(client, printer);
    watches.add(watcher);
    while !watches.watchers.is_empty() {
        if let Some(response) = watches.next().await? {
            watches.take(response).await?;
        }
    }
    Err(Failure::new(Exit::Interrupted, "watch is canceled by the server"))
}

/// Reads requests from standard input while events are shown.
async fn converse(mut watches: Watches, environment: (String, String)) -> Result<(), Failure> {
    let mut lines = read_lines();
    loop {
        let line = tokio::select! {
            line = lines.recv() => line.unwrap_or_else(|| Err("EOF".to_owned())),
            next = watches.next() => {
                if let Some(response) = next? {
                    watches.take(response).await?;
                }
                continue;
            }
        };
        let line = line.map_err(|error| {
            Failure::new(Exit::InvalidInput, format!("error reading watch request line: {error}"))
        })?;
        request(&mut watches, &line, &environment)?;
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
            let flags = Flags::parse_request(cli::watch_flags(), rest).map_err(Failure::bad_args)?;
            let wanted = wanted(&flags, environment).map_err(Failure::bad_args)?;
            match watcher(wanted, &flags) {
                Ok(watcher) => watches.add(watcher),
                Err(error) => say(&format!("Invalid command {shown} ({error})\n")),
            }
        }
        b"progress" => watches.progress(),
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

fn watcher(Wanted { keys, command }: Wanted, flags: &Flags) -> Result<Watcher, &'static str> {
    let prefix = flags.bool("prefix");
    let (key, range_end) = match keys.as_slice() {
        [] => return Err(BAD_NUMBER),
        [_, _] if prefix => return Err("`range_end` and `--prefix` are mutually exclusive"),
        [key, end] => (key.clone(), end.clone()),
        [key, ..] if prefix && key.is_empty() => (vec![0], vec![0]),
        [key, ..] if prefix => (key.clone(), kv::prefix_end(key)),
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
    Ok(Watcher { request, command, id: None })
}

/// One watcher. Its request always asks for what has not been seen yet.
struct Watcher {
    request: pb::WatchCreateRequest,
    command: Vec<Vec<u8>>,
    /// Known once the server has created it on the stream that is open now.
    id: Option<i64>,
}

impl Watcher {
    /// One that waits for the future goes on waiting for it.
    fn has_seen(&mut self, revision: i64) {
        self.request.start_revision = self.request.start_revision.max(revision + 1);
    }
}

/// All watchers of one stream.
struct Watches {
    client: Client,
    printer: Printer,
    watchers: Vec<Watcher>,
    stream: Option<WatchStream>,
    /// When the last connection was lost.
    lost_at: Option<Instant>,
    /// Watchers asked for and not created yet, in the order of the answers to come; positions in `watchers`.
    asked: VecDeque<usize>,
    /// Progress was asked for while there was no stream.
    owes_progress: bool,
}

impl Watches {
    fn new(client: Client, printer: Printer) -> Watches {
        Watches {
            client,
            printer,
            watchers: Vec::new(),
            stream: None,
            lost_at: None,
            asked: VecDeque::new(),
            owes_progress: false,
        }
    }

    fn add(&mut self, watcher: Watcher) {
        if let Some(stream) = &self.stream {
            stream.create(watcher.request.clone());
            self.asked.push_back(self.watchers.len());
        }
        self.watchers.push(watcher);
    }

    fn progress(&mut self) {
        match &self.stream {
            Some(stream) => stream.progress(),
            None => self.owes_progress = true,
        }
    }

    /// The next response; none when the stream was opened, lost or ended instead. May be dropped while it waits.
    async fn next(&mut self) -> Result<Option<pb::WatchResponse>, Failure> {
        let Some(stream) = &mut self.stream else {
            self.open().await?;
            return Ok(None);
        };
        match stream.next().await {
            Some(Ok(response)) => return Ok(Some(response)),
            Some(Err(error)) if !self.may_come_back(&error) => self.end_all(&error)?,
            ended => {
                if !matches!(ended, Some(Err(error)) if has_no_leader(&error)) {
                    self.lost_at = Some(Instant::now());
                }
                self.lost();
                tokio::time::sleep(REOPEN_AFTER).await;
            }
        }
        Ok(None)
    }

    /// Whether another stream may go on where this one ended.
    fn may_come_back(&self, error: &Error) -> bool {
        let transient = matches!(error.code(), Some(Code::Unavailable | Code::Internal)) || error.is_unsent();
        let starts_again = self.lost_at.is_some_and(|at| at.elapsed() < LEADS_WITHIN);
        transient && (starts_again || !has_no_leader(error))
    }

    async fn open(&mut self) -> Result<(), Failure> {
        let Some(first) = self.watchers.first() else {
            return std::future::pending().await;
        };
        match self.client.watch(first.request.clone()).await {
            Ok(stream) => {
                for watcher in &self.watchers[1..] {
                    stream.create(watcher.request.clone());
                }
                if std::mem::take(&mut self.owes_progress) {
                    stream.progress();
                }
                self.asked = (0..self.watchers.len()).collect();
                self.stream = Some(stream);
                Ok(())
            }
            Err(error) if self.may_come_back(&error) => {
                tokio::time::sleep(REOPEN_AFTER).await;
                Ok(())
            }
            Err(error) => self.end_all(&error),
        }
    }

    fn lost(&mut self) {
        self.stream = None;
        self.asked.clear();
        self.watchers.iter_mut().for_each(|watcher| watcher.id = None);
    }

    async fn take(&mut self, response: pb::WatchResponse) -> Result<(), Failure> {
        if response.created {
            return self.created(&response);
        }
        let header = response.header.as_ref().map_or(0, |header| header.revision);
        // A response to all watchers: the progress that was asked for.
        if response.watch_id == -1 {
            let created = self.watchers.iter_mut().filter(|watcher| watcher.id.is_some());
            created.for_each(|watcher| watcher.has_seen(header));
            return (0..self.watchers.len()).try_for_each(|_| self.show(&response));
        }
        let Some(at) = self.watchers.iter().position(|watcher| watcher.id == Some(response.watch_id)) else {
            return Ok(());
        };
        if response.canceled {
            self.remove(at);
            if response.compact_revision == 0 {
                return Ok(());
            }
            say("watch was canceled (etcdserver: mvcc: required revision has been compacted)\n");
            return self.show(&response);
        }
        // Without events it tells progress. What is asked for after a lost connection must not be compacted by then.
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        self.watchers[at].has_seen(last.map_or(header, |kv| kv.mod_revision));
        self.show(&response)?;
        run_command(&self.watchers[at].command, &response).await
    }

    fn created(&mut self, response: &pb::WatchResponse) -> Result<(), Failure> {
        let Some(at) = self.asked.pop_front() else {
            return Ok(());
        };
        if response.canceled {
            self.remove(at);
            return self.show_end(&response.cancel_reason);
        }
        let watcher = &mut self.watchers[at];
        watcher.id = Some(response.watch_id);
        if watcher.request.start_revision == 0 {
            watcher.request.start_revision = response.header.as_ref().map_or(0, |header| header.revision + 1);
        }
        Ok(())
    }

    fn remove(&mut self, at: usize) {
        self.watchers.remove(at);
        self.asked.iter_mut().filter(|asked| **asked > at).for_each(|asked| *asked -= 1);
    }

    fn end_all(&mut self, error: &Error) -> Result<(), Failure> {
        self.stream = None;
        let ended = self.watchers.drain(..).count();
        (0..ended).try_for_each(|_| self.show_end(&describe(error)))
    }

    /// The end of a watcher that the server has not put into a response of its own.
    fn show_end(&self, reason: &str) -> Result<(), Failure> {
        say(&format!("watch was canceled ({reason})\n"));
        let header = Some(pb::ResponseHeader::default());
        print(self.printer.watch(&pb::WatchResponse { header, canceled: true, ..Default::default() })?)
    }

    fn show(&self, response: &pb::WatchResponse) -> Result<(), Failure> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.events.is_empty() && !response.canceled && revision != 0 {
            print(format!("progress notify: {revision}\n"))?;
        }
        print(self.printer.watch(response)?)
    }
}

fn has_no_leader(error: &Error) -> bool {
    error.text() == Some("etcdserver: no leader")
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

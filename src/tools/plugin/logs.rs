//! `logs`: merges the members' logs and makes their JSON lines readable.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use console::style;
use futures::stream::FuturesUnordered;
use futures::{AsyncBufReadExt, StreamExt, TryStreamExt};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::LogParams;
use kvorum_planner::names::{MEMBER_CONTAINER, MEMBER_LABEL};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::cli::{Target, parse_duration};
use crate::output::{self, Format, printable};
use crate::session::{Session, describe, see_status, status_of};

/// How often `--follow` looks for new and restarted members.
const RESCAN_INTERVAL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Show only this member
    #[arg(short, long)]
    member: Option<String>,
    /// Keep printing new lines, including those of new and restarted members
    #[arg(short, long)]
    follow: bool,
    /// Show the previous container of members that restarted
    #[arg(short, long, conflicts_with = "follow")]
    previous: bool,
    /// Lines per member, or -1 for all. Defaults to 100, or to all with --since
    #[arg(long, allow_negative_numbers = true, value_name = "LINES")]
    tail: Option<i64>,
    /// Show only lines newer than this, such as 10m
    #[arg(long, value_parser = parse_duration, value_name = "DURATION")]
    since: Option<Duration>,
}

#[derive(Serialize)]
struct Line {
    #[serde(skip)]
    time: Timestamp,
    pod: String,
    #[serde(flatten)]
    fields: Map<String, Value>,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<()> {
    let cluster = session.cluster(args.target.cluster.as_deref()).await?;
    let mut selector = format!("{},{MEMBER_LABEL}", kvorum_planner::names::selector(&cluster.name_any()));
    if let Some(name) = &args.member {
        selector = format!("{selector}={}", crate::members::find(&status_of(&cluster), name)?.name);
    }
    let params = LogParams {
        previous: args.previous,
        tail_lines: args.tail.or(args.since.is_none().then_some(100)).filter(|lines| *lines >= 0),
        since_seconds: args.since.map(|since| since.as_secs().max(1) as i64),
        ..member_log()
    };
    let (started, mut lines, mut positions) = (Timestamp::now(), Vec::new(), HashMap::new());
    for pod in session.list::<Pod>(&selector).await?.iter().map(ResourceExt::name_any) {
        match session.api::<Pod>().logs(&pod, &params).await {
            Ok(text) => {
                let own: Vec<Line> = text.lines().filter_map(|line| Line::parse(&pod, line)).collect();
                positions.insert(pod, Some(own.last().map_or(started, |line| line.time)));
                lines.extend(own);
            }
            Err(error) => output::note(format!("{pod}: {}", describe(&error.into()))),
        }
    }
    ensure!(args.follow || !positions.is_empty(), "no member has a log; {}", see_status(&cluster));
    lines.sort_by_key(|line| line.time);
    lines.iter().try_for_each(|line| line.print(session))?;
    if args.follow { follow(session, &selector, positions).await } else { Ok(()) }
}

fn member_log() -> LogParams {
    LogParams { container: Some(MEMBER_CONTAINER.to_owned()), timestamps: true, ..LogParams::default() }
}

/// `positions` has the time of each Pod's last printed line, or `None` while its stream is open.
async fn follow(
    session: &Session,
    selector: &str,
    mut positions: HashMap<String, Option<Timestamp>>,
) -> Result<()> {
    let (mut streams, mut rescan) = (FuturesUnordered::new(), tokio::time::interval(RESCAN_INTERVAL));
    loop {
        tokio::select! {
            _ = rescan.tick() => {
                for pod in session.list::<Pod>(selector).await?.iter().map(ResourceExt::name_any) {
                    if let Some(after) = positions.entry(pod.clone()).or_insert(Some(Timestamp::UNIX_EPOCH)).take() {
                        streams.push(stream(session, pod, after));
                    }
                }
            }
            Some(ended) = streams.next() => {
                let (pod, last) = ended?;
                positions.insert(pod, Some(last));
            }
        }
    }
}

/// Prints a Pod's lines until its container stops. A container that has not started has none.
async fn stream(session: &Session, pod: String, after: Timestamp) -> Result<(String, Timestamp)> {
    // The request has a resolution of one second.
    let params = LogParams {
        follow: true,
        since_time: Some(Timestamp::from_second(after.as_second())?),
        ..member_log()
    };
    let mut last = after;
    if let Ok(reader) = session.api::<Pod>().log_stream(&pod, &params).await {
        let mut lines = std::pin::pin!(reader.lines());
        while let Ok(Some(text)) = lines.try_next().await {
            if let Some(line) = Line::parse(&pod, &text).filter(|line| line.time > after) {
                last = line.time;
                line.print(session)?;
            }
        }
    }
    Ok((pod, last))
}

impl Line {
    /// Parses a line that starts with the kubelet's timestamp.
    fn parse(pod: &str, text: &str) -> Option<Self> {
        let (time, text) = text.split_once(' ')?;
        let fields =
            serde_json::from_str(text).unwrap_or_else(|_| Map::from_iter([("msg".to_owned(), text.into())]));
        Some(Self { time: time.parse().ok()?, pod: pod.to_owned(), fields })
    }

    fn print(&self, session: &Session) -> Result<()> {
        match session.format {
            Some(Format::Json) => output::print(&serde_json::to_string(self)?),
            _ => session.print(self, &self.to_text()),
        }
    }

    fn to_text(&self) -> String {
        let field = |name: &str| printable(self.fields.get(name).and_then(Value::as_str).unwrap_or_default());
        let level = style(field("level").to_uppercase());
        let level = match field("level").as_str() {
            "debug" | "info" => level,
            "warn" => level.yellow(),
            _ => level.red(),
        };
        let details =
            self.fields.iter().filter(|(name, _)| !["level", "ts", "msg", "caller"].contains(&name.as_str()));
        let details: String = details.map(|(name, value)| printable(&format!(" {name}={value}"))).collect();
        format!(
            "{:.3} {} {level:5} {}{}",
            self.time,
            style(&self.pod).cyan(),
            field("msg"),
            style(details).dim()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_and_plain_lines_are_readable() {
        let cases = [
            (r#"{"level":"warn","ts":"x","msg":"slow\nsync","took":"2s"}"#, r#"WARN  slow sync took="2s""#),
            ("Usage: etcd", "      Usage: etcd"),
        ];
        for (logged, shown) in cases {
            let text =
                Line::parse("db-0", &format!("2026-03-01T12:00:00.123456789Z {logged}")).unwrap().to_text();
            assert_eq!(console::strip_ansi_codes(&text), format!("2026-03-01T12:00:00.123Z db-0 {shown}"));
        }
    }
}

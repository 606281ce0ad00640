//! Finds the newest records of a history. They differ first after a fork, so a client compares them with its cluster.

use std::collections::VecDeque;

use kvorum_core::transfer::FailureReason;
use kvorum_proto::mvccpb::KeyValue;

use super::{Reader, from_event, from_row};
use crate::base::Row;
use crate::error::Result;
use crate::segments;

const PUTS_MAX: usize = 32;
const DELETIONS_MAX: usize = 8;
const SEGMENTS_MAX: usize = 4;

#[derive(Default)]
struct Newest {
    puts: VecDeque<KeyValue>,
    deletions: VecDeque<KeyValue>,
}

impl Newest {
    /// Records must arrive in the order of their revisions.
    fn add(&mut self, pair: KeyValue) {
        let (kept, limit) = match pair.version {
            0 => (&mut self.deletions, DELETIONS_MAX),
            _ => (&mut self.puts, PUTS_MAX),
        };
        kept.retain(|other| other.key != pair.key);
        if kept.len() == limit {
            kept.pop_front();
        }
        kept.push_back(pair);
    }
}

impl Reader {
    /// Returns some of the last puts and deletions, of any keys. It downloads a backup only if the archive has no put.
    pub async fn read_newest(&self, history: &str) -> Result<Vec<KeyValue>> {
        let history = self.history(history)?;
        let backup = history.backups.iter().rfind(|backup| backup.is_good());
        let saved = backup.map_or(0, |backup| backup.info().revision);
        let mut newest = Newest::default();
        if let Some(span) = history.spans().pop().filter(|span| span.last >= saved) {
            let names = span.segments_between(span.after, span.last);
            for name in &names[names.len().saturating_sub(SEGMENTS_MAX)..] {
                let records = match segments::read(&self.store, &span.chain.id, *name).await {
                    // After a key rotation, the reader may have only the new key. The base replaces older segments.
                    Err(error) if error.reason == FailureReason::InvalidArgument && name.last <= saved => {
                        newest = Newest::default();
                        continue;
                    }
                    segment => segment?.records,
                };
                let events = records.into_iter().flat_map(|record| record.events);
                events.filter_map(from_event).for_each(|pair| newest.add(pair));
            }
        }
        if let Some(backup) = backup.filter(|_| newest.puts.is_empty()) {
            let visit = |newest: &mut Newest, row: Row<'_>| {
                if !row.key()?.is_empty() {
                    newest.add(from_row(row)?);
                }
                Ok(())
            };
            let (in_backup, _) = self.scan(&backup.manifest, Newest::default(), visit).await?;
            newest.puts = in_backup.puts;
            newest.deletions.extend(in_backup.deletions);
        }
        Ok(newest.puts.into_iter().chain(newest.deletions).collect())
    }
}

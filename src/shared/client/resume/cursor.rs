//! Groups watch responses into whole revisions, and tracks the revision at which to resume.

use std::mem::take;

use kvorum_proto::etcdserverpb::{ResponseHeader, WatchResponse};
use kvorum_proto::mvccpb::Event;

use super::{WatchError, WatchOptions, WatchProgress};

#[derive(Default)]
pub(super) struct Cursor {
    options: WatchOptions,
    /// The first revision that is not complete. It is 0 until a member has chosen the start.
    pub next: i64,
    /// The header of the latest events.
    header: ResponseHeader,
    complete: Vec<Event>,
    /// The events of the next revision so far. A fragment can end in the middle of a revision.
    partial: Vec<Event>,
    /// A progress notification that no event has followed.
    notification: Option<ResponseHeader>,
}

impl Cursor {
    pub(super) fn new(next: i64, options: WatchOptions) -> Self {
        Self { options, next, ..Self::default() }
    }

    /// Returns the last complete revision.
    pub(super) fn revision(&self) -> i64 {
        self.next.max(1) - 1
    }

    pub(super) fn take_events(&mut self) -> Option<(ResponseHeader, Vec<Event>)> {
        (!self.complete.is_empty()).then(|| (self.header, take(&mut self.complete)))
    }

    /// Advances to the pending progress notification, and returns it.
    pub(super) fn accept_progress(&mut self) -> Option<ResponseHeader> {
        let header = self.notification.take()?;
        self.next = self.next.max(header.revision + 1);
        Some(header)
    }

    pub(super) fn check_cluster(&self, header: &ResponseHeader) -> Result<(), WatchError> {
        match self.options.cluster_id {
            Some(expected) if expected != header.cluster_id => {
                Err(WatchError::ClusterChanged { expected, found: header.cluster_id })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn push(&mut self, response: WatchResponse) -> Result<(), WatchError> {
        response.header.iter().try_for_each(|header| self.check_cluster(header))?;
        let header = response.header.unwrap_or_default();
        if response.compact_revision != 0 {
            return Err(WatchError::Compacted {
                needed: self.next,
                compacted: response.compact_revision,
                header,
            });
        }
        if response.canceled {
            return Err(WatchError::Canceled { reason: response.cancel_reason });
        }
        if response.created && self.next == 0 {
            self.next = header.revision + 1;
        }
        let has_all_keys = self.options.progress == WatchProgress::AllKeys;
        if response.events.is_empty() {
            self.notification =
                response.header.filter(|_| !response.created && !has_all_keys && self.partial.is_empty());
            return Ok(());
        }
        (self.header, self.notification) = (header, None);
        for event in response.events {
            let found = revision_of(&event);
            if self.partial.last().is_some_and(|last| found > revision_of(last)) {
                self.finish_revision();
            }
            if has_all_keys && found != self.next {
                return Err(WatchError::Gap { expected: self.next, found });
            }
            self.partial.push(event);
        }
        if !response.fragment {
            self.finish_revision();
        }
        Ok(())
    }

    /// This moves back if a notification came ahead of its events, so that a new connection skips none of the rest.
    fn finish_revision(&mut self) {
        self.next = self.partial.last().map_or(self.next, |last| revision_of(last) + 1);
        self.complete.append(&mut self.partial);
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

#[cfg(test)]
mod tests {
    use kvorum_proto::mvccpb::KeyValue;

    use super::*;

    fn at_revision_5(progress: WatchProgress) -> Cursor {
        Cursor::new(5, WatchOptions::default().progress(progress).cluster_id(7))
    }

    fn response(revisions: &[i64], fragment: bool) -> WatchResponse {
        let event = |&mod_revision: &i64| Event {
            kv: Some(KeyValue { mod_revision, ..Default::default() }),
            ..Default::default()
        };
        let header = Some(ResponseHeader { cluster_id: 7, revision: 20, ..Default::default() });
        WatchResponse {
            header,
            events: revisions.iter().map(event).collect(),
            fragment,
            ..Default::default()
        }
    }

    fn revisions(cursor: &mut Cursor) -> Vec<i64> {
        cursor.take_events().unwrap().1.iter().map(revision_of).collect()
    }

    #[test]
    fn a_revision_is_held_until_its_last_fragment() {
        let mut cursor = at_revision_5(WatchProgress::Trusted);
        for response in [response(&[5, 8], true), response(&[8], true), response(&[], false)] {
            cursor.push(response).unwrap();
        }
        assert_eq!((cursor.accept_progress(), revisions(&mut cursor), cursor.next), (None, vec![5], 6));
        cursor.push(response(&[8, 9], false)).unwrap();
        assert_eq!(revisions(&mut cursor), [8, 8, 8, 9]);
    }

    #[test]
    fn only_a_notification_that_no_event_follows_is_progress() {
        let created = WatchResponse { created: true, ..response(&[], false) };
        for (progress, last, next) in [
            (WatchProgress::Settled, response(&[], false), 21),
            (WatchProgress::Settled, response(&[6], false), 7),
            (WatchProgress::Trusted, created, 5),
            (WatchProgress::AllKeys, response(&[], false), 5),
        ] {
            let mut cursor = at_revision_5(progress);
            cursor.push(response(&[], false)).unwrap();
            cursor.push(last).unwrap();
            cursor.accept_progress();
            assert_eq!(cursor.next, next, "{progress:?}");
        }
    }

    #[test]
    fn revisions_before_a_gap_are_kept() {
        let mut cursor = at_revision_5(WatchProgress::AllKeys);
        assert_eq!(cursor.push(response(&[5, 7], false)), Err(WatchError::Gap { expected: 6, found: 7 }));
        assert_eq!(revisions(&mut cursor), [5]);
    }

    #[test]
    fn a_break_in_history_is_fatal() {
        let header = Some(ResponseHeader { cluster_id: 8, ..Default::default() });
        let compacted = WatchResponse { canceled: true, compact_revision: 9, ..Default::default() };
        for (response, error) in [
            (response(&[4], false), WatchError::Gap { expected: 5, found: 4 }),
            (compacted, WatchError::Compacted { needed: 5, compacted: 9, header: ResponseHeader::default() }),
            (
                WatchResponse { header, ..response(&[5], false) },
                WatchError::ClusterChanged { expected: 7, found: 8 },
            ),
        ] {
            assert_eq!(at_revision_5(WatchProgress::AllKeys).push(response), Err(error));
        }
    }
}

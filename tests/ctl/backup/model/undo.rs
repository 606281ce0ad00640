//! Undo in the backup model.
//!
//! An undo must give the keys what the cluster held at that point and change no other key, or be refused. It must
//! succeed if the cluster has the revision, or if an intact store lists the point. It never needs `--history`.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum::proto::mvccpb::KeyValue;
use kvorum_core::transfer::{Gap, Window};
use rand::Rng;
use rand::seq::IteratorRandom;

use super::super::fixture::{all_keys, keys_as_root, root};
use super::super::undo::Ctl;
use super::Model;

const PREFIX: &str = "k";

impl Model<'_> {
    pub(super) async fn check_undo(&mut self) {
        self.write().await;
        self.settle(0).await;
        if self.random.random_bool(0.7) {
            self.compact().await;
        }
        let (windows, gaps) = self.own_windows().await;
        let own = self.records.last().unwrap();
        let (revision, mark) =
            (own.states.keys().choose(&mut self.random), own.marks.iter().choose(&mut self.random));
        let (revision, mark) = (*revision.unwrap(), mark.copied());

        let is_listed =
            windows.iter().any(|window| (window.start_revision..=window.end_revision).contains(&revision));
        let is_kept = root(self.member()).range(&all_keys(revision)).await.is_ok();
        self.undo(&format!("--to-revision={revision}"), revision, is_kept || is_listed).await;
        if let Some((time, revision)) = mark {
            let is_listed =
                windows.iter().any(|window| (window.start_time..=window.end_time).contains(&time))
                    && !gaps.iter().any(|gap| gap.start_time < time && time < gap.end_time);
            self.undo(&format!("--to-time={time}"), revision, is_listed && !self.has_wrong_clock).await;
        }
    }

    /// Returns nothing if the store has lost an object.
    async fn own_windows(&mut self) -> (Vec<Window>, Vec<Gap>) {
        let Some(history) = self.current().history.clone().filter(|_| self.is_intact) else {
            return Default::default();
        };
        let listing = self.store.ok(&format!("list --history={history}")).await;
        let windows = listing["windows"].as_array().unwrap().iter();
        let gaps = windows.clone().filter_map(|window| window["gaps"].as_array()).flatten();
        (
            windows.map(|window| serde_json::from_value(window.clone()).unwrap()).collect(),
            gaps.map(|gap| serde_json::from_value(gap.clone()).unwrap()).collect(),
        )
    }

    async fn undo(&mut self, point: &str, revision: i64, must_succeed: bool) {
        let (ctl, before) = (Ctl(self.store.clone()), keys_as_root(self.member()).await);
        let confirm = ctl.try_plan(&format!("undo {PREFIX} {point}")).await;
        self.log.push(format!("  undo {point}: {confirm:?}"));
        assert_eq!(keys_as_root(self.member()).await, before, "a dry run wrote something");
        let Ok(confirm) = confirm else {
            let is_empty = values_inside(&before).is_empty()
                && values_inside(&self.current().states[&revision]).is_empty();
            assert!(!must_succeed || is_empty, "the undo was refused");
            return;
        };
        if point.starts_with("--to-time") {
            // The second part of the ID is the revision. Without an archive, the cluster may round a time down.
            let pinned: i64 = confirm.rsplit('-').nth(1).unwrap().parse().unwrap();
            assert!(
                pinned == revision || pinned < revision && !must_succeed,
                "the time means revision {pinned}"
            );
            if pinned < revision {
                return;
            }
        }
        if root(self.member()).range(&all_keys(revision)).await.is_err() {
            // The values are in the store, so a compaction up to the plan takes nothing from it.
            let _ = root(self.member())
                .compact(&kvorum::proto::etcdserverpb::CompactionRequest {
                    revision: self.revision(),
                    physical: true,
                })
                .await;
        }
        let result = ctl.try_json(&confirm).await.unwrap();
        let (after, expected) = (keys_as_root(self.member()).await, self.current().states[&revision].clone());
        assert_eq!(result["toRevision"], revision);
        assert_eq!(values_inside(&after), values_inside(&expected), "the undo gave another state");
        assert!(outside(&after).eq(outside(&before)), "the undo changed another key");
        if after != before {
            // The few keys fit into one transaction.
            self.note_state(self.revision() + 1).await;
            self.settle(0).await;
        }
    }
}

fn values_inside(state: &[KeyValue]) -> BTreeMap<&Bytes, &Bytes> {
    let inside = state.iter().filter(|pair| pair.key.starts_with(PREFIX.as_bytes()));
    inside.map(|pair| (&pair.key, &pair.value)).collect()
}

fn outside(state: &[KeyValue]) -> impl Iterator<Item = &KeyValue> {
    state.iter().filter(|pair| !pair.key.starts_with(PREFIX.as_bytes()))
}

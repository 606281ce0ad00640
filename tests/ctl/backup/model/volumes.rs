//! Restarts, rollbacks and cloned volumes in the backup model.

use kvorum::proto::etcdserverpb::CompactionRequest;
use kvorum_core::transfer::FailureReason as Reason;
use rand::Rng;
use rustix::process::Signal;

use super::super::fixture::{delete, prepare, put_with, root};
use super::super::lineage::{copy_volume, roll_back, start_on_copy};
use super::{Fork, Model};

impl Model<'_> {
    pub(super) async fn compact(&mut self) {
        // It fails if the revision is already compacted.
        let request = CompactionRequest { revision: self.revision(), physical: true };
        self.log.push(format!("  {request:?}: {:?}", root(self.member()).compact(&request).await.is_ok()));
    }

    /// The history must stay the same, which the next upload checks.
    pub(super) async fn restart(&mut self) {
        self.member = Some(copy_volume(self.store.ctx, self.member.take().unwrap()).await);
        self.settle(0).await;
    }

    /// Discards stored writes. Before the archivers notice, the cluster reaches the same revision with the same keys.
    pub(super) async fn roll_back(&mut self) {
        self.restart().await;
        let fork = Fork { record: self.records.len() - 1, revision: self.revision(), is_restore: false };
        self.write_without_trace().await;
        self.settle(0).await;
        if self.archivers.is_empty() || self.random.random_bool(0.5) {
            self.save().await;
        }
        self.archivers.iter().for_each(|archiver| archiver.signal(Signal::STOP));
        let member = roll_back(self.store.ctx, self.member.take().unwrap()).await;
        self.switch_to(member, fork.revision, None).await;
        self.current().fork = Some(fork);
        self.write_without_trace().await;
        self.archivers.iter().for_each(|archiver| archiver.signal(Signal::CONT));
    }

    async fn write_without_trace(&mut self) {
        self.note_state(put_with(&root(self.member()), "k-brief", 8).await).await;
        self.note_state(delete(self.member(), "k-brief", "").await).await;
    }

    /// A clone runs the original's backup command, and is removed from the store again.
    pub(super) async fn save_from_clone(&mut self) {
        self.put("original").await;
        self.save().await;
        self.restart().await;
        let (ctx, own) = (self.store.ctx, self.current().history.clone().unwrap());
        let (clone, before) = (start_on_copy(ctx, prepare(ctx, &ctx.server)).await, self.store.names().await);
        put_with(&root(&clone), "clone", 8).await;
        let saved =
            self.writer().at(&clone).ok(&format!("save --schedule=s --keep-last=1{}", self.encryption)).await;
        let (history, after) = (saved["backup"]["history"].as_str().unwrap(), self.store.names().await);
        assert!(history != own && before.iter().all(|name| after.contains(name)), "{saved}");
        self.store.fails("verify", Reason::AmbiguousHistory).await;
        self.store.ok(&format!("declare {history} --copy")).await;
        self.check_latest().await;
        self.store.ok(&format!("delete-history {history} --accept=OnlyHistory,ActiveHistory")).await;
    }
}

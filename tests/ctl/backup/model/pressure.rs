//! Ends each schedule with an undo on a busy prefix, under a space quota that may be too small for it.
//!
//! The undo must return all lost keys or none, keep what other writers added, and leave the cluster writable.

use rand::Rng;

use super::super::fixture::{delete, keys_as_root, put_with, root, start};
use super::super::undo::Ctl;
use super::Model;

const LOST_KEYS: usize = 4;
const VALUE_BYTES: usize = 200_000;

impl Model<'_> {
    pub(super) async fn check_undo_under_pressure(&mut self) {
        self.archivers.clear();
        let (mut member, mut intact) = (self.member.take().unwrap(), 0);
        for index in 0..LOST_KEYS {
            intact = put_with(&root(&member), &format!("busy/user/{index}"), VALUE_BYTES).await;
        }
        let mistake = delete(&member, "busy/user/", "busy/user0").await;
        let (used, fits) = (root(&member).status().await.unwrap().db_size, self.random.random_bool(0.5));
        let free = if fits { 64 << 20 } else { LOST_KEYS * VALUE_BYTES / 2 };
        member.stop().await;
        member.flags.push(format!("--quota-backend-bytes={}", used + free as i64));
        let member = start(member).await;
        let order = async |index: usize| {
            put_with(&root(&member), "busy/lock", 8).await;
            put_with(&root(&member), &format!("busy/order/{index}"), 8).await;
            delete(&member, "busy/lock", "").await;
        };
        order(0).await;
        let ctl = Ctl(self.store.clone());
        let plan = ctl
            .try_plan(&format!("undo busy/ --to-revision={intact} --until-revision={mistake} --only-deleted"))
            .await;
        order(1).await;
        let result = async { ctl.try_json(&plan?).await }.await;
        assert_eq!(result.is_ok(), fits, "{result:?}");
        order(2).await;
        let keys = keys_as_root(&member).await;
        let count = |prefix: &str| keys.iter().filter(|pair| pair.key.starts_with(prefix.as_bytes())).count();
        assert_eq!(
            ["busy/user/", "busy/order/", "busy/lock"].map(count),
            [if fits { LOST_KEYS } else { 0 }, 3, 0]
        );
    }
}

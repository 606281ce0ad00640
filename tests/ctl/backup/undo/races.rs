//! Clients that write while a transaction of the undo is on its way.

use kvorum_testkit::member::Member;
use kvorum_testkit::proxy::{Direction, Filter, Proxy};
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::super::fixture::delete;
use super::{Ctl, columns, contents, on_both, set};

const HELD: &str = "a/held";

/// A proxy that holds each request with the key [`HELD`].
struct Gate {
    proxy: Proxy,
    /// Dropping an item releases its request, and closing the channel releases all later ones.
    held: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
}

impl Gate {
    async fn before(member: &Member) -> Self {
        let (sender, held) = mpsc::unbounded_channel();
        Self { proxy: Proxy::start(&member.client_url, Hold(sender)).await, held }
    }
}

#[derive(Clone)]
struct Hold(mpsc::UnboundedSender<oneshot::Sender<()>>);

impl Filter for Hold {
    async fn pass(&self, direction: Direction, chunk: &mut [u8]) -> std::io::Result<()> {
        if direction == Direction::ToServer && String::from_utf8_lossy(chunk).contains(HELD) {
            let (release, released) = oneshot::channel();
            drop(self.0.send(release));
            let _ = released.await;
        }
        Ok(())
    }
}

async fn create_and_delete(member: &Member, key: &str) -> i64 {
    set(member, key, "client").await;
    delete(member, key, "").await
}

/// Creates and deletes the keys, and returns the line that confirms their undo.
async fn plan(ctl: &Ctl<'_>, member: &Member, keys: &[&str]) -> String {
    for key in keys {
        set(member, key, "1").await;
    }
    let good = delete(member, "a/", "a0").await - 1;
    ctl.plan(&format!("undo a/ --to-revision={good} --command-timeout=30s")).await
}

#[test]
fn a_key_that_is_created_and_deleted_during_the_undo_stays_deleted() {
    on_both(&[], async |ctx, member| {
        let (ctl, mut gate) = (Ctl::without_store(ctx, &member), Gate::before(&member).await);
        let confirm = plan(&ctl, &member, &["a/early", HELD, "a/kept", "a/late"]).await;
        let gated = Ctl(ctl.0.with_variable("ETCDCTL_ENDPOINTS", &gate.proxy.url()));
        let child = gated.command(&format!("{confirm} --rate=1 -w json")).spawn().unwrap();
        let put = gate.held.recv().await;
        delete(&member, "a/early", "").await;
        create_and_delete(&member, "a/late").await;
        let next = create_and_delete(&member, HELD).await + 1;
        gate.held.close();
        drop(put);

        let output = child.wait_with_output().await.unwrap();
        assert_eq!((output.status.code(), contents(&member).await.as_str()), (Some(1), "a/kept=1"));
        let result = &serde_json::from_slice::<Value>(&output.stdout).unwrap()["result"];
        assert_eq!(columns(&result["conflicts"], &["key"]), "a/held a/late");
        assert_eq!(columns(&result["takenBack"], &["key"]), HELD);
        assert!(result["written"] == 2 && result["remaining"] == 0, "{result}");
        let history = ctl.json(&format!("history a/late --from-revision={next}")).await;
        assert_eq!(columns(&history["versions"], &["change"]), "");
    });
}

#[test]
fn the_last_write_is_checked_too_and_taking_it_back_spares_a_newer_one() {
    on_both(&[], async |ctx, member| {
        let (ctl, mut gate) = (Ctl::without_store(ctx, &member), Gate::before(&member).await);
        let confirm = plan(&ctl, &member, &[HELD, "a/other"]).await;
        let gated = Ctl(ctl.0.with_variable("ETCDCTL_ENDPOINTS", &gate.proxy.url()));
        let child = gated.command(&confirm).spawn().unwrap();
        let put = gate.held.recv().await;
        create_and_delete(&member, HELD).await;
        create_and_delete(&member, "a/other").await;
        drop(put);
        let deletion = gate.held.recv().await;
        // This is what a run that resumes after a crash at this moment finds.
        ctl.fails(&confirm, "a/held and 1 more changed after the plan").await;
        set(&member, HELD, "newer").await;
        drop(deletion);

        let output = child.wait_with_output().await.unwrap();
        assert_eq!((output.status.code(), contents(&member).await.as_str()), (Some(1), "a/held=newer"));
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.contains("reverted  a/other") && !text.contains("reverted  a/held"), "{text}");
    });
}

//! Clients that write while a transaction of the undo is on its way.

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::super::fixture::delete;
use super::{Ctl, columns, contents, on_both, set};
use crate::common::member::Member;

const HELD: &str = "a/held";

/// A proxy that holds each request with the key [`HELD`].
struct Gate {
    url: String,
    /// Dropping an item releases its request, and closing the channel releases all later ones.
    held: mpsc::UnboundedReceiver<oneshot::Sender<()>>,
    _task: AbortOnDropHandle<()>,
}

impl Gate {
    async fn before(member: &Member) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (address, (sender, held)) = (member.client_url.replace("http://", ""), mpsc::unbounded_channel());
        let task = tokio::spawn(async move {
            let mut tasks = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let (mut requests, mut to_client) = client.into_split();
                let (mut responses, mut to_member) = TcpStream::connect(&address).await.unwrap().into_split();
                let (sender, mut buffer) = (sender.clone(), vec![0; 1 << 16]);
                tasks.spawn(async move { tokio::io::copy(&mut responses, &mut to_client).await.map(drop) });
                tasks.spawn(async move {
                    while let count @ 1.. = requests.read(&mut buffer).await? {
                        if String::from_utf8_lossy(&buffer[..count]).contains(HELD) {
                            let (release, released) = oneshot::channel();
                            drop(sender.send(release));
                            let _ = released.await;
                        }
                        to_member.write_all(&buffer[..count]).await?;
                    }
                    Ok(())
                });
            }
        });
        Self { url, held, _task: AbortOnDropHandle::new(task) }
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
    on_both(&[], async |bench, member| {
        let (ctl, mut gate) = (Ctl::without_store(bench, &member), Gate::before(&member).await);
        let confirm = plan(&ctl, &member, &["a/early", HELD, "a/kept", "a/late"]).await;
        let gated = Ctl(ctl.0.with_variable("ETCDCTL_ENDPOINTS", &gate.url));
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
    on_both(&[], async |bench, member| {
        let (ctl, mut gate) = (Ctl::without_store(bench, &member), Gate::before(&member).await);
        let confirm = plan(&ctl, &member, &[HELD, "a/other"]).await;
        let gated = Ctl(ctl.0.with_variable("ETCDCTL_ENDPOINTS", &gate.url));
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

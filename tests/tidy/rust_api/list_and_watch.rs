//! An example of docs/clients/rust.md.

use kvorum::client::{Client, WatchError, WatchOptions, WatchUpdate};
use kvorum::proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use kvorum::proto::mvccpb::Event;

/// Visits the keys under `app/`, and then every change to them.
async fn list_and_watch(client: &Client, mut visit: impl FnMut(Event)) -> Result<(), WatchError> {
    let range = RangeRequest { key: "app/".into(), range_end: "app0".into(), ..Default::default() };
    let mut pages = client.pages(range.clone());
    while let Some(page) = pages.next().await? {
        page.kvs.into_iter().for_each(|kv| visit(Event { kv: Some(kv), ..Default::default() }));
    }
    let request = WatchCreateRequest {
        key: range.key,
        range_end: range.range_end,
        start_revision: pages.revision() + 1,
        progress_notify: true,
        ..Default::default()
    };
    let mut watch = client.resuming_watch(request, WatchOptions::default());
    loop {
        if let WatchUpdate::Events { events, .. } = watch.next().await? {
            events.into_iter().for_each(&mut visit);
        }
    }
}

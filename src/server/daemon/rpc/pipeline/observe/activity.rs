//! Counts traffic by key, client and connection, but only while `top` asks for it.
//!
//! A member has at most one window open, and all callers share its result. So the cost does not grow with the number
//! of viewers, and without a viewer nothing is counted or kept.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kvorum_proto::kvorumpb::{ActivityResponse, ClientTraffic, KeyTraffic, Traffic};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::describe::{KeySpan, KeyUse};
use super::heavy_hitters::HeavyHitters;
use super::trace::KEYS_MAX;
use super::{LOCAL, Trace};

const ROWS_MAX: usize = 100;

#[derive(Default)]
pub(in crate::rpc) struct Activity {
    /// Whether `window` is set. Calls read it without the lock.
    is_counting: AtomicBool,
    window: Mutex<Option<Window>>,
}

struct Window {
    counts: Counts,
    result: watch::Receiver<Option<ActivityResponse>>,
}

impl Activity {
    pub(in crate::rpc) fn is_counting(&self) -> bool {
        self.is_counting.load(Ordering::Relaxed)
    }

    /// Adds traffic of a call. `is_first` is true once per call.
    pub(in crate::rpc) fn count(&self, trace: &Trace, traffic: Traffic, is_first: bool) {
        if let Some(window) = &mut *self.window.lock() {
            window.counts.add(trace, traffic, is_first);
        }
    }

    /// Returns the result of the open window, or of a new one of this length. It is `None` if the runtime stops.
    pub(in crate::rpc) async fn sample(self: Arc<Self>, length: Duration) -> Option<ActivityResponse> {
        let mut result = self.window.lock().get_or_insert_with(|| self.clone().open(length)).result.clone();
        let response = result.wait_for(Option::is_some).await.ok()?;
        (*response).clone()
    }

    /// A task closes the window, because the call that opened it may be cancelled.
    fn open(self: Arc<Self>, length: Duration) -> Window {
        let ((sender, result), opened) = (watch::channel(None), Instant::now());
        self.is_counting.store(true, Ordering::Relaxed);
        tokio::spawn(async move {
            tokio::time::sleep(length).await;
            sender.send_replace(self.close().map(|window| window.counts.into_response(opened.elapsed())));
        });
        Window { counts: Counts::default(), result }
    }

    fn close(&self) -> Option<Window> {
        let mut window = self.window.lock();
        self.is_counting.store(false, Ordering::Relaxed);
        window.take()
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Client {
    user: Box<[u8]>,
    host: Option<IpAddr>,
    /// 0 for all connections of the host.
    port: u16,
}

#[derive(Default)]
struct Counts {
    total: Traffic,
    keys: HeavyHitters<KeySpan>,
    clients: HeavyHitters<Client>,
    connections: HeavyHitters<Client>,
}

impl Counts {
    /// The bytes of a call count for its first key. Its other keys get only the request.
    fn add(&mut self, trace: &Trace, mut traffic: Traffic, is_first: bool) {
        if let Some((first, others)) = trace.keys().split_first() {
            traffic.writes = u64::from(is_first && first.is_write());
            self.keys.add(&first.span.unpaged(), &traffic);
            for other in others.iter().take(KEYS_MAX - 1).filter(|other| is_first && other.span != first.span)
            {
                self.add_request(other);
            }
        }
        let address = trace.origin.address;
        let user = trace.principal.get().map(|principal| principal.user.clone()).unwrap_or_default();
        let mut client = Client { user, host: address.map(|address| address.ip()), port: 0 };
        self.clients.add(&client, &traffic);
        if let Some(address) = address {
            client.port = address.port();
            self.connections.add(&client, &traffic);
        }
        self.total.add(&traffic);
    }

    fn add_request(&mut self, key: &KeyUse) {
        let traffic = Traffic { requests: 1, writes: key.is_write().into(), ..Traffic::default() };
        self.keys.add(&key.span.unpaged(), &traffic);
    }

    fn into_response(self, length: Duration) -> ActivityResponse {
        let Counts { total, keys, clients, connections } = self;
        let key_row = |(span, traffic): (KeySpan, Traffic)| KeyTraffic {
            key: span.key.into(),
            range_end: span.range_end.into(),
            traffic: Some(traffic),
        };
        let client_row = |(client, traffic): (Client, Traffic)| ClientTraffic {
            user: client.user.into(),
            host: client.host.map_or_else(|| LOCAL.to_owned(), |host| host.to_string()),
            port: client.port.into(),
            traffic: Some(traffic),
        };
        ActivityResponse {
            header: None,
            window_micros: u64::try_from(length.as_micros()).unwrap_or(u64::MAX),
            total: Some(total),
            keys: keys.into_largest(&total, ROWS_MAX).into_iter().map(key_row).collect(),
            clients: clients.into_largest(&total, ROWS_MAX).into_iter().map(client_row).collect(),
            connections: connections.into_largest(&total, ROWS_MAX).into_iter().map(client_row).collect(),
        }
    }
}

//! The two users. The flood has a thread of its own, so that the quiet user's latency includes no queue in this process.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::{join_all, try_join_all};
use kvorum_client::{Client, Timeouts, User, WatchStream};
use kvorum_proto::{authpb, etcdserverpb as pb};
use rand::rngs::SmallRng;
use rand::{RngCore, SeedableRng};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::cluster::Member;
use crate::figures::Figures;
use crate::traffic::{at_rate, end_of, operation, put, read_operation};

pub(super) const NOISY: &str = "noisy";
pub(super) const NOISY_PREFIX: &str = "/noisy/";
const QUIET: &str = "quiet";
const QUIET_PREFIX: &str = "/quiet/";

const MIXED_REQUESTS: [Request; 5] =
    [Request::Get, Request::Put { bytes: 256 }, Request::Get, Request::Put { bytes: 4096 }, Request::Watch];
const QUIET_RATE: f64 = 50.0;
const QUIET_TIMEOUT: Duration = Duration::from_secs(5);
/// About as many as one kube-apiserver opens.
const CONNECTIONS: usize = 50;
const KEYS: usize = 5000;
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);
const KEYS_PER_TRANSACTION: usize = 100;
const SOLO_REQUESTS: usize = 9;

/// What the quiet user does.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Quiet {
    #[default]
    Mixed,
    Reader,
    Monitor,
    Logins,
    Absent,
}

impl Quiet {
    /// Returns the requests to repeat, and how many to start each second.
    fn schedule(self) -> Option<(&'static [Request], f64)> {
        match self {
            Quiet::Mixed => Some((&MIXED_REQUESTS, QUIET_RATE)),
            Quiet::Reader => Some((&[Request::Get], QUIET_RATE)),
            Quiet::Monitor => Some((&[Request::Get], 0.2)),
            // At a higher rate, the user would wait for its own hashes.
            Quiet::Logins => Some((&[Request::Login], 2.0)),
            Quiet::Absent => None,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Request {
    Get,
    /// Of an incompressible value.
    Put {
        bytes: usize,
    },
    List,
    Watch,
    Lease,
    Login,
    /// A transaction that creates [`KEYS_PER_TRANSACTION`] keys.
    CreateKeys,
    /// A transaction that puts one key and reads the user's oldest key, as a lock does.
    Scan,
}

#[derive(Clone, Copy)]
pub(super) struct Flood {
    pub request: Request,
    pub in_flight: usize,
    pub requests: usize,
}

/// Where and how the users log in.
#[derive(Clone)]
pub(super) struct Login {
    endpoint: String,
    password: String,
}

impl Login {
    /// Gives each user a role with one prefix, and enables authentication.
    pub(super) async fn create_users(Member { client, endpoint, .. }: &Member) -> Result<Login> {
        let password = format!("{:x}", rand::random::<u128>());
        for name in ["root", QUIET, NOISY] {
            let password = password.clone();
            client
                .call(&pb::AuthUserAddRequest { name: name.into(), password, ..Default::default() })
                .await?;
            client.call(&pb::AuthRoleAddRequest { name: name.into() }).await?;
            client.call(&pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() }).await?;
        }
        for (name, prefix) in [(QUIET, QUIET_PREFIX), (NOISY, NOISY_PREFIX)] {
            let perm_type = authpb::permission::Type::Readwrite.into();
            let perm = Some(authpb::Permission { perm_type, key: prefix.into(), range_end: end_of(prefix) });
            client.call(&pb::AuthRoleGrantPermissionRequest { name: name.into(), perm }).await?;
        }
        client.call(&pb::AuthEnableRequest {}).await?;
        Ok(Login { endpoint: endpoint.clone(), password })
    }

    /// Measures the quiet user after the flood `before`, and while the flood `during` runs.
    pub(super) async fn run(
        self,
        quiet: Quiet,
        before: Option<Flood>,
        during: Option<Flood>,
        duration: Duration,
    ) -> Result<Figures> {
        let quiet = match quiet.schedule() {
            Some(schedule) => Some((self.connect(QUIET, QUIET_PREFIX).await?, schedule)),
            None => None,
        };
        let ((start, started), stop) = (oneshot::channel(), CancellationToken::new());
        // If this future is dropped, the other thread must end too.
        let _guard = stop.clone().drop_guard();
        let noisy = async move || {
            let clients = try_join_all((0..CONNECTIONS).map(|_| self.connect(NOISY, NOISY_PREFIX))).await?;
            let (prepared, measured) = (Progress::default(), Progress::default());
            if let Some(flood) = before {
                flood.run(&clients, &prepared).await;
                ensure!(prepared.succeeded.get() > 0, "all requests of the noisy user failed");
            }
            let solo_millis = match during.map(|flood| flood.request) {
                Some(request @ (Request::Login | Request::Scan)) => {
                    Some(request.time_alone(&clients[0]).await?)
                }
                _ => None,
            };
            let _ = start.send(solo_millis);
            let since = Instant::now();
            match during {
                Some(flood) => drop(timeout(duration, flood.run(&clients, &measured)).await),
                None => sleep(duration).await,
            }
            Ok(match during {
                Some(_) => Some((
                    "noisy user's requests per second",
                    measured.succeeded.get() as f64 / since.elapsed().as_secs_f64(),
                )),
                None => before.map(|_| ("noisy user's accepted requests", prepared.succeeded.get() as f64)),
            })
        };
        let ended = stop.clone();
        let noisy = tokio::task::spawn_blocking(move || {
            let _guard = ended.clone().drop_guard();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(ended.run_until_cancelled(noisy())).context("interrupted")?
        });
        // If the noisy user has failed, its error follows.
        let mut figures = match (started.await, quiet) {
            (Ok(solo_millis), Some((client, schedule))) => {
                measure_quiet(client, schedule, solo_millis, &stop).await?
            }
            _ => Vec::new(),
        };
        figures.extend(noisy.await??);
        Ok(figures)
    }

    /// Returns a client with its own connection, which has logged in.
    async fn connect(&self, name: &str, prefix: &'static str) -> Result<Client> {
        let timeouts = Timeouts { dial: Duration::from_secs(10), call: Duration::from_secs(30) };
        let user = User { name: name.to_owned(), password: self.password.clone() };
        let client = Client::connect([&self.endpoint], timeouts)?
            .with_message_limits(usize::MAX, usize::MAX)
            .as_user(user);
        Request::Get.send(&client, prefix, 0).await?;
        Ok(client)
    }
}

/// `solo_millis` is the time of one of the noisy user's requests on an idle cluster.
async fn measure_quiet(
    client: Client,
    (requests, rate): (&[Request], f64),
    solo_millis: Option<f64>,
    stop: &CancellationToken,
) -> Result<Figures> {
    let errors = Arc::new(AtomicU32::new(0));
    let request = |client: Client, number: usize| {
        let request = requests[number % requests.len()];
        let errors = errors.clone();
        async move {
            let result = timeout(QUIET_TIMEOUT, request.send(&client, QUIET_PREFIX, 0)).await;
            errors.fetch_add(u32::from(!matches!(result, Ok(Ok(_)))), Ordering::Relaxed);
            Ok(())
        }
    };
    let latencies = at_rate(&[client], rate, stop, request).await?;
    let errors = errors.load(Ordering::Relaxed).into();
    let median = latencies.millis(0.5);
    let mut figures = vec![("p50 ms", median), ("p99 ms", latencies.millis(0.99)), ("errors", errors)];
    if let Some(solo) = solo_millis {
        figures.extend([("one noisy request alone, ms", solo), ("p50 in noisy requests", median / solo)]);
    }
    Ok(figures)
}

#[derive(Default)]
struct Progress {
    sent: Cell<usize>,
    succeeded: Cell<usize>,
    /// They stay open until this is dropped.
    watches: RefCell<Vec<WatchStream>>,
}

impl Flood {
    async fn run(self, clients: &[Client], progress: &Progress) {
        let work = async |client| {
            while progress.sent.get() < self.requests {
                let number = progress.sent.replace(progress.sent.get() + 1);
                match self.request.send(client, NOISY_PREFIX, number).await {
                    Ok(watch) => {
                        progress.succeeded.set(progress.succeeded.get() + 1);
                        progress.watches.borrow_mut().extend(watch);
                    }
                    Err(_) => sleep(PAUSE_AFTER_ERROR).await,
                }
            }
        };
        join_all(clients.iter().cycle().take(self.in_flight).map(work)).await;
    }
}

impl Request {
    /// Returns the median time in milliseconds, with one request in flight.
    async fn time_alone(self, client: &Client) -> Result<f64> {
        let mut times = Vec::new();
        for number in 0..SOLO_REQUESTS {
            let started = Instant::now();
            self.send(client, NOISY_PREFIX, number).await?;
            times.push(started.elapsed());
        }
        times.sort();
        Ok(times[SOLO_REQUESTS / 2].as_secs_f64() * 1e3)
    }

    async fn send(self, client: &Client, prefix: &'static str, number: usize) -> Result<Option<WatchStream>> {
        let key = format!("{prefix}{}", number % KEYS).into();
        match self {
            Request::Get => drop(client.range(&pb::RangeRequest { key, ..Default::default() }).await?),
            Request::Put { bytes } => {
                let mut value = vec![0; bytes];
                SmallRng::seed_from_u64(rand::random()).fill_bytes(&mut value);
                client.put(&put(key, value.into())).await?;
            }
            Request::List => {
                client
                    .range(&pb::RangeRequest {
                        key: prefix.into(),
                        range_end: end_of(prefix),
                        ..Default::default()
                    })
                    .await?;
            }
            Request::Lease => drop(client.call(&pb::LeaseGrantRequest { ttl: 3600, id: 0 }).await?),
            Request::Login => client.authenticate().await?,
            Request::CreateKeys => {
                let keys = (0..KEYS_PER_TRANSACTION).map(|index| format!("{prefix}{number}/{index}"));
                let success = keys.map(|key| operation(put(key.into(), "v".into()))).collect();
                client.txn(&pb::TxnRequest { success, ..Default::default() }).await?;
            }
            Request::Scan => {
                let oldest = pb::RangeRequest {
                    key: prefix.into(),
                    range_end: end_of(prefix),
                    limit: 1,
                    sort_order: pb::range_request::SortOrder::Ascend.into(),
                    sort_target: pb::range_request::SortTarget::Create.into(),
                    ..Default::default()
                };
                let success = vec![operation(put(key, "v".into())), read_operation(oldest)];
                client.txn(&pb::TxnRequest { success, ..Default::default() }).await?;
            }
            Request::Watch => {
                let mut stream = client.watch(pb::WatchCreateRequest { key, ..Default::default() }).await?;
                let response = stream.next().await.context("the watch stream ended")??;
                ensure!(!response.canceled, "{}", response.cancel_reason);
                return Ok(Some(stream));
            }
        }
        Ok(None)
    }
}

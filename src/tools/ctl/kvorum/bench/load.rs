//! The load: clients that each keep one request in flight until all requests are made or the time is over.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures::future::try_join_all;
use kvorum_client::Client;
use tokio::time::Instant;

use super::FOR_EVER;
use super::grpc::Connection;
use super::operation::{Operation, Worker};

/// An operation, with its concurrency and limits.
#[derive(Clone, Debug)]
pub struct Load {
    pub operation: Operation,
    pub connections: usize,
    pub clients: usize,
    /// Requests in all.
    pub total: Option<usize>,
    /// No request starts after this time.
    pub at_most: Option<Duration>,
    /// 0 for as many as go.
    pub per_second: u64,
}

/// What came of it.
#[derive(Debug, Default)]
pub(super) struct Figures {
    pub elapsed: Duration,
    /// Microseconds of each answered request, in rising order.
    pub latencies: Vec<u32>,
    pub errors: usize,
    pub first_error: Option<String>,
}

/// Where all clients of one run meet; they share one thread.
struct Shared {
    next: Cell<usize>,
    start: Instant,
    load: Load,
    latencies: RefCell<Vec<u32>>,
    errors: Cell<usize>,
    first_error: RefCell<Option<String>>,
}

/// Opens the connections, spread evenly over the client's endpoints, and prepares the workers.
pub(super) async fn connect(load: &Load, client: &Client) -> Result<Vec<Worker>, String> {
    let members: Vec<Client> = client.each().collect();
    let mut connections = Vec::with_capacity(load.connections);
    for member in members.iter().cycle().take(load.connections) {
        connections.push(Connection::open(member).await?);
    }
    try_join_all((0..load.clients).map(|id| Worker::new(&load.operation, id, &connections))).await
}

pub(super) async fn run(load: &Load, workers: Vec<Worker>) -> Figures {
    let shared = Rc::new(Shared {
        next: Cell::new(0),
        start: Instant::now(),
        load: load.clone(),
        latencies: RefCell::new(Vec::with_capacity(load.total.unwrap_or(1 << 20))),
        errors: Cell::new(0),
        first_error: RefCell::default(),
    });
    let clients = tokio::task::LocalSet::new();
    for worker in workers {
        clients.spawn_local(work(shared.clone(), worker));
    }
    clients.await;
    let elapsed = shared.start.elapsed();
    let mut latencies = shared.latencies.take();
    latencies.sort_unstable();
    let first_error = shared.first_error.take();
    Figures { elapsed, latencies, errors: shared.errors.get(), first_error }
}

async fn work(shared: Rc<Shared>, mut worker: Worker) {
    while let Some(number) = shared.take().await {
        let sent = Instant::now();
        match worker.perform(number).await {
            Ok(()) => {
                let micros = u32::try_from(sent.elapsed().as_micros()).unwrap_or(u32::MAX);
                shared.latencies.borrow_mut().push(micros);
            }
            Err(error) => {
                shared.errors.set(shared.errors.get() + 1);
                shared.first_error.borrow_mut().get_or_insert(error);
                // A server that is away answers at once; the generator must not spin on it.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

impl Shared {
    /// The number of the next request, when its time has come; `None` when there is none left.
    async fn take(&self) -> Option<usize> {
        let number = self.next.get();
        if self.load.total.is_some_and(|total| number >= total)
            || self.start.elapsed() >= self.load.at_most.unwrap_or(FOR_EVER)
        {
            return None;
        }
        self.next.set(number + 1);
        if let Some(due) = (number as u64 * 1_000_000).checked_div(self.load.per_second) {
            tokio::time::sleep_until(self.start + Duration::from_micros(due)).await;
        }
        Some(number)
    }
}

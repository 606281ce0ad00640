//! How fast, and for how long, a phase of the training sends its requests.

use std::time::Duration;

use anyhow::Result;
use kvorum_client::Client;

use crate::traffic::{at_rate, saturate, stop_after};

#[derive(Clone, Copy)]
pub(super) enum Pace {
    /// Each response starts the next request.
    Busy { in_flight: usize, duration: Duration },
    /// Requests start on schedule, so the servers' threads sleep between them.
    Scheduled { per_second: f64, duration: Duration },
}

impl Pace {
    /// Spreads numbered requests over the clients. Fails if one fails.
    pub(super) async fn send<F>(self, clients: &[Client], request: impl Fn(Client, usize) -> F) -> Result<()>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        match self {
            Pace::Busy { in_flight, duration } => {
                let senders: Vec<Client> = clients.iter().cycle().take(in_flight).cloned().collect();
                let send = async |client: Client, number: usize| request(client, number).await;
                saturate(&senders, duration, send).await.map(drop)
            }
            Pace::Scheduled { per_second, duration } => {
                at_rate(clients, per_second, &stop_after(duration), request).await.map(drop)
            }
        }
    }
}

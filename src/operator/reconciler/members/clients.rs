//! The connections to the members, which are kept between reconciles.

use std::collections::HashMap;
use std::time::Duration;

use kvorum_client::{Client, Credential, Error, Names, Timeouts};
use kvorum_planner::observed::Observed;
use parking_lot::Mutex;

/// A member that needs longer is of no use to its clients either.
pub(super) const TIMEOUTS: Timeouts = Timeouts { dial: Duration::from_secs(1), call: Duration::from_secs(2) };

/// Limits a sequence of requests to one member, so that a hung member does not delay the repair of others.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_millis(2_500);

/// The connections to the members of one cluster.
#[derive(Default)]
pub struct Members {
    clients: Mutex<HashMap<String, Client>>,
    tls: Mutex<Option<kvorum_tls::Connector>>,
    credential: Mutex<Option<Credential>>,
}

impl Members {
    /// Sets the certificates for `https` URLs, and closes the connections that used other ones.
    pub(crate) fn set_tls(&self, tls: Option<kvorum_tls::Connector>) {
        let previous = std::mem::replace(&mut *self.tls.lock(), tls.clone());
        if previous != tls {
            self.clients.lock().clear();
        }
    }

    pub(crate) fn set_credential(&self, credential: Option<Credential>) {
        *self.credential.lock() = credential;
    }

    /// Returns a client of the leader. Only the leader can promote a learner or transfer leadership.
    pub(crate) fn leader(&self, observed: &Observed) -> Result<Client, Error> {
        let leader = observed.running().find(|(_, status)| status.leader == Some(status.member));
        let url = leader.and_then(|(name, _)| observed.member(name).client_url());
        self.client(url.ok_or(Error::NoEndpoint)?)
    }

    pub(crate) fn client(&self, url: &str) -> Result<Client, Error> {
        let client = self.connection(url)?;
        Ok(match self.credential.lock().clone() {
            Some(credential) => client.with_credential(credential),
            None => client,
        })
    }

    pub(super) fn connection(&self, url: &str) -> Result<Client, Error> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(url) {
            return Ok(client.clone());
        }
        let client = match self.tls.lock().clone() {
            Some(tls) => Client::connect_to_peer(Names::default(), tls, [url], TIMEOUTS)?,
            None => Client::connect([url], TIMEOUTS)?,
        };
        clients.insert(url.to_owned(), client.clone());
        Ok(client)
    }

    /// Makes the next request to `url` use a new connection.
    pub(super) fn disconnect(&self, url: &str) {
        self.clients.lock().remove(url);
    }

    /// Closes the connections to all other URLs.
    pub(super) fn retain(&self, urls: &[&str]) {
        self.clients.lock().retain(|url, _| urls.contains(&url.as_str()));
    }
}

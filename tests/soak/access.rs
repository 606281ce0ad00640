//! How clients reach the cluster: the operator's Secrets, the current endpoints and the load balancer.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kvorum::api::KvorumClusterStatus;
use kvorum::client::{Client, Identity, Names, Timeouts, Tls, User};
use kvorum_testkit::balancer::Balancer;
use kvorum_testkit::local::LocalCluster;
use tokio::sync::watch;

const TIMEOUTS: Timeouts = Timeouts { dial: Duration::from_secs(2), call: Duration::from_secs(10) };
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub(crate) enum Login {
    Root,
    /// The tenant of `load/`, with a password.
    Load,
    /// The tenant of `app/`, with a certificate.
    App,
    /// The tenant of `noisy/`, with a password and a small quota.
    Noisy,
}

#[derive(Clone)]
pub(crate) struct Access {
    pub balancer: Arc<Balancer>,
    secrets: PathBuf,
    endpoints: watch::Receiver<Vec<String>>,
}

impl Access {
    /// Follows `status.endpoints` until the test ends.
    pub(crate) async fn start(local: &LocalCluster) -> Access {
        let (sender, endpoints) = watch::channel(local.status().unwrap().endpoints);
        let balancer = Arc::new(Balancer::start([]).await);
        balancer.set_backends(&*endpoints.borrow());
        let access = Access { balancer: balancer.clone(), secrets: local.dir.join("secrets"), endpoints };
        let path = local.dir.join("status.json");
        tokio::spawn(async move {
            while let Ok(bytes) = fs::read(&path) {
                let current = serde_json::from_slice::<KvorumClusterStatus>(&bytes).unwrap().endpoints;
                if !current.is_empty() && current != *sender.borrow() {
                    balancer.set_backends(&current);
                    sender.send_replace(current);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        });
        access
    }

    /// Returns a client of the members, which is replaced whenever their endpoints change.
    pub(crate) fn direct(&self, login: Login) -> watch::Receiver<Client> {
        let access = self.clone();
        let mut endpoints = self.endpoints.clone();
        let (sender, client) = watch::channel(self.connect(login, &endpoints.borrow_and_update()));
        tokio::spawn(async move {
            while endpoints.changed().await.is_ok() {
                sender.send_replace(access.connect(login, &endpoints.borrow_and_update()));
            }
        });
        client
    }

    pub(crate) fn balanced(&self, login: Login) -> Client {
        self.connect(login, &[self.balancer_url()])
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.endpoints.borrow().clone()
    }

    pub(crate) fn gateway_tls(&self) -> Tls {
        self.tls("db-gateway-tls")
    }

    pub(crate) fn gateway_user(&self) -> User {
        self.user("json", "db-user-json")
    }

    pub(crate) fn noisy(&self) -> User {
        self.user("noisy", "db-user-noisy")
    }

    pub(crate) fn root(&self) -> User {
        self.user("root", "db-root")
    }

    /// Returns the variables with which kvorumctl logs in as root through the balancer.
    pub(crate) fn environment(&self) -> Vec<(String, String)> {
        let file = |name| self.secrets.join("db-client-tls").join(name).display().to_string();
        let variables = [
            ("ENDPOINTS", self.balancer_url()),
            ("CACERT", file("ca.crt")),
            ("CERT", file("tls.crt")),
            ("KEY", file("tls.key")),
            ("USER", self.root().name),
            ("PASSWORD", self.root().password),
        ];
        variables.map(|(name, value)| (format!("ETCDCTL_{name}"), value)).into()
    }

    fn balancer_url(&self) -> String {
        self.balancer.url().replace("http:", "https:")
    }

    fn user(&self, name: &str, secret: &str) -> User {
        User {
            name: name.into(),
            password: fs::read_to_string(self.secrets.join(secret).join("password")).unwrap(),
        }
    }

    fn tls(&self, secret: &str) -> Tls {
        let secret = self.secrets.join(secret);
        let identity = Identity { certificate: secret.join("tls.crt"), key: secret.join("tls.key") };
        Tls { ca: Some(secret.join("ca.crt")), identity: Some(identity), ..Tls::default() }
    }

    /// Like etcd's client, this one waits for a connection until the deadline of a call.
    fn connect(&self, login: Login, endpoints: &[String]) -> Client {
        let tls = self.tls(if matches!(login, Login::App) { "db-user-app-tls" } else { "db-client-tls" });
        let client = Client::connect_with(tls, Names::default(), endpoints, TIMEOUTS).unwrap().patient(true);
        match login {
            Login::Root => client.as_user(self.root()),
            Login::Load => client.as_user(self.user("load", "db-user-load")),
            Login::Noisy => client.as_user(self.noisy()),
            Login::App => client,
        }
    }
}

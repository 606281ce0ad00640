//! Issuance and rotation, with real certificates in a Secret directory and a simulated clock.

mod handshakes;

use kvorum_api::{KvorumClusterStatus, TlsSecrets, TlsSpec};
use kvorum_planner::{EffectiveSpec, Identity, OwnedResources, Report, Step};
use serde_json::json;
use tempfile::TempDir;

use super::authority::Authorities;
use super::deployment::{TLS_KEYS, bundle_data, read_bundle};
use super::profile::DAY;
use super::*;
use crate::platform::local::secrets::SecretDirectory;
use crate::platform::{PlatformError, Secret, SecretData};

/// A cluster that has Secrets but no members.
struct Cluster {
    directory: TempDir,
    observed: Observed,
}

impl Platform for Cluster {
    type Found = ();

    async fn observe(&self) -> Result<(Observed, ()), PlatformError> {
        Ok((self.observed.clone(), ()))
    }

    fn drifted(&self, (): &(), _: &EffectiveSpec, _: &OwnedResources) -> Vec<String> {
        Vec::new()
    }

    async fn perform(&self, _: &Step, _: &EffectiveSpec, _: &Observed, (): &()) -> Result<(), PlatformError> {
        Ok(())
    }

    async fn publish(&self, _: &Report, _: &Observed, (): &()) -> Result<(), PlatformError> {
        Ok(())
    }

    async fn publish_unobserved(
        &self,
        _: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
    ) -> Result<(), PlatformError> {
        Ok(())
    }

    async fn read_secret(&self, name: &str) -> Result<Option<Secret>, PlatformError> {
        self.secrets().read(name)
    }

    async fn write_secret(
        &self,
        _: &Identity,
        name: &str,
        data: SecretData,
        previous: Option<&Secret>,
    ) -> Result<(), PlatformError> {
        self.secrets().write(name, &data, previous)
    }

    async fn delete_secret(&self, name: &str, secret: &Secret) -> Result<(), PlatformError> {
        self.secrets().delete(name, secret)
    }
}

impl Cluster {
    fn new() -> Self {
        let mut observed = Observed { now: timestamp(1_800_000_000), ..Observed::empty() };
        observed.addressing = crate::objects::addressing("db", "prod");
        observed.spec.tls = Some(TlsSpec::default());
        Self { directory: tempfile::tempdir().unwrap(), observed }
    }

    fn secrets(&self) -> SecretDirectory {
        SecretDirectory(self.directory.path().to_owned())
    }

    fn spec(&mut self) -> &mut TlsSpec {
        self.observed.spec.tls.as_mut().unwrap()
    }

    fn now(&self) -> i64 {
        self.observed.now.as_second()
    }

    /// Reconciles `seconds` later, with a newly started operator.
    async fn sync_after(&mut self, seconds: i64) -> TlsView {
        self.observed.now = timestamp(self.now() + seconds);
        Certificates::default().sync(self, &LeaderLease::Unbounded, &Members::default(), &self.observed).await
    }

    fn deployed(&self) -> Deployment {
        Deployment::parse(&self.secrets().read("db-member-tls").unwrap().unwrap()).unwrap()
    }

    fn bundle(&self, secret: &str) -> Bundle {
        read_bundle(&self.secrets().read(secret).unwrap().unwrap(), TLS_KEYS).unwrap()
    }

    /// Creates a Secret as a user would.
    fn provide(&self, name: &str, bundle: &Bundle) {
        let directory = self.directory.path().join(name);
        std::fs::create_dir_all(&directory).unwrap();
        for (key, value) in bundle_data(bundle, TLS_KEYS) {
            std::fs::write(directory.join(key), value).unwrap();
        }
    }

    /// Returns whether an application with this client Secret and the members accept each other.
    fn accepts(&self, client: &Bundle) -> bool {
        let deployed = self.deployed();
        let now = self.now();
        client.with_ca(&deployed.bundle(Role::Client).ca).verify(Role::Client.usages(), now).is_ok()
            && deployed.bundle(Role::Server).with_ca(&client.ca).verify(Role::Server.usages(), now).is_ok()
    }

    /// Reconciles, and checks that members and applications that are one step behind still connect.
    async fn step(&mut self, seconds: i64) -> TlsView {
        let before = self.deployed();
        let view = self.sync_after(seconds).await;
        assert_eq!(view.fault, None);
        let after = self.deployed();
        for role in Role::ALL {
            for (presents, trusts) in [(&before, &after), (&after, &before)] {
                presents
                    .bundle(role)
                    .with_ca(&trusts.bundle(role).ca)
                    .verify(role.usages(), self.now())
                    .unwrap();
            }
        }
        view
    }
}

#[tokio::test]
async fn the_client_secret_says_where_to_connect() {
    let mut cluster = Cluster::new();
    cluster.sync_after(0).await;
    let secret = cluster.secrets().read("db-client-tls").unwrap().unwrap();
    let entries = ["type", "provider", "endpoints", "host", "port"].map(|key| secret.text(key).unwrap());
    assert_eq!(entries, ["etcd", "kvorum", "https://db-client.prod.svc:2379", "db-client.prod.svc", "2379"]);
    assert!(cluster.accepts(&cluster.bundle("db-client-tls")));
    cluster.step(DAY).await;
    assert_eq!(
        cluster.secrets().read("db-client-tls").unwrap(),
        Some(secret),
        "a steady cluster writes nothing"
    );
}

#[tokio::test]
async fn certificates_and_cas_renew_without_a_gap() {
    let mut cluster = Cluster::new();
    (cluster.spec().certificate_validity_days, cluster.spec().ca_validity_days) = (9, 27);
    let first = cluster.sync_after(0).await;
    let version = cluster.secrets().read("db-member-tls").unwrap();
    assert_eq!(cluster.step(5 * DAY).await, first);
    assert_eq!(cluster.secrets().read("db-member-tls").unwrap(), version, "a steady cluster writes nothing");
    for _ in 0..50 {
        cluster.step(DAY / 2).await;
    }
    assert!(first.certificates[0].ca_not_after.0 < cluster.observed.now);
    let deployed = cluster.deployed();
    assert!(!deployed.is_rotating());
    let as_peer = deployed.bundle(Role::Client).with_ca(&deployed.bundle(Role::Peer).ca);
    assert!(as_peer.verify(Role::Client.usages(), cluster.now()).is_err());
}

#[tokio::test]
async fn rotation_waits_for_members_and_then_for_applications() {
    let mut cluster = Cluster::new();
    let auth = json!({ "users": [{ "name": "app", "authentication": "Certificate" }] });
    cluster.observed.spec.auth = serde_json::from_value(auth).unwrap();
    cluster.sync_after(0).await;
    let secrets = ["db-client-tls", "db-user-app-tls", "db-gateway-tls"];
    let old = secrets.map(|name| cluster.bundle(name));
    cluster.spec().ca_generation = 1;
    cluster.step(0).await;

    let spec = cluster.spec().clone();
    let now = cluster.now() + 9 * DAY;
    let context = Context {
        platform: &cluster,
        leader_lease: &LeaderLease::Unbounded,
        observed: &cluster.observed,
        spec,
        now,
    };
    let stored = cluster.secrets().read("db-member-tls").unwrap();
    let trusting = cluster.deployed();
    assert!(context.sync(stored.as_ref(), false, &mut Faults::default()).await == Some(trusting));
    assert!(cluster.bundle("db-user-app-tls").certificate == old[1].certificate);

    for _ in 0..4 {
        assert!(cluster.step(3600).await.rotation.unwrap().contains("applications must reload"));
        assert!(old.iter().all(|client| cluster.accepts(client)));
    }
    let reloaded = secrets.map(|name| cluster.bundle(name));
    cluster.step(DAY).await;
    assert_eq!(cluster.step(0).await.rotation, None);
    assert!(reloaded.iter().all(|client| cluster.accepts(client)));
    assert!(!old.iter().any(|client| cluster.accepts(&client.with_ca(&reloaded[0].ca))));

    cluster.observed.spec.auth = None;
    cluster.step(0).await;
    assert_eq!(cluster.secrets().read("db-user-app-tls").unwrap(), None);
    cluster.step(300 * DAY).await;
    cluster.step(100 * DAY).await;
    assert!(cluster.accepts(&cluster.bundle("db-gateway-tls")), "it is no longer renewed");
}

#[tokio::test]
async fn the_tenant_ca_signs_only_after_members_trust_it() {
    let mut cluster = Cluster::new();
    let entries = json!([{ "name": "datastore", "keys": { "signingKey": "ca.key" } }]);
    cluster.observed.spec.connection_secrets = serde_json::from_value(entries).unwrap();
    let signer = |cluster: &Cluster| {
        let secret = cluster.secrets().read("db-tenant-ca").unwrap()?;
        secret.text(kvorum_planner::connection::SIGNER_CERTIFICATE).map(|pem| pem.trim().to_owned())
    };
    let trusts =
        |cluster: &Cluster, ca: &str| Role::ALL.map(|role| cluster.deployed().bundle(role).ca.contains(ca));
    cluster.sync_after(0).await;
    let old = signer(&cluster).unwrap();
    assert_eq!(trusts(&cluster, &old), [false, false, true]);

    cluster.spec().ca_generation = 1;
    cluster.step(0).await;
    let spec = cluster.spec().clone();
    let now = cluster.now() + 9 * DAY;
    let context = Context {
        platform: &cluster,
        leader_lease: &LeaderLease::Unbounded,
        observed: &cluster.observed,
        spec,
        now,
    };
    let stored = cluster.secrets().read("db-member-tls").unwrap();
    context.sync(stored.as_ref(), false, &mut Faults::default()).await;
    assert_eq!(signer(&cluster).unwrap(), old);
    cluster.step(0).await;
    let new = signer(&cluster).unwrap();
    assert!(new != old && trusts(&cluster, &new)[2] && trusts(&cluster, &old)[2]);
    cluster.step(DAY).await;
    assert!(trusts(&cluster, &new)[2] && !trusts(&cluster, &old)[2]);

    cluster.observed.spec.connection_secrets.clear();
    // A manifest that omits `auth` has lost the entries that need it, too.
    cluster.observed.last_status.protections = vec!["auth".to_owned()];
    cluster.observed.last_status.cluster_id = Some("c1".to_owned());
    cluster.step(0).await;
    assert_eq!(signer(&cluster).as_ref(), Some(&new));
    cluster.observed.last_status.protections.clear();
    cluster.step(0).await;
    assert!(signer(&cluster).is_none() && trusts(&cluster, &new)[2]);
    cluster.step(DAY).await;
    assert!(!trusts(&cluster, &new)[2]);
}

#[tokio::test]
async fn expired_certificates_heal_in_one_reconcile() {
    for days in [400, 4000] {
        let mut cluster = Cluster::new();
        cluster.sync_after(0).await;
        cluster.observed.spec.paused = true;
        assert_eq!(
            cluster.sync_after(340 * DAY).await.fault.unwrap().reason,
            ConditionReason::CertificateExpiring
        );
        let view = cluster.sync_after(days * DAY).await;
        assert_eq!(
            (view.is_unusable, view.fault.unwrap().reason),
            (true, ConditionReason::CertificateExpired)
        );
        cluster.observed.spec.paused = false;
        assert_eq!(cluster.sync_after(0).await.fault, None);
        assert!(cluster.accepts(&cluster.bundle("db-client-tls")));
    }
}

#[tokio::test]
async fn bad_user_certificates_are_named_and_never_deployed() {
    let mut cluster = Cluster::new();
    let spec = TlsSpec::default();
    let [peer_secret_name, server_secret_name, client_secret_name] =
        Role::ALL.map(|role| role.name().to_owned());
    cluster.spec().secrets = Some(TlsSecrets { peer_secret_name, server_secret_name, client_secret_name });
    let view = cluster.sync_after(0).await;
    assert!(
        view.is_unusable && view.fault.unwrap().message.contains("Secret peer: the Secret does not exist")
    );

    let now = cluster.now();
    let past = cluster.now() - 400 * DAY;
    let cas = Authorities::renew(None, "user", &spec, past).unwrap();
    let issue = |profile: &Profile, at| cas.issue(profile, None, &spec, at).unwrap();
    let profiles = Role::ALL.map(|role| Profile::of(role, &cluster.observed, &spec));
    let [peer, server, client] = profiles.each_ref().map(|profile| issue(profile, now));
    for (name, bundle) in [("peer", &peer), ("server", &server), ("client", &client)] {
        cluster.provide(name, bundle);
    }
    assert_eq!(cluster.sync_after(0).await.fault, None);
    let deployed = cluster.deployed();
    for (name, bad, expected) in [
        ("peer", Bundle { key: server.key.clone(), ..peer.clone() }, "does not match"),
        ("peer", peer.with_ca(&server.ca), "not signed by a valid CA"),
        ("peer", peer.with_ca(""), "key ca.crt is missing"),
        ("peer", server.clone(), "serverAuth and clientAuth"),
        ("peer", issue(&profiles[0], past), "tls.crt has expired"),
        ("server", peer.clone(), "not valid for db-client.prod.svc"),
        ("client", issue(&Profile::of_user("db", "root"), now), "common name is root"),
        ("client", peer.clone(), "could act as members"),
    ] {
        let good = cluster.bundle(name);
        cluster.provide(name, &bad);
        let view = cluster.sync_after(0).await;
        let message = view.fault.unwrap().message;
        assert!(message.contains(&format!("Secret {name}: ")) && message.contains(expected), "{message}");
        assert!(!view.is_unusable && cluster.deployed() == deployed, "{expected}");
        cluster.provide(name, &good);
    }

    // A switch to the operator's CAs is a rotation, and can be reverted at any step.
    for steps in 1..4 {
        let secrets = cluster.spec().secrets.take();
        for _ in 0..steps {
            cluster.step(DAY).await;
        }
        cluster.spec().secrets = secrets;
        for _ in 0..3 {
            cluster.step(DAY).await;
        }
        assert!(cluster.deployed() == deployed);
    }
}

#[tokio::test]
async fn a_foreign_secret_is_never_overwritten() {
    for name in ["db-ca", "db-member-tls", "db-client-tls"] {
        let mut cluster = Cluster::new();
        let foreign = Bundle { certificate: "a".into(), key: "b".into(), ca: "c".into() };
        cluster.provide(name, &foreign);
        let message = cluster.sync_after(0).await.fault.unwrap().message;
        assert!(message.contains(&format!("Secret {name}: it already exists")), "{message}");
        assert!(cluster.bundle(name) == foreign);
        assert!(cluster.secrets().read(&format!("../{name}")).is_err());
    }
}

//! Undoes the deletion of a namespace's ConfigMaps and Secrets under a running kube-apiserver.

mod namespace;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;
use std::time::Duration;

use age::pq::Identity;
use age::secrecy::ExposeSecret;
use futures::StreamExt;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{ObjectMeta, PostParams};
use kube::runtime::reflector::{self, Store};
use kube::runtime::watcher;
use kube::{Api, Resource};
use kvorum::client::Client;
use kvorum::proto::etcdserverpb::RangeRequest;
use kvorum_core::transfer::{ArchiveStatus, STATUS_PATH};
use kvorum_testkit::address::Address;
use kvorum_testkit::call::range;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::TIMEOUTS;
use kvorum_testkit::process::{Launch, Process};
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio_util::task::AbortOnDropHandle;

use crate::migration::apiserver::ApiServer;
use crate::migration::fixture::run;

const OBJECTS: usize = 10;

/// `aesgcm` binds each Secret to its key in the store.
const ENCRYPTION_AT_REST: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers: [{aesgcm: {keys: [{name: test, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]
";

/// The UID and the data of each object, by kind and name.
type Objects = BTreeMap<(String, String), (String, Value)>;

#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=migration"]
fn deleted_objects_return_with_their_uids() {
    kvorum_test(Duration::from_secs(240), async |ctx| {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 3, ..ClusterConfig::default() }).await;
        let endpoints = cluster.client().endpoints().collect::<Vec<_>>().join(",");
        fs::write(ctx.dir().join("at-rest.yaml"), ENCRYPTION_AT_REST).unwrap();
        let api = ApiServer::in_folder(ctx, ctx.dir());
        let _server = api.start(&format!("{endpoints} --encryption-provider-config=at-rest.yaml")).await;
        let archiver = Archiver::start(ctx, &endpoints);
        archiver.wait_for(2).await;
        for namespace in ["tenant", "neighbor"] {
            api.kubectl(&format!("create namespace {namespace}")).await.unwrap();
        }
        for index in 0..OBJECTS {
            for kind in ["configmap", "secret generic"] {
                api.kubectl(&format!("-n tenant create {kind} app-{index} --from-literal=n={index}"))
                    .await
                    .unwrap();
            }
        }

        let (store, writes) = (cluster.client(), Cell::new(0));
        tokio::select! {
            () = write_elsewhere(api.client(), &writes) => unreachable!("the writer never ends"),
            () = delete_and_undo(&api, &store, &archiver, &writes) => {}
        }
        ctx.note(&format!("{} writes to another namespace succeeded", writes.get()));
    });
}

async fn delete_and_undo(api: &ApiServer<'_>, store: &Client, archiver: &Archiver, writes: &Cell<usize>) {
    let (config_maps, secrets) = (Informer::<ConfigMap>::start(api), Informer::<Secret>::start(api));
    let wait_for_informers = async |expected: &Objects| {
        until("the informers to catch up", WAIT_TIMEOUT, async || {
            assert!(config_maps.is_running() && secrets.is_running(), "an informer failed or listed again");
            let cached = index(config_maps.objects().into_iter().chain(secrets.objects()));
            holds(cached == *expected, format!("{cached:?}"))
        })
        .await;
    };
    let before = get(api).await;
    assert_eq!(before.len(), 2 * OBJECTS);
    wait_for_informers(&before).await;
    let point = revision(store).await;

    api.kubectl("-n tenant delete configmaps,secrets --all").await.unwrap();
    wait_for_informers(&Objects::new()).await;
    // Someone has already replaced one object, and the undo must leave it alone.
    api.kubectl("-n tenant create configmap app-0 --from-literal=n=newer").await.unwrap();
    let expected: Objects = before.into_iter().chain(get(api).await).collect();
    let compacted = revision(store).await;
    archiver.wait_for(compacted).await;
    archiver.ctl(&format!("compact {compacted} --physical")).await.unwrap();

    let writes_before = writes.get();
    for kind in ["configmaps", "secrets"] {
        let undo = format!("undo /registry/{kind}/tenant/ --to-revision={point} --only-deleted -w json");
        archiver.ctl(&format!("{undo} --dry-run")).await.expect_err("the cluster has compacted the objects");
        let undo = format!("{undo} {}", archiver.read_flags);
        let plan: Value =
            serde_json::from_str(&archiver.ctl(&format!("{undo} --dry-run")).await.unwrap()).unwrap();
        archiver.ctl(&format!("{undo} --confirm={}", plan["planId"].as_str().unwrap())).await.unwrap();
    }
    assert_eq!(get(api).await, expected);
    wait_for_informers(&expected).await;
    until("the writer to go on", WAIT_TIMEOUT, async || holds(writes.get() > writes_before, "no new write"))
        .await;

    // The objects that returned are ordinary ones.
    api.kubectl("-n tenant label secret app-1 returned=true").await.unwrap();
    api.kubectl("-n tenant delete configmap app-1").await.unwrap();
    wait_for_informers(&get(api).await).await;
}

/// Panics at the first request that fails. Each update also proves that nothing else has changed the object.
async fn write_elsewhere(client: kube::Client, writes: &Cell<usize>) {
    let api = Api::<ConfigMap>::namespaced(client, "neighbor");
    let metadata = ObjectMeta { name: Some("counter".to_owned()), ..ObjectMeta::default() };
    let mut object =
        api.create(&PostParams::default(), &ConfigMap { metadata, ..Default::default() }).await.unwrap();
    loop {
        object.data = Some([("n".to_owned(), writes.get().to_string())].into());
        object = api.replace("counter", &PostParams::default(), &object).await.unwrap();
        writes.set(writes.get() + 1);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn revision(store: &Client) -> i64 {
    range(store, &RangeRequest { key: "any".into(), ..Default::default() }).await.header.unwrap().revision
}

async fn get(api: &ApiServer<'_>) -> Objects {
    let list = api.kubectl("-n tenant get configmaps,secrets -o json").await.unwrap();
    index(serde_json::from_str::<Value>(&list).unwrap()["items"].as_array().unwrap().iter().cloned())
}

fn index(objects: impl Iterator<Item = Value>) -> Objects {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let entry = |object: Value| {
        let metadata = &object["metadata"];
        ((text(&object["kind"]), text(&metadata["name"])), (text(&metadata["uid"]), object["data"].clone()))
    };
    objects.map(entry).collect()
}

/// A cache that one list and its watch fill. It stops at any error, so it never catches up by listing again.
struct Informer<K: Resource<DynamicType = ()> + 'static> {
    cache: Store<K>,
    task: AbortOnDropHandle<()>,
}

impl<K> Informer<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Send + Sync + 'static,
    K: DeserializeOwned + serde::Serialize,
{
    fn start(api: &ApiServer<'_>) -> Self {
        let (cache, writer) = reflector::store();
        let events = watcher(Api::<K>::namespaced(api.client(), "tenant"), watcher::Config::default());
        let task =
            tokio::spawn(reflector::reflector(writer, events).for_each(async |event| drop(event.unwrap())));
        Self { cache, task: AbortOnDropHandle::new(task) }
    }

    fn is_running(&self) -> bool {
        !self.task.is_finished()
    }

    fn objects(&self) -> Vec<Value> {
        self.cache.state().iter().map(|object| serde_json::to_value(&**object).unwrap()).collect()
    }
}

/// Archives the cluster to a directory, encrypted.
struct Archiver {
    _process: Process,
    address: Address,
    endpoints: String,
    /// The flags that read and decrypt the archive.
    read_flags: String,
}

impl Archiver {
    fn start(ctx: &TestContext, endpoints: &str) -> Self {
        let (folder, address, identity) = (ctx.dir(), Address::claim(), Identity::generate());
        fs::create_dir(folder.join("store")).unwrap();
        fs::write(folder.join("identity"), identity.to_string().expose_secret()).unwrap();
        fs::write(folder.join("digest-key"), "0123456789abcdef".repeat(4)).unwrap();
        let store = format!("--store=file://{}/store", folder.display());
        let line = format!(
            "backup archive --endpoints={endpoints} {store} --schedule=test --flush-interval=200ms --encrypt-to={} \
             --digest-key-file=digest-key {}",
            identity.to_public(),
            address.client_url().replace("http://", "--status-listen=")
        );
        let process = Process::start(&Launch {
            program: program("kvorumctl").into(),
            arguments: line.split_whitespace().map(str::to_owned).collect(),
            environment: Vec::new(),
            dir: folder.to_owned(),
            log: ctx.log_file("archiver"),
        });
        let read_flags = format!("{store} --identity-file={}/identity", folder.display());
        Self { _process: process, address, endpoints: endpoints.to_owned(), read_flags }
    }

    async fn wait_for(&self, revision: i64) {
        let client = Client::connect([self.address.client_url()], TIMEOUTS).unwrap();
        until("the archive to reach the revision", WAIT_TIMEOUT, async || {
            let response = client.http_get(STATUS_PATH).await.map_err(|error| error.to_string())?;
            let status: ArchiveStatus = serde_json::from_slice(&response.body).unwrap();
            holds(status.window.is_some_and(|window| window.end_revision >= revision), &status)
        })
        .await;
    }

    async fn ctl(&self, line: &str) -> Result<String, String> {
        let line = format!("--endpoints={} --command-timeout=30s {line}", self.endpoints);
        run(program("kvorumctl").into(), &line).await
    }
}

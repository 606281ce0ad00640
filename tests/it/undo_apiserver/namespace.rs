//! Brings back a deleted namespace while kube-controller-manager collects garbage.

use kvorum_testkit::tools::tool;
use serde_json::json;

use super::*;

/// More than two transactions hold.
const OWNED: usize = 300;
const KINDS: &str = "configmaps,secrets,services,serviceaccounts,deployments,replicasets,widgets";
const CONTROLLERS: &str =
    "namespace garbage-collector deployment replicaset serviceaccount endpointslice job";

struct Scene<'a> {
    ctx: &'a TestContext,
    api: ApiServer<'a>,
    archiver: Archiver,
}

/// The namespace is named like a resource, and so are its neighbor and an object without a namespace.
#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=migration"]
fn a_deleted_namespace_returns_and_stays() {
    kvorum_test(Duration::from_secs(400), async |ctx| {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let (store, endpoints) = (cluster.client(), &cluster.members[0].client_url);
        fs::write(ctx.dir().join("at-rest.yaml"), ENCRYPTION_AT_REST).unwrap();
        let api = ApiServer::in_folder(ctx, ctx.dir());
        let _server = api
            .start(&format!("{endpoints} --etcd-prefix=/team --encryption-provider-config=at-rest.yaml"))
            .await;
        let scene = Scene { ctx, api, archiver: Archiver::start(ctx, endpoints) };
        scene.archiver.wait_for(2).await;
        scene.define_resources().await;
        let _controllers = scene.start_controllers();
        scene.populate().await;
        let (mut expected, old_pods) = (scene.objects("widgets").await, scene.pods().await);
        for name in [("ConfigMap", "leaving"), ("Service", "taken")] {
            expected.remove(&(name.0.to_owned(), name.1.to_owned())).unwrap();
        }

        scene.kubectl("delete namespace widgets --wait=false").await;
        let refusal =
            scene.archiver.ctl("undo /team/ --kubernetes-namespace=widgets --dry-run").await.unwrap_err();
        assert!(refusal.contains("is still terminating"), "{refusal}");
        scene
            .kubectl(r#"-n widgets patch configmap leaving --type=merge -p {"metadata":{"finalizers":null}}"#)
            .await;
        scene.kubectl("wait --for=delete namespace/widgets --timeout=120s").await;
        scene.kubectl("-n specs delete configmap unwanted").await;
        scene.kubectl("delete gadget widgets").await;
        scene.kubectl("-n specs create service clusterip thief --tcp=80 --clusterip=10.96.0.9").await;
        let neighbor = scene.objects("specs").await;

        let command = scene.first_advice().await;
        assert!(command.contains("--kubernetes-namespace widgets"), "{command}");
        let printed = scene.archiver.ctl(&format!("{command} --dry-run")).await.unwrap();
        for phrase in
            ["widgets/leaving (it was already being deleted", "widgets/taken (another Service", "  jobs"]
        {
            assert!(printed.contains(phrase), "{printed}");
        }
        let plan = scene.undo(&command).await;
        assert!(plan["warnings"].to_string().contains("secrets"), "{}", plan["warnings"]);
        scene.assert_stays(&expected, &old_pods).await;
        assert_eq!(scene.objects("specs").await, neighbor);
        assert_eq!(scene.kubectl("get gadgets,jobs -A -o name").await, "");

        // The second deletion is only in the archive.
        let old_pods = scene.pods().await;
        scene.kubectl("delete namespace widgets --timeout=120s").await;
        let plan = scene.archiver.ctl(&format!("{command} --dry-run -w json")).await.unwrap();
        assert!(plan.contains("widgets was also deleted in revision"), "{plan}");
        let compacted = revision(&store).await;
        scene.archiver.wait_for(compacted).await;
        scene.archiver.ctl(&format!("compact {compacted} --physical")).await.unwrap();
        let refusal = scene.archiver.ctl(&format!("{command} --dry-run")).await.unwrap_err();
        assert!(refusal.contains("set --store"), "{refusal}");
        scene.undo(&format!("{command} {}", scene.archiver.read_flags)).await;
        scene.assert_stays(&expected, &old_pods).await;

        scene.a_deleted_definition_returns_with_its_objects().await;
    });
}

impl Scene<'_> {
    async fn kubectl(&self, line: &str) -> String {
        self.api.kubectl(line).await.unwrap()
    }

    async fn create(&self, items: impl IntoIterator<Item = Value>) {
        let file = self.ctx.dir().join("objects.json");
        fs::write(
            &file,
            json!({"apiVersion": "v1", "kind": "List", "items": Value::from_iter(items)}).to_string(),
        )
        .unwrap();
        self.kubectl(&format!("create --validate=false -f {}", file.display())).await;
    }

    async fn define_resources(&self) {
        let define = |(kind, plural, scope)| {
            json!({
                "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": {"name": format!("{plural}.example.com")},
                "spec": {
                    "group": "example.com", "scope": scope, "names": {"kind": kind, "plural": plural},
                    "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}],
                },
            })
        };
        self.create([("Widget", "widgets", "Namespaced"), ("Gadget", "gadgets", "Cluster")].map(define))
            .await;
        self.kubectl("wait --for=condition=Established crd --all").await;
    }

    fn start_controllers(&self) -> Process {
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "users": [{"name": "test", "user": {"token": "test-token"}}],
            "clusters": [{"name": "test", "cluster": {"server": self.api.url(), "certificate-authority": "ca.pem"}}],
        });
        fs::write(self.ctx.dir().join("kubeconfig"), config.to_string()).unwrap();
        let controllers =
            Vec::from_iter(CONTROLLERS.split(' ').map(|name| format!("{name}-controller"))).join(",");
        let flags = format!(
            "--kubeconfig=kubeconfig --controllers={controllers} --leader-elect=false --secure-port=0"
        );
        Process::start(&Launch {
            program: tool("kube-controller-manager"),
            arguments: flags.split(' ').map(str::to_owned).collect(),
            environment: Vec::new(),
            dir: self.ctx.dir().to_owned(),
            log: self.ctx.log_file("kube-controller-manager"),
        })
    }

    async fn populate(&self) {
        for line in [
            "create namespace widgets",
            "create namespace specs",
            "-n specs create configmap unwanted",
            "-n specs create service clusterip widgets --tcp=80 --clusterip=10.96.0.7",
            "-n widgets create service clusterip web --tcp=80 --clusterip=10.96.0.8",
            "-n widgets create service clusterip taken --tcp=80 --clusterip=10.96.0.9",
            "-n widgets create deployment web --image=web --replicas=2",
            "-n widgets create job once --image=web",
            "-n widgets create secret generic login --from-literal=password=secret",
            "-n widgets create configmap adopted",
        ] {
            self.kubectl(line).await;
        }
        let object =
            |version, kind, metadata| json!({"apiVersion": version, "kind": kind, "metadata": metadata});
        let config_map = |metadata| object("v1", "ConfigMap", metadata);
        self.create([
            object("example.com/v1", "Gadget", json!({"name": "widgets"})),
            object("example.com/v1", "Widget", json!({"name": "other", "namespace": "specs"})),
            object("example.com/v1", "Widget", json!({"name": "owner", "namespace": "widgets"})),
            config_map(
                json!({"name": "leaving", "namespace": "widgets", "finalizers": ["example.com/hold"]}),
            ),
        ])
        .await;
        let owners = async |name: &str| {
            let uid =
                self.kubectl(&format!("-n widgets get widget {name} -o jsonpath={{.metadata.uid}}")).await;
            json!([{"apiVersion": "example.com/v1", "kind": "Widget", "name": name, "uid": uid}])
        };
        let owner = owners("owner").await;
        let owned = |index| json!({"name": format!("owned-{index}"), "namespace": "widgets", "ownerReferences": owner});
        let youngest = object("example.com/v1", "Widget", json!({"name": "young", "namespace": "widgets"}));
        self.create((0..OWNED).map(|index| config_map(owned(index))).chain([youngest])).await;
        let adoption = json!({"metadata": {"ownerReferences": owners("young").await}});
        self.kubectl(&format!("-n widgets patch configmap adopted --type=merge -p {adoption}")).await;
        self.kubectl("-n widgets delete configmap leaving --wait=false").await;
    }

    async fn objects(&self, namespace: &str) -> Objects {
        let list: Value =
            serde_json::from_str(&self.kubectl(&format!("-n {namespace} get {KINDS} -o json")).await)
                .unwrap();
        index(list["items"].as_array().unwrap().iter().cloned())
    }

    /// Waits for both Pods of the Deployment, and returns their UIDs.
    async fn pods(&self) -> Vec<String> {
        until("two Pods", WAIT_TIMEOUT, async || {
            let uids = self.kubectl("-n widgets get pods -l app=web -o jsonpath={..metadata.uid}").await;
            holds(uids.split(' ').count() == 2, &uids)?;
            Ok(uids.split(' ').map(str::to_owned).collect())
        })
        .await
    }

    async fn first_advice(&self) -> String {
        let printed = self.archiver.ctl("diff /team/").await.unwrap();
        assert!(printed.starts_with("Largest deletions:"), "{printed}");
        printed.lines().find_map(|line| line.trim().strip_prefix("kvorumctl ")).expect(&printed).to_owned()
    }

    async fn undo(&self, command: &str) -> Value {
        let plan = self.archiver.ctl(&format!("{command} --dry-run -w json")).await.unwrap();
        let plan: Value = serde_json::from_str(&plan).unwrap();
        self.archiver
            .ctl(&format!("{command} --confirm={}", plan["planId"].as_str().unwrap()))
            .await
            .unwrap();
        plan
    }

    async fn assert_stays(&self, expected: &Objects, old_pods: &[String]) {
        assert!(self.pods().await.iter().all(|uid| !old_pods.contains(uid)));
        // The garbage collector has seen the objects that returned once it deletes a later orphan.
        let lost = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "lost", "uid": "lost"}]);
        let metadata = json!({"name": "orphan", "namespace": "widgets", "ownerReferences": lost});
        self.create([json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})]).await;
        self.kubectl("-n widgets wait --for=delete configmap/orphan --timeout=120s").await;
        assert_eq!(self.kubectl("get namespace widgets -o jsonpath={.status.phase}").await, "Active");
        let found = self.objects("widgets").await;
        let lost = Vec::from_iter(expected.keys().filter(|name| found.get(*name) != expected.get(*name)));
        assert!(found == *expected, "of {} objects, these differ: {lost:?}", found.len());
    }

    async fn a_deleted_definition_returns_with_its_objects(&self) {
        self.create([
            json!({"apiVersion": "example.com/v1", "kind": "Gadget", "metadata": {"name": "kept"}}),
        ])
        .await;
        self.kubectl("delete crd gadgets.example.com").await;
        let printed = self.archiver.ctl("diff /team/").await.unwrap();
        let commands = printed.lines().filter_map(|line| line.trim().strip_prefix("kvorumctl "));
        for command in commands {
            self.undo(command).await;
        }
        until("the object to return", WAIT_TIMEOUT, async || self.api.kubectl("get gadget kept").await).await;
        let mark =
            self.kubectl("get crd gadgets.example.com -o jsonpath={.metadata.deletionTimestamp}").await;
        assert_eq!(mark, "", "{printed}");
    }
}

//! Members export spans to a receiver that is built on OTLP's own messages.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum::proto::etcdserverpb::auth_client::AuthClient;
use kvorum::proto::etcdserverpb::kv_client::KvClient;
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::{put, put_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status};

use crate::migration::apiserver::ApiServer;

const LIMIT: Duration = Duration::from_secs(120);
const CALLER_SPAN: u64 = 0x00f0_67aa_0ba9_02b7;
const SAMPLE_ALL: &str = "--distributed-tracing-sampling-rate=1000000";

/// A span, with its own attributes and those of its resource.
#[derive(Clone, Debug)]
struct Exported {
    span: Span,
    attributes: BTreeMap<String, String>,
}

impl Exported {
    fn attribute(&self, name: &str) -> &str {
        self.attributes.get(name).map_or("", String::as_str)
    }

    fn is_call(&self) -> bool {
        self.span.kind == SpanKind::Server as i32
    }
}

#[derive(Clone, Default)]
struct Received(Arc<Mutex<Vec<Exported>>>);

fn attribute_text(attribute: &KeyValue) -> (String, String) {
    let text = match attribute.value.clone().and_then(|value| value.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    };
    (attribute.key.clone(), text)
}

#[tonic::async_trait]
impl TraceService for Received {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut all = self.0.lock().unwrap();
        for batch in request.into_inner().resource_spans {
            let resource = batch.resource.unwrap_or_default();
            for span in batch.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                let attributes =
                    resource.attributes.iter().chain(&span.attributes).map(attribute_text).collect();
                all.push(Exported { span, attributes });
            }
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// A collector at its own address. It refuses connections until it serves.
struct Collector {
    address: Address,
    received: Received,
    server: Option<AbortOnDropHandle<()>>,
}

impl Collector {
    fn stopped() -> Collector {
        Collector { address: Address::claim(), received: Received::default(), server: None }
    }

    fn start() -> Collector {
        let mut collector = Collector::stopped();
        collector.serve();
        collector
    }

    fn socket(&self) -> SocketAddr {
        SocketAddr::from((self.address.ip(), 4317))
    }

    fn serve(&mut self) {
        assert!(self.server.is_none(), "the collector already serves");
        let incoming = TcpIncoming::bind(self.socket()).unwrap();
        let router = Server::builder().add_service(TraceServiceServer::new(self.received.clone()));
        let task = tokio::spawn(async move { router.serve_with_incoming(incoming).await.unwrap() });
        self.server = Some(AbortOnDropHandle::new(task));
    }

    async fn cluster(&self, ctx: &TestContext, members: usize, flags: &[&str]) -> Cluster {
        let mut flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        flags.push("--enable-distributed-tracing".to_owned());
        flags.push(format!("--distributed-tracing-address={}", self.socket()));
        Cluster::start_new(ctx, ClusterConfig { members, flags, ..ClusterConfig::steady() }).await
    }

    fn spans(&self) -> Vec<Exported> {
        self.received.0.lock().unwrap().clone()
    }

    /// Waits for a span that matches.
    async fn find(&self, what: &str, matches: impl Fn(&Exported) -> bool) -> Exported {
        until(what, WAIT_TIMEOUT, async || {
            let spans = self.spans();
            spans.iter().find(|span| matches(span)).cloned().ok_or(format!("{} other spans", spans.len()))
        })
        .await
    }

    async fn call_in_trace(&self, trace: u128) -> Exported {
        self.find("the span of a call", |span| span.is_call() && span.span.trace_id == trace.to_be_bytes())
            .await
    }

    /// Returns the names of a call's phases. They arrive together with the call, and must lie within it in order.
    fn phases(&self, call: &Exported) -> Vec<String> {
        let mut phases: Vec<Span> = self.spans().into_iter().map(|exported| exported.span).collect();
        phases.retain(|span| span.parent_span_id == call.span.span_id && span.trace_id == call.span.trace_id);
        let mut times = vec![call.span.start_time_unix_nano];
        times.extend(phases.iter().flat_map(|span| [span.start_time_unix_nano, span.end_time_unix_nano]));
        times.push(call.span.end_time_unix_nano);
        assert!(times.is_sorted(), "{call:?} {phases:?}");
        phases.into_iter().map(|span| span.name).collect()
    }
}

fn in_trace<T>(trace: u128, is_sampled: bool, message: T) -> Request<T> {
    let header = format!("00-{trace:032x}-{CALLER_SPAN:016x}-{:02x}", u8::from(is_sampled));
    let mut request = Request::new(message);
    request.metadata_mut().insert("traceparent", header.parse().unwrap());
    request
}

async fn wait_for_log(member: &Member, text: &str) {
    until(text, WAIT_TIMEOUT, async || holds(member.log_text().contains(text), "not logged")).await;
}

async fn kv(member: &Member) -> KvClient<Channel> {
    KvClient::connect(member.client_url.clone()).await.unwrap()
}

#[test]
fn a_call_joins_its_callers_trace_and_shows_what_it_waited_for() {
    kvorum_test(LIMIT, async |ctx| {
        let collector = Collector::start();
        let cluster = collector.cluster(ctx, 1, &["--distributed-tracing-service-name=store"]).await;
        let mut client = kv(&cluster.members[0]).await;
        client.put(put_request("without-a-trace", "value")).await.unwrap();
        client.put(in_trace(1, false, put_request("not-sampled", "value"))).await.unwrap();
        client.put(in_trace(2, true, put_request("sampled", "value"))).await.unwrap();
        client.range(in_trace(3, true, crate::range_request("sampled"))).await.unwrap();

        let write = collector.call_in_trace(2).await;
        assert_eq!(write.span.name, "etcdserverpb.KV/Put");
        assert_eq!(write.span.parent_span_id, CALLER_SPAN.to_be_bytes());
        let names = ["service.name", "service.instance.id", "rpc.grpc.status_code", "kvorum.key"];
        assert_eq!(names.map(|name| write.attribute(name)), ["store", "m0", "0", "sampled"]);
        assert_eq!(collector.phases(&write), ["admission", "queue", "disk", "quorum", "apply"]);

        let read = collector.call_in_trace(3).await;
        assert_eq!(collector.phases(&read), ["admission", "read index"]);
        // Calls are exported in order, so the first two would have arrived by now.
        assert_eq!(collector.spans().iter().filter(|span| span.is_call()).count(), 2);
    });
}

#[test]
fn a_follower_shows_one_wait_and_a_leader_shows_its_missing_quorum() {
    kvorum_test(LIMIT, async |ctx| {
        let collector = Collector::start();
        let mut cluster = collector.cluster(ctx, 3, &[]).await;
        let leader = cluster.leadership().await.leader;
        let followers = [1, 2].map(|offset| &cluster.members[(leader + offset) % 3]);

        kv(followers[0]).await.put(in_trace(1, true, put_request("key", "value"))).await.unwrap();
        let forwarded = collector.call_in_trace(1).await;
        assert_eq!(forwarded.attribute("service.instance.id"), followers[0].name);
        assert_eq!(collector.phases(&forwarded), ["admission", "leader"]);

        let mut client = kv(&cluster.members[leader]).await;
        followers.iter().for_each(|follower| follower.pause());
        let mut trace = 1;
        // A busy disk may use up the deadline of a write.
        until("a write to end in the wait for a quorum", WAIT_TIMEOUT, async || {
            trace += 1;
            let mut request = in_trace(trace, true, put_request("key", "value"));
            request.set_timeout(Duration::from_secs(1));
            assert!(client.put(request).await.is_err());
            let phases = collector.phases(&collector.call_in_trace(trace).await);
            holds(phases == ["admission", "queue", "disk", "quorum"], &phases)
        })
        .await;

        // The other members have learned nothing of the follower's trace.
        let spans = collector.spans();
        assert_eq!(spans.iter().filter(|span| span.span.trace_id == forwarded.span.trace_id).count(), 3);
    });
}

#[test]
fn spans_hold_no_values_or_credentials() {
    kvorum_test(LIMIT, async |ctx| {
        const SECRET: &str = "s3cr3t";
        let collector = Collector::start();
        let cluster = collector.cluster(ctx, 1, &[SAMPLE_ALL, "--bcrypt-cost=4"]).await;
        let member = &cluster.members[0];
        let mut auth = AuthClient::connect(member.client_url.clone()).await.unwrap();
        let user =
            pb::AuthUserAddRequest { name: "root".into(), password: SECRET.into(), ..Default::default() };
        auth.user_add(user).await.unwrap();
        let grant = pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
        auth.user_grant_role(grant).await.unwrap();
        auth.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
        let login = |name: &str| pb::AuthenticateRequest { name: name.into(), password: SECRET.into() };
        // The password is typed into the wrong field.
        auth.authenticate(login(SECRET)).await.unwrap_err();
        let token = auth.authenticate(login("root")).await.unwrap().into_inner().token;

        let mut request = in_trace(1, true, put_request("key", SECRET));
        request.metadata_mut().insert("token", token.parse().unwrap());
        for header in ["tracestate", "baggage"] {
            request.metadata_mut().insert(header, format!("vendor={SECRET}").parse().unwrap());
        }
        kv(member).await.put(request).await.unwrap();

        collector.call_in_trace(1).await;
        let exported = format!("{:?}", collector.spans());
        for name in ["etcdserverpb.Auth/UserAdd", "etcdserverpb.Auth/Authenticate"] {
            assert!(exported.contains(name), "{exported}");
        }
        assert!(!exported.contains(SECRET) && !exported.contains(&token), "{exported}");
    });
}

#[test]
fn a_dead_collector_holds_up_no_call_and_no_stop() {
    kvorum_test(LIMIT, async |ctx| {
        let mut collector = Collector::stopped();
        let mut cluster = collector.cluster(ctx, 1, &[SAMPLE_ALL]).await;
        let member = &mut cluster.members[0];

        put(member.client(), "refused", "value").await;
        wait_for_log(member, "failed to export spans").await;

        // This listener never responds. The member serves more calls than its queue of spans holds.
        let frozen = TcpListener::bind(collector.socket()).unwrap();
        let mut client = kv(member).await;
        until("spans to be dropped", WAIT_TIMEOUT, async || {
            for _ in 0..500 {
                client.range(crate::range_request("refused")).await.unwrap();
            }
            holds(member.log_text().contains("dropping spans"), "not logged")
        })
        .await;
        put(member.client(), "frozen", "value").await;
        assert_eq!(member.log_text().matches("failed to export spans").count(), 1);
        drop(client);
        member.stop().await;

        // A collector that comes up late gets the spans from then on.
        drop(frozen);
        member.start();
        member.ready().await;
        until("another failed export", WAIT_TIMEOUT, async || {
            put(member.client(), "refused", "value").await;
            holds(member.log_text().matches("failed to export spans").count() == 2, "not logged")
        })
        .await;
        collector.serve();
        until("spans to arrive", WAIT_TIMEOUT, async || {
            put(member.client(), "back", "value").await;
            holds(collector.spans().iter().any(|span| span.attribute("kvorum.key") == "back"), "none")
        })
        .await;
        wait_for_log(member, "exporting spans again").await;
    });
}

#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=migration"]
fn a_trace_of_kube_apiserver_shows_the_stores_part_of_a_request() {
    kvorum_test(Duration::from_secs(240), async |ctx| {
        let collector = Collector::start();
        let cluster = collector.cluster(ctx, 1, &[]).await;
        let configuration = format!(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: TracingConfiguration\n\
             endpoint: {}\nsamplingRatePerMillion: 1000000\n",
            collector.socket()
        );
        std::fs::write(ctx.dir().join("tracing.yaml"), configuration).unwrap();
        let api = ApiServer::in_folder(ctx, ctx.dir());
        let store = format!("{} --tracing-config-file=tracing.yaml", cluster.members[0].client_url);
        let _process = api.start(&store).await;
        api.kubectl("create namespace traced").await.unwrap();

        let is_creation = |span: &Exported| {
            span.span.name == "etcdserverpb.KV/Txn"
                && span.attribute("kvorum.key") == "/registry/namespaces/traced"
        };
        let write = collector.find("the store's span", is_creation).await;
        assert_eq!(collector.phases(&write), ["admission", "queue", "disk", "quorum", "apply"]);
        let caller = collector
            .find("the API server's span", |span| span.span.span_id == write.span.parent_span_id)
            .await;
        assert_eq!(caller.span.trace_id, write.span.trace_id);
        assert_ne!(caller.attribute("service.name"), write.attribute("service.name"));
        let is_request = |span: &Exported| {
            span.is_call()
                && span.span.trace_id == write.span.trace_id
                && span.span.span_id != write.span.span_id
        };
        collector.find("the span of the HTTP request", is_request).await;
    });
}

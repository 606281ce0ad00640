//! Sends a JSON request over any transport, and returns the responses as JSON.

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

use futures::stream::{self, BoxStream};
use futures::{SinkExt, StreamExt};
use http::{Method, Response};
use hyper::body::Incoming;
use kvorum_daemon::rpc::gateway::ROUTES;
use kvorum_testkit::gateway::{Gateway, lines};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};
use serde_json::{Value, json};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic::transport::Channel;
use tonic_prost::ProstEncoder;

use crate::answers::Names;
use crate::cluster::Cluster;

/// Each item has the message or error under `body`, beside details of the transport.
pub(super) type Messages = BoxStream<'static, Value>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Transport {
    Grpc,
    Http,
    /// Falls back to HTTP unless the client streams, because etcd would wait for the end of the request.
    WebSocket,
}

pub(super) const TRANSPORTS: [Transport; 3] = [Transport::Grpc, Transport::Http, Transport::WebSocket];

pub(super) struct Endpoint {
    pub(super) gateway: Gateway,
    pub(super) names: Names,
    pub(super) tokens: HashMap<&'static str, String>,
    channel: Channel,
}

impl Endpoint {
    pub(super) fn new(cluster: &Cluster) -> Endpoint {
        let member = &cluster.members[0];
        let tokens = HashMap::from([("invalid", "invalid".to_owned())]);
        Endpoint {
            gateway: Gateway::new(&member.client_url),
            names: cluster.names(),
            tokens,
            channel: member.channel(),
        }
    }

    /// Starts the call in the background.
    pub(super) fn open(&self, transport: Transport, user: &str, path: &str, request: &Value) -> Messages {
        let (method, token, request) = (method(path), self.tokens.get(user), request.clone());
        let gateway = |header, prefix: &str| match token {
            Some(token) => self.gateway.with_header(header, &format!("{prefix}{token}")),
            None => self.gateway.clone(),
        };
        let path = format!("/v3/{path}");
        let task = match transport {
            Transport::Grpc => tokio::spawn(grpc(self.channel.clone(), method, token.cloned(), request)),
            Transport::WebSocket if method.is_client_streaming() => {
                tokio::spawn(websocket(gateway("sec-websocket-protocol", "Bearer, "), path, request))
            }
            Transport::Http | Transport::WebSocket => {
                let gateway = gateway("authorization", "");
                tokio::spawn(async move { http_messages(gateway.send(Method::POST, &path, request).await) })
            }
        };
        stream::once(Box::pin(async { task.await.expect("start the call") })).flatten().boxed()
    }
}

/// Returns the method for a path relative to `/v3/`.
pub(super) fn method(path: &str) -> MethodDescriptor {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(kvorum_proto::DESCRIPTORS).expect("valid descriptors"));
    let (_, grpc_path) = ROUTES.iter().find(|route| route.0.strip_prefix("/v3/") == Some(path)).expect(path);
    let (service, name) = grpc_path[1..].split_once('/').expect(path);
    POOL.get_service_by_name(service).expect(path).methods().find(|method| method.name() == name).expect(path)
}

pub(super) fn http_messages(response: Response<Incoming>) -> Messages {
    let (head, body) = response.into_parts();
    let headers: BTreeMap<_, _> = head
        .headers
        .iter()
        .map(|(name, value)| (name.as_str(), value.to_str().expect("an ASCII header")))
        .filter(|(name, _)| !["date", "content-length", "transfer-encoding"].contains(name))
        .filter(|(name, _)| !name.starts_with("grpc-metadata-kvorum-"))
        .collect();
    let head = json!({"status": head.status.as_u16(), "headers": headers});
    // The empty line reports the status and headers of a response without a body.
    let lines = lines(body).chain(stream::iter([String::new()]));
    Box::pin(lines.map(move |line| {
        let mut message = parse_line(&line);
        message["head"] = head.clone();
        message
    }))
}

async fn websocket(gateway: Gateway, path: String, request: Value) -> Messages {
    let mut socket = gateway.websocket(&path).await;
    socket.send(request.to_string().into()).await.expect("send a message");
    socket.map(|message| parse_line(&message.expect("receive a message").to_string())).boxed()
}

/// Keeps the field order and the line break. Spaces are dropped, because they vary between builds of etcd.
fn parse_line(line: &str) -> Value {
    let order: Vec<_> =
        line.match_indices("\":").filter_map(|(end, _)| line[..end].rsplit('"').next()).collect();
    let body = serde_json::from_str(line).unwrap_or_else(|_| json!({"text": line}));
    json!({"body": body, "order": order.join(" "), "newline": line.ends_with('\n')})
}

async fn grpc(channel: Channel, method: MethodDescriptor, token: Option<String>, request: Value) -> Messages {
    let mut request =
        tonic::Request::new(DynamicMessage::deserialize(method.input(), request).expect("a request"));
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.parse().expect("an ASCII token"));
    }
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name()).parse().expect("a path");
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("connect");
    let results = match client.server_streaming(request, path, JsonCodec(method.output())).await {
        Ok(response) => response.into_inner().boxed(),
        Err(status) => stream::iter([Err(status)]).boxed(),
    };
    let error = |status: Status| json!({"code": i32::from(status.code()), "message": status.message()});
    results.map(move |result| json!({"body": result.unwrap_or_else(error)})).boxed()
}

/// Decodes responses of one type to JSON.
#[derive(Clone)]
struct JsonCodec(MessageDescriptor);

impl Codec for JsonCodec {
    type Encode = DynamicMessage;
    type Decode = Value;
    type Encoder = ProstEncoder<DynamicMessage>;
    type Decoder = JsonCodec;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(Default::default())
    }

    fn decoder(&mut self) -> JsonCodec {
        self.clone()
    }
}

impl Decoder for JsonCodec {
    type Item = Value;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Value>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), source).expect("a valid response");
        Ok(Some(to_json(self.0.clone(), &message, &SerializeOptions::new().use_proto_field_name(true))))
    }
}

pub(super) fn to_json(
    descriptor: MessageDescriptor,
    message: &impl Message,
    options: &SerializeOptions,
) -> Value {
    let message =
        DynamicMessage::decode(descriptor, &*message.encode_to_vec()).expect("a matching descriptor");
    message
        .serialize_with_options(serde_json::value::Serializer, options)
        .expect("a message converts to JSON")
}

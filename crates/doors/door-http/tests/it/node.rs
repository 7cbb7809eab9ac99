//! The test fixture: a broker with its HTTP door, and request helpers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::{Broker, Counters, LoginOptions};
use door_http::ServerOptions;
use listener::{Limits, Listener};
use listener_http::{ConnectionReuse, HttpService};
use reqwest::{Body, Method, Response};
use seglog::LogStore;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_broker::{FaultyStore, TestBroker, options, until};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::client::{Client, Request};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
pub(crate) const NDJSON: &str = "application/x-ndjson";

pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    pub(crate) broker: Broker,
    pub(crate) store: Arc<FaultyStore<LogStore>>,
    client: Client,
    shutdown: Option<oneshot::Sender<()>>,
    server: JoinHandle<()>,
    _data: TempDir,
}

pub(crate) async fn node() -> Node {
    node_with(|_| ()).await
}

pub(crate) struct Setup {
    pub(crate) address: &'static str,
    pub(crate) limits: Limits,
    pub(crate) options: ServerOptions,
}

/// Starts a node whose default settings `change` has adjusted.
pub(crate) fn node_with(change: impl FnOnce(&mut Setup)) -> impl Future<Output = Node> {
    let mut setup = Setup {
        address: "127.0.0.1:0",
        limits: Limits::default(),
        options: ServerOptions::default(),
    };
    change(&mut setup);
    start(setup)
}

async fn start(setup: Setup) -> Node {
    let TestBroker {
        broker, store, dir, ..
    } = TestBroker::start(options()).await;
    let listener = TcpListener::bind(setup.address).await.unwrap();
    let address = listener.local_addr().unwrap();
    let (shutdown, stopped) = oneshot::channel();
    let stop = async {
        let _ = stopped.await;
    };
    let client = broker.client(LoginOptions::default());
    let connections = Listener::new(setup.limits, None);
    broker.list_connections_with(door::ListenerConnections(connections.clone()));
    let door = door::Door::new("hark".to_owned(), address, client, connections.clone());
    let handler = door_http::handler(door.clone(), door_http_admin::ROUTES, setup.options);
    let service = HttpService::new(handler, ConnectionReuse::KeepAlive);

    let server = tokio::spawn(door.serve(listener, service.clone(), stop));
    let client = Client::new(move || connections.connect_in_memory(address, service.clone()));
    Node {
        address,
        broker,
        store,
        client,
        shutdown: Some(shutdown),
        server,
        _data: dir,
    }
}

impl Node {
    pub(crate) fn connect(&self) -> DuplexStream {
        (self.client.connect)()
    }

    pub(crate) fn request(&self, method: Method, path: &str) -> Request {
        self.client
            .request(method, format!("http://{}{path}", self.address))
    }

    pub(crate) async fn get(&self, path: &str) -> (u16, Value) {
        execute(self.request(Method::GET, path)).await
    }

    /// Sends a GET, and reads only the response head.
    pub(crate) async fn open(&self, path: &str) -> Response {
        self.request(Method::GET, path).send().await
    }

    pub(crate) fn spawn_get(&self, path: &str) -> JoinHandle<(u16, Value)> {
        tokio::spawn(execute(self.request(Method::GET, path)))
    }

    pub(crate) fn upload(&self, path: &str, media_type: &str, body: impl Into<Body>) -> Request {
        let request = self.request(Method::POST, path);
        request.media_type(media_type).body(body)
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> (u16, Value) {
        execute(self.request(Method::POST, path).json(&body)).await
    }

    pub(crate) async fn ok(&self, method: Method, path: &str, body: Value) -> Value {
        let mut request = self.request(method, path);
        if !body.is_null() {
            request = request.json(&body);
        }
        let (status, response) = execute(request).await;
        assert!(status < 300, "{path}: {status} {response}");
        response
    }

    pub(crate) async fn get_ok(&self, path: &str) -> Value {
        self.ok(Method::GET, path, Value::Null).await
    }

    pub(crate) async fn post_ok(&self, path: &str, body: Value) -> Value {
        self.ok(Method::POST, path, body).await
    }

    pub(crate) async fn delete_ok(&self, path: &str) -> Value {
        self.ok(Method::DELETE, path, Value::Null).await
    }

    pub(crate) async fn create(&self, topic: Value) -> Value {
        self.post_ok("/admin/topics", topic).await
    }

    pub(crate) async fn publish(&self, topic: &str, message: &str) -> Value {
        let body = json!({"topic": topic, "message": message});
        self.post_ok("/publish", body).await
    }

    /// Publishes to the topic `t`.
    pub(crate) async fn publish_to(&self, partition: u32, message: &str) {
        let body = json!({"topic": "t", "message": message, "partition": partition});
        self.post_ok("/publish", body).await;
    }

    /// Publishes without JSON, which is slow for a large message in unoptimised code.
    pub(crate) async fn publish_raw(&self, topic: &str, message: String) {
        let request = self.upload(&format!("/topics/{topic}/records"), "text/plain", message);
        assert_eq!(execute(request).await.0, 200);
    }

    /// Polls for the records that follow an earlier response.
    pub(crate) async fn poll_after(&self, query: &str, earlier: &Value) -> Value {
        let path = format!("/poll?{query}&cursor={}", cursor(earlier));
        self.get_ok(&path).await
    }

    /// Returns the messages of a topic.
    pub(crate) async fn stored(&self, topic: &str) -> Vec<String> {
        let path = format!("/poll?topic={topic}&from=earliest&max=10000");
        let polled = self.get_ok(&path).await;
        messages(&polled).into_iter().map(String::from).collect()
    }

    pub(crate) async fn metrics(&self) -> String {
        self.open("/metrics").await.text().await.unwrap()
    }

    pub(crate) async fn metric(&self, name: &str) -> usize {
        let page = self.metrics().await;
        let line = page.lines().find_map(|line| line.strip_prefix(name));
        let value = line.unwrap_or_else(|| panic!("{name} is missing: {page}"));
        value.trim().parse().unwrap()
    }

    pub(crate) async fn until_metric(&self, name: &str, holds: impl Fn(usize) -> bool) {
        until(async || self.metric(name).await, |it| holds(*it)).await;
    }

    /// Sends raw bytes, and reads until the node closes the connection.
    pub(crate) async fn raw(&self, request: &[u8]) -> String {
        raw_over(self.connect(), request).await
    }

    /// Sends a request such as `GET /` on its own connection. `rest` is further header lines, a blank line and the body.
    pub(crate) async fn exchange(&self, request: &str, rest: &str) -> String {
        let head = format!("{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n");
        self.raw((head + rest).as_bytes()).await
    }

    /// Shuts down the door. The broker stays open.
    pub(crate) async fn stop(&mut self) {
        if let Some(shutdown) = self.shutdown.take() {
            let _ = shutdown.send(());
        }
        let ended = tokio::time::timeout(TIMEOUT, &mut self.server).await;
        ended.expect("the door does not close").unwrap();
    }
}

pub(crate) async fn raw_over(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &[u8],
) -> String {
    // A node that responds early may close the connection during the write.
    let _ = stream.write_all(request).await;
    let mut bytes = Vec::new();
    let read = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut bytes)).await;
    read.expect("the node leaves the connection open").ok();
    String::from_utf8_lossy(&bytes).into_owned()
}

pub(crate) async fn execute(request: Request) -> (u16, Value) {
    let response = request.send().await;
    let status = response.status().as_u16();
    let text = response.text().await.unwrap();
    let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
    (status, body)
}

#[track_caller]
pub(crate) fn assert_error(response: &(u16, Value), expected: u16, code: &str) {
    let (status, body) = response;
    let found = (*status, body["error"]["code"].as_str());
    assert_eq!(found, (expected, Some(code)), "{body}");
}

/// Checks the status line of a raw response.
#[track_caller]
pub(crate) fn assert_status(response: &str, status: u16) {
    let has_status = response.starts_with(&format!("HTTP/1.1 {status} "));
    assert!(has_status, "not {status}: {response}");
}

pub(crate) fn messages(response: &Value) -> Vec<&str> {
    let records = response["records"].as_array();
    let records = records.unwrap_or_else(|| panic!("no records: {response}"));
    Vec::from_iter(records.iter().map(|it| it["message"].as_str().unwrap()))
}

pub(crate) fn cursor(response: &Value) -> &str {
    response["cursor"]
        .as_str()
        .unwrap_or_else(|| panic!("no cursor: {response}"))
}

pub(crate) async fn waiting_polls(node: &Node, count: u64) {
    until_counted(node, |counters| counters.polls_waiting >= count).await;
}

pub(crate) async fn until_counted(node: &Node, holds: impl Fn(&Counters) -> bool) {
    until(async || node.broker.monitor().counters(), holds).await;
}

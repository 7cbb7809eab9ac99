//! The test fixture: a broker with its HTTP door, and request helpers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::{Broker, Counters, LoginOptions};
use door_http::ServerOptions;
use listener::{Limits, Listener};
use listener_http::{ConnectionReuse, HttpService};
use reqwest::Method;
use seglog::LogStore;
use serde_json::Value;
use tempfile::TempDir;
use test_broker::{FaultyStore, TestBroker, options, until};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::client::{Client, Request};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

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
    node_with(ServerOptions::default()).await
}

#[derive(Default)]
pub(crate) struct Setup {
    pub(crate) limits: Limits,
    pub(crate) options: ServerOptions,
}

impl From<Limits> for Setup {
    fn from(limits: Limits) -> Self {
        Self {
            limits,
            ..Self::default()
        }
    }
}

impl From<ServerOptions> for Setup {
    fn from(options: ServerOptions) -> Self {
        Self {
            options,
            ..Self::default()
        }
    }
}

pub(crate) async fn node_with(setup: impl Into<Setup>) -> Node {
    node_on("127.0.0.1:0", setup.into()).await
}

pub(crate) async fn node_on(address: &str, setup: Setup) -> Node {
    let TestBroker { broker, store, dir } = TestBroker::start(options()).await;
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap();
    let (shutdown, stopped) = oneshot::channel();
    let stop = async {
        let _ = stopped.await;
    };
    let client = broker.client(LoginOptions::default());
    let door = door::Door::new(
        "hark".to_owned(),
        address,
        client,
        Listener::new(setup.limits, None),
    );
    let handler = door_http::handler(door.clone(), setup.options);
    let service = HttpService::new(handler, ConnectionReuse::KeepAlive);
    let connections = door.listener().clone();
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

    pub(crate) async fn create(&self, topic: Value) -> Value {
        self.post_ok("/admin/topics", topic).await
    }

    pub(crate) async fn publish(&self, topic: &str, message: &str) -> Value {
        let body = serde_json::json!({"topic": topic, "message": message});
        self.post_ok("/publish", body).await
    }

    /// Sends raw bytes, and reads until the node closes the connection.
    pub(crate) async fn raw(&self, request: &[u8]) -> String {
        raw_over(self.connect(), request).await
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
    let response = request.send().await.unwrap();
    let status = response.status().as_u16();
    let text = response.text().await.unwrap();
    let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
    (status, body)
}

pub(crate) fn messages(response: &Value) -> Vec<&str> {
    let records = response["records"]
        .as_array()
        .unwrap_or_else(|| panic!("no records: {response}"));
    records
        .iter()
        .map(|record| record["message"].as_str().unwrap())
        .collect()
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

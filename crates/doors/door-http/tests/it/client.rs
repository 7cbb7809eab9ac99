//! An HTTP/1.1 client for connections in memory. reqwest builds the requests, but can only send them through sockets.

use std::sync::Arc;

use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{ACCEPT, HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use reqwest::{Body, Method, RequestBuilder, Response};
use serde_json::Value;
use tokio::io::DuplexStream;
use tokio::time::timeout;

use crate::node::TIMEOUT;

#[derive(Clone)]
pub(crate) struct Client {
    builder: reqwest::Client,
    pub(crate) connect: Arc<dyn Fn() -> DuplexStream + Send + Sync>,
    /// The open connections, idle or not.
    pool: Arc<Mutex<Vec<SendRequest<Body>>>>,
}

pub(crate) struct Request(Client, RequestBuilder);

impl Client {
    pub(crate) fn new(connect: impl Fn() -> DuplexStream + Send + Sync + 'static) -> Self {
        Self {
            builder: hark_client::plain_http().build().unwrap(),
            connect: Arc::new(connect),
            pool: Arc::default(),
        }
    }

    pub(crate) fn request(&self, method: Method, url: String) -> Request {
        Request(self.clone(), self.builder.request(method, url))
    }

    async fn idle_connection(&self) -> SendRequest<Body> {
        self.pool.lock().retain(|it| !it.is_closed());
        let idle = self.pool.lock().extract_if(.., |it| it.is_ready()).next();
        if let Some(idle) = idle {
            return idle;
        }
        let (sender, connection) = handshake(TokioIo::new((self.connect)())).await.unwrap();
        // The timeout fails a test that waits for the rest of a response in vain.
        tokio::spawn(timeout(30 * TIMEOUT, connection));
        sender
    }
}

impl Request {
    pub(crate) fn header(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        Self(self.0, self.1.header(name, value.as_ref()))
    }

    pub(crate) fn basic_auth(self, user: &str, password: Option<&str>) -> Self {
        Self(self.0, self.1.basic_auth(user, password))
    }

    pub(crate) fn bearer_auth(self, token: impl std::fmt::Display) -> Self {
        Self(self.0, self.1.bearer_auth(token))
    }

    pub(crate) fn body(self, body: impl Into<Body>) -> Self {
        Self(self.0, self.1.body(body))
    }

    pub(crate) fn json(self, body: &Value) -> Self {
        Self(self.0, self.1.json(body))
    }

    pub(crate) fn media_type(self, media_type: &str) -> Self {
        self.header("content-type", media_type)
    }

    /// Returns the response as soon as its head has arrived.
    pub(crate) async fn send(self) -> Response {
        let Self(client, builder) = self;
        let mut request = hyper::Request::<Body>::try_from(builder.build().unwrap()).unwrap();
        let uri = request.uri().clone();
        *request.uri_mut() = uri.path_and_query().unwrap().clone().into();
        let host = HeaderValue::from_str(uri.authority().unwrap().as_str()).unwrap();
        for (name, value) in [(HOST, host), (ACCEPT, HeaderValue::from_static("*/*"))] {
            request.headers_mut().entry(name).or_insert(value);
        }
        let mut connection = client.idle_connection().await;
        let response = timeout(TIMEOUT, connection.send_request(request)).await;
        client.pool.lock().push(connection);
        let response = response.expect("no response").unwrap();
        response.map(Body::wrap).into()
    }
}

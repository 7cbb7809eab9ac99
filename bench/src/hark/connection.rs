//! One HTTP/1.1 connection.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// A keep-alive connection without pipelining.
#[derive(Debug)]
pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await.context("connect")?;
        stream.set_nodelay(true).context("set up the connection")?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream))
            .await
            .context("set up the connection")?;
        // Connection errors surface through the requests.
        tokio::spawn(connection);
        Ok(Self { sender })
    }

    pub(super) async fn get(&mut self, target: &str) -> Result<Bytes> {
        let answer = self.send(Method::GET, target, "*/*", Bytes::new()).await?;
        whole(answer).await
    }

    pub(super) async fn post(&mut self, target: &str, media: &str, body: Bytes) -> Result<Bytes> {
        whole(self.send(Method::POST, target, media, body).await?).await
    }

    /// Sends a GET and returns the streaming response body.
    pub(super) async fn follow(&mut self, target: &str) -> Result<Incoming> {
        let answer = self.send(Method::GET, target, "*/*", Bytes::new()).await?;
        Ok(answer.into_body())
    }

    async fn send(
        &mut self,
        method: Method,
        target: &str,
        media: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>> {
        let request = Request::builder()
            .method(method)
            .uri(target)
            .header(HOST, "localhost")
            .header(CONTENT_TYPE, media)
            .body(Full::new(body))
            .context("write a request")?;
        self.sender.ready().await.context("use the connection")?;
        let answer = self.sender.send_request(request).await;
        let answer = answer.context("send a request")?;
        if answer.status().is_success() {
            return Ok(answer);
        }
        let status = answer.status();
        let body = whole(answer).await?;
        bail!("{target}: {status}: {}", String::from_utf8_lossy(&body))
    }
}

async fn whole(answer: Response<Incoming>) -> Result<Bytes> {
    let body = answer.into_body().collect().await;
    Ok(body.context("read an answer")?.to_bytes())
}

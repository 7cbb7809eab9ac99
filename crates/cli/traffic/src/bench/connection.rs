//! A minimal HTTP/1.1 client, to keep client overhead out of the results.

use std::net::SocketAddr;

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const ANSWER_BYTES_MAX: usize = 64 << 20;

/// A keep-alive connection without pipelining.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    received: BytesMut,
}

impl Connection {
    pub async fn open(address: SocketAddr) -> Outcome<Self> {
        let stream = TcpStream::connect(address).await.while_doing("connect")?;
        stream
            .set_nodelay(true)
            .while_doing("set up the connection")?;
        Ok(Self {
            stream,
            received: BytesMut::new(),
        })
    }

    /// Sends a request and returns the response body. Fails unless the status is 2xx.
    pub fn exchange<'a>(&'a mut self, request: &'a [u8]) -> BoxFuture<'a, Outcome<Bytes>> {
        Box::pin(async move {
            let sent = self.stream.write_all(request).await;
            sent.while_doing("send a request")?;
            let (status, length) = self.head().await?;
            while self.received.len() < length {
                self.receive().await?;
            }
            let body = self.received.split_to(length).freeze();
            if (200..300).contains(&status) {
                return Ok(body);
            }
            let body = String::from_utf8_lossy(&body).into_owned();
            Err(Failure::failed(format!(
                "the node answered {status}: {body}"
            )))
        })
    }

    /// Reads the response head and returns the status and content length.
    async fn head(&mut self) -> Outcome<(u16, usize)> {
        loop {
            if let Some(end) = self.received.windows(4).position(|it| it == b"\r\n\r\n") {
                let head = self.received.split_to(end);
                self.received.advance(4);
                let parsed = parse_head(&String::from_utf8_lossy(&head));
                return parsed.ok_or_else(|| {
                    Failure::failed("the response has no status or content length")
                });
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> Outcome {
        let count = self.stream.read_buf(&mut self.received).await;
        let count = count.while_doing("read an answer")?;
        if count == 0 || self.received.len() > ANSWER_BYTES_MAX {
            return Err(Failure::failed(
                "the node closed the connection, or its response is too large",
            ));
        }
        Ok(())
    }
}

pub fn request(method: &str, target: &str, content_type: &str, body: &[u8]) -> Bytes {
    let length = body.len();
    let head = format!(
        "{method} {target} HTTP/1.1\r\nhost: localhost\r\ncontent-type: {content_type}\r\n\
         content-length: {length}\r\n\r\n"
    );
    [head.as_bytes(), body].concat().into()
}

fn parse_head(head: &str) -> Option<(u16, usize)> {
    let mut lines = head.split("\r\n");
    let status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
    let length = lines.find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length")
            .then(|| value.trim().parse().ok())?
    })?;
    Some((status, length))
}

//! Tests with a handler that echoes the request line. The tests of `door-http` cover timeouts and budgets.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod http2;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum_core::body::Body;
use futures_util::future::{BoxFuture, join_all};
use hyper::{HeaderMap, Request, Response};
use listener::{LimitError, Limits, Listener};
use listener_http::{Connection, ConnectionReuse, Handler, HttpService};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const HTTP1: &[u8] = b"PRINT /this HTTP/1.1\r\nconnection: close\r\n\r\n";
/// The preface, empty settings, and the head of `GET http://h/this`. The connection ends once it is idle.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\
    \0\0\x0c\x01\x05\0\0\0\x01\x82\x86\x04\x05/this\x01\x01h";
const TLS: &[u8] = b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03";
const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];

struct Echo;

impl Handler for Echo {
    fn handle(
        &self,
        request: Request<Body>,
        _: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>> {
        let line = format!("{} {}", request.method(), request.uri());
        Box::pin(async { Response::new(line.into()) })
    }

    fn refuse(&self, _: LimitError, _: &HeaderMap) -> Response<Body> {
        Response::new("refused".into())
    }
}

async fn listen(connections_max: usize, reuse: ConnectionReuse) -> SocketAddr {
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = port.local_addr().unwrap();
    let limits = Limits {
        connections_max,
        header_timeout: Duration::from_secs(5),
        idle_timeout: Duration::from_millis(500),
        ..Limits::default()
    };
    let listener = Listener::new(limits, None);
    let service = HttpService::new(Arc::new(Echo), reuse);
    tokio::spawn(async move { listener.accept(&port, service).await });
    address
}

/// Sends a request in chunks of this size, and reads until the connection ends.
async fn exchange(address: SocketAddr, request: &[u8], piece_bytes: usize) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    for piece in request.chunks(piece_bytes) {
        stream.write_all(piece).await.unwrap();
        tokio::task::yield_now().await;
    }
    let mut response = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut response));
    read.await.unwrap().unwrap();
    response
}

fn has(response: &[u8], text: &[u8]) -> bool {
    response.windows(text.len()).any(|part| part == text)
}

#[tokio::test]
async fn each_protocol_gets_a_response_in_that_protocol() {
    let address = listen(100, ConnectionReuse::KeepAlive).await;
    for piece in [1, 5, 100] {
        assert!(
            exchange(address, HTTP1, piece)
                .await
                .ends_with(b"PRINT /this")
        );
        assert!(has(
            &exchange(address, HTTP2, piece).await,
            b"GET http://h/this"
        ));
        assert_eq!(exchange(address, TLS, piece).await, ALERT);
    }
    assert_eq!(
        exchange(address, b"PRI", 1).await,
        b"",
        "the header timeout"
    );
}

/// The handler does not read the body. Some clients lose the response if the stream is reset.
#[tokio::test]
async fn an_early_http2_response_does_not_reset_the_stream() {
    const RESET: u8 = 3;
    let mut stream = TcpStream::connect(listen(100, ConnectionReuse::KeepAlive).await)
        .await
        .unwrap();
    let mut unfinished = HTTP2.to_vec();
    // Clear END_STREAM in the flags of the HEADERS frame.
    unfinished.splice(37..38, [4]);
    stream.write_all(&unfinished).await.unwrap();
    let (mut head, mut is_answered) = ([0; 9], false);
    while stream.read_exact(&mut head).await.is_ok() {
        let [_, high, low, kind, ..] = head;
        assert_ne!(kind, RESET);
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        stream.read_exact(&mut payload).await.unwrap();
        if has(&payload, b"/this") {
            stream
                .write_all(b"\0\0\x01\0\x01\0\0\0\x01m")
                .await
                .unwrap();
            is_answered = true;
        }
    }
    assert!(is_answered);
}

#[tokio::test]
async fn clients_beyond_the_limit_are_refused_unless_requests_are_short() {
    let address = listen(1, ConnectionReuse::KeepAlive).await;
    let mut only = TcpStream::connect(address).await.unwrap();
    only.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
    assert!(exchange(address, HTTP1, 100).await.ends_with(b"refused"));
    assert_eq!(exchange(address, TLS, 100).await, ALERT);
    assert!(has(&exchange(address, HTTP2, 100).await, b"refused"));

    let address = listen(1, ConnectionReuse::SingleRequest).await;
    let responses = join_all([1; 4].map(|piece| exchange(address, HTTP1, piece))).await;
    assert!(responses.iter().all(|it| it.ends_with(b"PRINT /this")));
}

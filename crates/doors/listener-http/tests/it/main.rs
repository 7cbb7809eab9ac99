//! Tests with small handlers, over connections in memory and on paused time. The tests of `door-http` cover timeouts and budgets.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod http2;
mod websocket;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use axum_core::body::Body;
use futures_util::future::{BoxFuture, join_all};
use hyper::{HeaderMap, Request, Response};
use listener::{LimitError, Limits, Listener};
use listener_http::{Connection, ConnectionReuse, Handler, HttpService};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::{TcpListener, TcpStream};

const HTTP1: &[u8] = b"PRINT /this HTTP/1.1\r\nconnection: close\r\n\r\n";
/// The preface, empty settings, and the head of `GET http://h/this`. The connection ends once it is idle.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\
    \0\0\x0c\x01\x05\0\0\0\x01\x82\x86\x04\x05/this\x01\x01h";
const TLS: &[u8] = b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03";
const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];

const DEADLINE: Duration = Duration::from_secs(120);

/// Responds with the request line.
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

/// Starts a listener, and returns a function that connects to it.
fn listen(limits: Limits, handler: impl Handler + 'static) -> impl Fn() -> DuplexStream {
    let listener = Listener::new(limits, None);
    let service = HttpService::new(Arc::new(handler), ConnectionReuse::KeepAlive);
    move || listener.connect_in_memory((Ipv4Addr::LOCALHOST, 7070).into(), Arc::clone(&service))
}

fn one_connection() -> Limits {
    Limits {
        connections_max: 1,
        ..Limits::default()
    }
}

/// Sends a request in chunks of this size, and reads until the connection ends.
async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &[u8],
    piece_bytes: usize,
) -> Vec<u8> {
    for piece in request.chunks(piece_bytes) {
        stream.write_all(piece).await.unwrap();
        tokio::task::yield_now().await;
    }
    let mut response = Vec::new();
    let read = tokio::time::timeout(DEADLINE, stream.read_to_end(&mut response));
    read.await.unwrap().unwrap();
    response
}

fn has(response: &[u8], text: &[u8]) -> bool {
    response.windows(text.len()).any(|part| part == text)
}

#[tokio::test(start_paused = true)]
async fn each_protocol_gets_a_response_in_that_protocol() {
    let connect = listen(Limits::default(), Echo);
    for piece in [1, 5, 100] {
        let response = exchange(connect(), HTTP1, piece).await;
        assert!(response.ends_with(b"PRINT /this"));
        let response = exchange(connect(), HTTP2, piece).await;
        assert!(has(&response, b"GET http://h/this"));
        assert_eq!(exchange(connect(), TLS, piece).await, ALERT);
    }
    // An ambiguous beginning ends with the header timeout.
    assert_eq!(exchange(connect(), b"PRI", 1).await, b"");
}

/// The handler does not read the body. Some clients lose the response if the stream is reset.
#[tokio::test(start_paused = true)]
async fn an_early_http2_response_does_not_reset_the_stream() {
    const RESET: u8 = 3;
    let mut stream = listen(Limits::default(), Echo)();
    let mut unfinished = HTTP2.to_vec();
    // Clear END_STREAM in the flags of the HEADERS frame.
    unfinished.splice(37..38, [4]);
    stream.write_all(&unfinished).await.unwrap();
    let mut head = [0; 9];
    let mut is_answered = false;
    while stream.read_exact(&mut head).await.is_ok() {
        let [_, high, low, kind, ..] = head;
        assert_ne!(kind, RESET);
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        stream.read_exact(&mut payload).await.unwrap();
        if has(&payload, b"/this") {
            let last_data = b"\0\0\x01\0\x01\0\0\0\x01m";
            stream.write_all(last_data).await.unwrap();
            is_answered = true;
        }
    }
    assert!(is_answered);
}

#[tokio::test(start_paused = true)]
async fn clients_beyond_the_limit_are_refused_in_their_own_protocol() {
    let connect = listen(one_connection(), Echo);
    let mut only = connect();
    only.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
    assert!(exchange(connect(), HTTP1, 100).await.ends_with(b"refused"));
    assert_eq!(exchange(connect(), TLS, 100).await, ALERT);
    assert!(has(&exchange(connect(), HTTP2, 100).await, b"refused"));
}

/// Needs a socket, because the clients wait in its accept queue.
#[tokio::test]
async fn clients_beyond_the_limit_wait_if_connections_serve_a_single_request() {
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = port.local_addr().unwrap();
    let service = HttpService::new(Arc::new(Echo), ConnectionReuse::SingleRequest);
    let listener = Listener::new(one_connection(), None);
    tokio::spawn(async move { listener.accept(&port, service).await });
    let client = async |_| exchange(TcpStream::connect(address).await.unwrap(), HTTP1, 1).await;
    let responses = join_all((0..4).map(client)).await;
    assert!(responses.iter().all(|it| it.ends_with(b"PRINT /this")));
}

//! Frame patterns of well-behaved HTTP/2 clients, written in one burst as a node sees them after a stall.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum_core::body::Body;
use futures_util::future::BoxFuture;
use futures_util::stream;
use http_body_util::BodyExt as _;
use hyper::{HeaderMap, Request, Response};
use listener::{LimitError, Limits};
use listener_http::{BodyProducer, Connection, Handler};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::DEADLINE;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// `/hang` never responds, `/count` reads its body after `/go` was requested, and `/large` responds with 60 KB.
/// `/echo` answers each chunk of its body, and counts as `/go` when it ends.
#[derive(Default)]
struct Routes(watch::Sender<bool>);

impl Handler for Routes {
    fn handle(
        &self,
        request: Request<Body>,
        _: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>> {
        let go = self.0.clone();
        Box::pin(async move {
            let text = match request.uri().path() {
                "/hang" => pending().await,
                "/count" => {
                    go.subscribe().wait_for(|go| *go).await.unwrap();
                    let body = request.into_body().collect().await.unwrap();
                    body.to_bytes().len().to_string()
                }
                "/echo" => return echo(request.into_body(), go),
                "/large" => "x".repeat(60_000),
                _ => {
                    go.send_replace(true);
                    "ok".to_owned()
                }
            };
            Response::new(text.into())
        })
    }

    fn refuse(&self, why: LimitError, _: &HeaderMap) -> Response<Body> {
        Response::new(format!("{why:?}").into())
    }
}

/// Answers each chunk of the request with the number of times that its producer was polled since the last one.
fn echo(mut request: Body, ended: watch::Sender<bool>) -> Response<Body> {
    let (chunks, mut sent) = mpsc::unbounded_channel();
    let producer = async move {
        let mut closed = pin!(chunks.closed());
        let mut polls = 0_u8;
        poll_fn(|cx| {
            polls += 1;
            while let Poll::Ready(Some(Ok(_))) = pin!(request.frame()).poll(cx) {
                chunks.send(vec![std::mem::take(&mut polls)]).unwrap();
            }
            closed.as_mut().poll(cx)
        })
        .await;
        ended.send_replace(true);
    };
    let body = stream::poll_fn(move |_| match sent.try_recv() {
        Ok(chunk) => Poll::Ready(Some(Ok::<_, Infallible>(chunk))),
        Err(_) => Poll::Pending,
    });
    let mut response = Response::new(Body::from_stream(body));
    let producer = BodyProducer::new(Box::pin(producer));
    response.extensions_mut().insert(producer);
    response
}

struct Client {
    socket: BufReader<DuplexStream>,
    output: Vec<u8>,
    next_stream: u32,
}

#[derive(Debug)]
struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

/// Starts a listener, and returns a function that connects a client to it.
fn listen(mut limits: Limits) -> impl Fn() -> Client {
    // Selects the smallest stream window.
    limits.memory.unsent = 64 * 1024;
    let connect = crate::listen(limits, Routes::default());
    move || Client::new(connect())
}

impl Client {
    fn new(stream: DuplexStream) -> Self {
        let mut client = Self {
            socket: BufReader::new(stream),
            output: b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            next_stream: 1,
        };
        client.push(SETTINGS, 0, 0, b"");
        client
    }

    fn push(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let [_, length @ ..] = (payload.len() as u32).to_be_bytes();
        let parts: [&[u8]; 4] = [&length, &[kind, flags], &stream.to_be_bytes(), payload];
        self.output.extend(parts.concat());
    }

    /// Queues the head of a POST, and returns its stream id.
    fn open(&mut self, path: &str, flags: u8) -> u32 {
        let stream = self.next_stream;
        self.next_stream += 2;
        let block: [&[u8]; 3] = [b"\x83\x86\x04", &[path.len() as u8], path.as_bytes()];
        self.push(HEADERS, END_HEADERS | flags, stream, &block.concat());
        stream
    }

    /// Sends the queued frames, and reads one frame. Returns `None` if the connection has ended.
    async fn next(&mut self) -> Option<Frame> {
        let output = std::mem::take(&mut self.output);
        self.socket.write_all(&output).await.unwrap();
        let mut head = [0; 9];
        let read = timeout(DEADLINE, self.socket.read_exact(&mut head));
        read.await.unwrap().ok()?;
        let [high, middle, low, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
        self.socket.read_exact(&mut payload).await.unwrap();
        Some(Frame {
            kind,
            flags,
            stream: u32::from_be_bytes(stream),
            payload,
        })
    }

    /// Skips frames until one of this kind arrives. Panics if the connection ends first.
    async fn expect(&mut self, kind: u8) -> Frame {
        loop {
            let frame = self.next().await.unwrap();
            assert_ne!(frame.kind, GOAWAY, "{frame:?}");
            if frame.kind == kind {
                return frame;
            }
        }
    }

    async fn request(&mut self, path: &str) -> String {
        let stream = self.open(path, END_STREAM);
        let mut body = Vec::new();
        loop {
            let frame = self.expect(DATA).await;
            assert_eq!(frame.stream, stream);
            body.extend(frame.payload);
            if frame.flags & END_STREAM != 0 {
                return String::from_utf8(body).unwrap();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_requests_and_pings_do_not_end_the_connection() {
    let mut client = listen(Limits::default())();
    for _ in 0..5000 {
        let stream = client.open("/hang", END_STREAM);
        client.push(RESET, 0, stream, &8_u32.to_be_bytes());
    }
    for _ in 0..1000 {
        client.push(PING, 0, 0, &[0; 8]);
    }
    assert_eq!(client.request("/go").await, "ok");
}

#[tokio::test(start_paused = true)]
async fn tiny_and_empty_frames_wait_for_their_reader() {
    const FRAMES: usize = 20_000;
    let mut client = listen(Limits::default())();
    let streams = [(); 3].map(|()| client.open("/count", 0));
    for stream in streams {
        for frame in 0..FRAMES {
            client.push(DATA, 0, stream, b"m");
            if frame < 200 {
                client.push(DATA, 0, stream, b"");
            }
        }
        client.push(DATA, END_STREAM, stream, b"");
    }
    let go = client.open("/go", END_STREAM);
    for _ in 0..=streams.len() {
        let frame = client.expect(DATA).await;
        let is_count = frame.payload == FRAMES.to_string().as_bytes();
        assert_eq!(is_count, frame.stream != go);
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_is_polled_once_for_each_message_and_completes_after_a_reset() {
    let mut client = listen(Limits::default())();
    let stream = client.open("/echo", 0);
    client.push(DATA, 0, stream, b"first");
    client.expect(DATA).await;
    for _ in 0..10 {
        client.push(DATA, 0, stream, b"next");
        assert_eq!(client.expect(DATA).await.payload, [1]);
    }
    client.push(RESET, 0, stream, &8_u32.to_be_bytes());
    assert_eq!(client.request("/count").await, "0");
}

#[tokio::test(start_paused = true)]
async fn a_list_of_addresses_is_accepted_as_the_authority() {
    let mut client = listen(Limits::default())();
    // The first request adds the authority to the dynamic table, and the second refers to that entry.
    let authorities: [(u32, &[u8]); 2] = [(1, b"\x41\x07a:1,b:2"), (3, b"\xbe")];
    for (stream, authority) in authorities {
        let block = [b"\x83\x86\x84", authority].concat();
        client.push(HEADERS, END_HEADERS | END_STREAM, stream, &block);
        assert_eq!(client.expect(DATA).await.stream, stream);
    }
}

#[tokio::test(start_paused = true)]
async fn the_connection_window_has_room_for_all_stream_windows() {
    let mut client = listen(Limits::default())();
    let number = |bytes: &[u8]| u32::from_be_bytes(bytes.try_into().unwrap());
    let settings = client.expect(SETTINGS).await.payload;
    let setting = |id: u8| number(&settings.chunks(6).find(|it| it[1] == id).unwrap()[2..]);
    let streams = setting(3);
    let window = setting(4);
    let increment = number(&client.expect(WINDOW_UPDATE).await.payload);
    assert_eq!(65_535 + increment, streams * window);
}

#[tokio::test(start_paused = true)]
async fn only_a_client_that_could_answer_a_ping_is_disconnected() {
    let connect = listen(Limits {
        ping_interval: Duration::from_millis(200),
        ..Limits::default()
    });
    let mut slow = connect();
    slow.open("/large", END_STREAM);
    slow.expect(HEADERS).await;

    let mut silent = connect();
    silent.open("/hang", END_STREAM);
    silent.expect(PING).await;
    assert_eq!(silent.next().await.unwrap().kind, GOAWAY);

    let ping = slow.expect(PING).await;
    slow.push(PING, 1, 0, &ping.payload);
    assert_eq!(slow.request("/go").await, "ok");
}

/// The response is in the send buffer, and waits for the client's window.
#[tokio::test(start_paused = true)]
async fn a_connection_with_an_unsent_response_is_not_idle() {
    let connect = listen(Limits {
        idle_timeout: Duration::from_millis(500),
        ..Limits::default()
    });
    let mut slow = connect();
    // An initial window of one byte.
    slow.push(SETTINGS, 0, 0, b"\0\x04\0\0\0\x01");
    let stream = slow.open("/large", END_STREAM);
    slow.expect(DATA).await;

    let mut idle = connect();
    while idle.next().await.is_some() {}

    slow.push(WINDOW_UPDATE, 0, stream, &60_000_u32.to_be_bytes());
    while slow.expect(DATA).await.flags & END_STREAM == 0 {}
}

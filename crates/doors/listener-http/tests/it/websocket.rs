//! A byte stream within binary WebSocket frames.

use std::sync::Arc;
use std::time::Duration;

use axum_core::body::Body;
use futures_util::future::BoxFuture;
use hyper::{HeaderMap, Request, Response, StatusCode};
use listener::{LimitError, Limits};
use listener_http::websocket::frame::{
    self, BINARY, CLOSE, CONTINUATION, FrameKind, PING, PONG, TEXT,
};
use listener_http::websocket::{BinaryDecoder, BinaryStream};
use listener_http::{Connection, Handler};
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::sleep;

use crate::listen;

const FINAL: u8 = 0x80;
const UPGRADE: &[u8] = b"GET / HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n";

/// Upgrades every request, and sends the stream's bytes back.
struct EchoStream;

/// The node's frames up to the end of the connection.
#[derive(Debug, Default, PartialEq, Eq)]
struct Received {
    bytes: Vec<u8>,
    pongs: Vec<Vec<u8>>,
    close_code: Option<u16>,
}

impl Handler for EchoStream {
    fn handle(
        &self,
        request: Request<Body>,
        from: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>> {
        let upgrade = hyper::upgrade::on(request);
        let connection = Arc::clone(from);
        tokio::spawn(async move {
            let mut stream = BinaryStream::after(upgrade).await.unwrap();
            let mut buffer = vec![0; 50_000];
            while let Ok(count @ 1..) = stream.read(&mut buffer).await {
                stream.write_all(buffer.split_at(count).0).await.unwrap();
                stream.flush().await.unwrap();
            }
            stream.shutdown().await.unwrap();
            drop(connection);
        });
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        Box::pin(async { response })
    }

    fn refuse(&self, _: LimitError, _: &HeaderMap) -> Response<Body> {
        Response::default()
    }
}

fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
    const MASK: [u8; 4] = [1, 20, 30, 255];
    let mut bytes = Vec::new();
    frame::write(&mut bytes, FrameKind::Binary, true, payload);
    let mut payload = bytes.split_off(bytes.len() - payload.len());
    frame::unmask(&mut payload, MASK);
    if let [opcode, length, ..] = bytes.as_mut_slice() {
        *opcode = first;
        *length |= 0x80;
    }
    [bytes, MASK.to_vec(), payload].concat()
}

/// Sends the upgrade request and `frames` in pieces of this size, with a pause after each.
async fn exchange(frames: &[u8], piece_bytes: usize, pause: Duration) -> Received {
    let client: DuplexStream = listen(Limits::default(), EchoStream)();
    let (mut input, mut output) = tokio::io::split(client);
    let send = async {
        for piece in [UPGRADE, frames].concat().chunks(piece_bytes) {
            // The node closes the connection after an invalid frame.
            let _ = output.write_all(piece).await;
            sleep(pause).await;
        }
    };
    let receive = async {
        let mut head = Vec::new();
        let mut received = Received::default();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(input.read_u8().await.unwrap());
        }
        while let Ok(first) = input.read_u8().await {
            let length = match input.read_u8().await.unwrap() {
                126 => input.read_u16().await.unwrap(),
                length => length.into(),
            };
            let mut payload = vec![0; length.into()];
            input.read_exact(&mut payload).await.unwrap();
            assert_eq!(received.close_code, None);
            match first ^ FINAL {
                BINARY => received.bytes.extend(payload),
                PONG => received.pongs.push(payload),
                opcode => {
                    assert_eq!(opcode, CLOSE);
                    received.close_code = Some(u16::from_be_bytes(payload.try_into().unwrap()));
                }
            }
        }
        received
    };
    tokio::join!(send, receive).1
}

#[tokio::test(start_paused = true)]
async fn frames_may_be_split_after_any_byte() {
    let long = [7; 200];
    let frames = [
        masked(FINAL | BINARY, b"a"),
        masked(FINAL | BINARY, b""),
        masked(BINARY, b"bcdef"),
        masked(FINAL | PING, b"there?"),
        masked(FINAL | PONG, b"unasked"),
        masked(FINAL | CONTINUATION, &long),
        masked(FINAL | CLOSE, b""),
        masked(FINAL | BINARY, b"too late"),
    ]
    .concat();
    let expected = Received {
        bytes: [&b"abcdef"[..], &long].concat(),
        pongs: vec![b"there?".to_vec()],
        close_code: Some(1000),
    };
    for piece_bytes in 1..=UPGRADE.len() + frames.len() {
        let received = exchange(&frames, piece_bytes, Duration::from_millis(1)).await;
        assert_eq!(received, expected, "{piece_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_outlasts_the_timeouts_of_http_and_carries_large_frames() {
    let large = Vec::from_iter((0..=250).cycle().take(1 << 20));
    let frames = [masked(FINAL | BINARY, &large), masked(FINAL | CLOSE, b"")].concat();
    let received = exchange(&frames, 400_000, 10 * Limits::default().idle_timeout).await;
    assert!(received.bytes == large);
    assert_eq!(received.close_code, Some(1000));
}

#[tokio::test(start_paused = true)]
async fn text_and_invalid_frames_close_the_connection_after_the_earlier_bytes() {
    let rows = [
        (masked(FINAL | TEXT, b"b"), 1003),
        (masked(FINAL | CONTINUATION, b"b"), 1002),
        ([masked(BINARY, b""), masked(BINARY, b"b")].concat(), 1002),
        (masked(FINAL | PING, &[0; 126]), 1002),
        (vec![FINAL | BINARY, 1, b'b'], 1002),
    ];
    for (frames, code) in rows {
        let frames = [masked(FINAL | BINARY, b"a"), frames].concat();
        let received = exchange(&frames, 1000, Duration::ZERO).await;
        assert_eq!(
            (received.bytes, received.close_code),
            (b"a".to_vec(), Some(code))
        );
    }
}

#[test]
fn the_bytes_of_a_huge_frame_are_passed_on_as_they_arrive() {
    let mut input = *b"\x82\xff\x7f\xff\xff\xff\xff\xff\xff\xff\0\0\0\0abc";
    assert_eq!(BinaryDecoder::default().decode(&mut input), 3);
    assert!(input.starts_with(b"abc"));
}

proptest! {
    #[test]
    fn the_stream_is_the_payload_of_all_frames(
        payloads in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..6),
        piece_bytes in 1..400_usize,
    ) {
        let mut input = Vec::from_iter(payloads.iter().flat_map(|it| masked(FINAL | BINARY, it)));
        let mut decoder = BinaryDecoder::default();
        let mut stream = Vec::<u8>::new();
        for piece in input.chunks_mut(piece_bytes) {
            let count = decoder.decode(piece);
            stream.extend(piece.iter().take(count));
        }
        prop_assert_eq!((stream, decoder.end()), (payloads.concat(), None));
    }
}

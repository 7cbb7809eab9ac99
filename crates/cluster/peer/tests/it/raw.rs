//! A hand-driven connection, for sending bytes that a real node would not send.

use bytes::Bytes;

use catalog::PeerIdentity;
use peer::protocol::{
    FRAME_HEADER_BYTES, Frame, FrameHeader, Hello, MESSAGE_HEADER_BYTES, Message, VERSION,
    body_bytes,
};
use peer::{Lane, Service, Target};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::node::{TIMEOUT, claim};

pub(crate) fn hello(claim: PeerIdentity) -> Hello {
    Hello {
        newest: peer::protocol::NEWEST_VERSION,
        oldest: VERSION,
        lane: Lane::Data,
        has_key: false,
        nonce: [9; 32],
        claim,
        release: Some(peer::Release::own()),
    }
}

/// Connects and completes the handshake, without TLS or a cluster key.
pub(crate) async fn connect(address: &str, claim: PeerIdentity) -> TcpStream {
    connect_with(address, hello(claim)).await
}

pub(crate) async fn connect_with(address: &str, hello: Hello) -> TcpStream {
    let (stream, verdict) = handshake(address, &Message::Hello(hello).encode()).await;
    assert_eq!(verdict, Message::Welcome { version: VERSION });
    stream
}

/// Connects, sends the bytes of a hello, and exchanges empty proofs. Returns the node's welcome or refusal.
pub(crate) async fn handshake(address: &str, hello: &[u8]) -> (TcpStream, Message) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    write(&mut stream, hello).await;
    assert!(matches!(read_message(&mut stream).await, Message::Hello(_)));
    assert_eq!(read_message(&mut stream).await, Message::Proof(None));
    write(&mut stream, &Message::Proof(None).encode()).await;
    let verdict = read_message(&mut stream).await;
    (stream, verdict)
}

pub(crate) async fn listen() -> (TcpListener, Target) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = Target::anybody(listener.local_addr().unwrap().to_string());
    (listener, target)
}

/// Accepts a connection, and completes the handshake as node 2.
pub(crate) async fn accept(listener: &TcpListener) -> TcpStream {
    let (mut stream, _) = within(listener.accept()).await.unwrap();
    assert!(matches!(read_message(&mut stream).await, Message::Hello(_)));
    write(&mut stream, &Message::Hello(hello(claim(2))).encode()).await;
    write(&mut stream, &Message::Proof(None).encode()).await;
    assert_eq!(read_message(&mut stream).await, Message::Proof(None));
    write(&mut stream, &Message::Welcome { version: VERSION }.encode()).await;
    stream
}

pub(crate) fn request(call: u64, service: Service, body: impl Into<Bytes>) -> Frame {
    Frame::Request {
        call,
        service: service as u8,
        body: body.into(),
    }
}

/// Reads frames up to the first request that is not a ping.
pub(crate) async fn read_call(stream: &mut TcpStream) {
    while !matches!(read_frame(stream).await, Frame::Request { call: 1.., .. }) {}
}

pub(crate) async fn write(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) {
    stream.write_all(bytes).await.unwrap();
}

pub(crate) async fn write_frame(stream: &mut (impl AsyncWrite + Unpin), frame: Frame) {
    let (header, body) = frame.into_parts();
    write(stream, &[&header, body.as_ref()].concat()).await;
}

pub(crate) async fn read_message(stream: &mut TcpStream) -> Message {
    let mut header = [0; MESSAGE_HEADER_BYTES];
    within(stream.read_exact(&mut header)).await.unwrap();
    let mut body = vec![0; body_bytes(&header).unwrap()];
    within(stream.read_exact(&mut body)).await.unwrap();
    Message::decode(&header, &body).unwrap()
}

pub(crate) async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> Frame {
    let mut header = [0; FRAME_HEADER_BYTES];
    within(stream.read_exact(&mut header)).await.unwrap();
    let header = FrameHeader::decode(&header).unwrap().unwrap();
    let mut body = vec![0; header.body_bytes];
    within(stream.read_exact(&mut body)).await.unwrap();
    Frame::from_parts(header, body.into()).unwrap()
}

/// Waits until the peer closes the connection, and returns the remaining bytes.
pub(crate) async fn read_to_end(stream: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    // A TCP reset also counts as closed.
    let _reset = within(stream.read_to_end(&mut rest)).await;
    rest
}

async fn within<T>(future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future).await.expect("no answer in time")
}

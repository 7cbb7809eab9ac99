//! Calls over a link that needs much longer for a frame than any timeout.

use std::time::Duration;

use bytes::Bytes;
use model::NodeId;
use peer::protocol::Frame;
use peer::{CallError, DeliveryState, PeerTimings, Target};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::node::{Node, TIMEOUT, fast_forward};
use crate::raw;

const BYTES_PER_SECOND: usize = 20_000;
/// A body that takes twice the timeout of a call to arrive.
const LARGE: usize = 2 * TIMEOUT.as_secs() as usize * BYTES_PER_SECOND;

/// Starts two nodes, and returns the second one's address behind a slow link.
async fn pair() -> (Node, Node, Target) {
    let shorten = |it: &mut PeerTimings| (it.ping, it.silence) = (TIMEOUT / 10, TIMEOUT / 2);
    let one = Node::with_timings(1, shorten).await;
    let two = Node::with_timings(2, shorten).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = Target::node(NodeId(2), listener.local_addr().unwrap().to_string());
    let address = two.address.clone();
    // Accepts a single connection, so a test fails if that one is dropped.
    tokio::spawn(async move {
        let near = listener.accept().await.unwrap().0.into_split();
        let far = TcpStream::connect(address).await.unwrap().into_split();
        tokio::join!(carry(near.0, far.1), carry(far.0, near.1));
    });
    one.ask_at(&target, "connect", TIMEOUT).await.unwrap();
    (one, two, target)
}

async fn carry(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let mut buffer = Vec::with_capacity(BYTES_PER_SECOND);
    while let Ok(bytes @ 1..) = from.read_buf(&mut buffer).await {
        sleep(Duration::from_secs_f64(
            bytes as f64 / BYTES_PER_SECOND as f64,
        ))
        .await;
        if to.write_all(&buffer).await.is_err() {
            return;
        }
        buffer.clear();
    }
}

#[tokio::test]
async fn calls_outlast_their_timeout_while_bytes_move() {
    let (one, two, target) = pair().await;
    let body = Bytes::from(vec![b'x'; LARGE]);
    let large = one.spawn_call(target.clone(), body.clone());
    let behind = one.spawn_call(target, "small");
    assert!(fast_forward(large).await.unwrap().unwrap() == body);
    assert_eq!(behind.await.unwrap().unwrap(), "small");
    assert!(one.peers.link_speed(NodeId(2)).is_slow());
    assert!(two.peers.link_speed(NodeId(1)).is_slow());
}

#[tokio::test]
async fn a_hung_handler_times_out_although_the_link_stays_busy() {
    let (one, two, target) = pair().await;
    let hung = one.spawn_call(target.clone(), "wait");
    two.until_running(1).await;
    let keep_busy = async || {
        let body = "x".repeat(5 * BYTES_PER_SECOND);
        loop {
            one.ask_at(&target, &body, TIMEOUT).await.unwrap();
        }
    };
    let outcome = tokio::select! {
        outcome = fast_forward(hung) => outcome.unwrap(),
        _ = async { tokio::join!(keep_busy(), keep_busy()) } => unreachable!(),
    };
    let delivery = DeliveryState::Unknown;
    assert_eq!(outcome, Err(CallError::TimedOut { delivery }));
}

#[tokio::test]
async fn a_call_times_out_if_its_response_stops_halfway() {
    let one = Node::plain(1).await;
    let (listener, target) = raw::listen().await;
    let call = one.spawn_call(target, "x");
    let mut stream = raw::accept(&listener).await;
    raw::read_call(&mut stream).await;
    let body = Bytes::from(vec![0; 1000]);
    raw::write(&mut stream, &Frame::Answer { call: 1, body }.into_parts().0).await;
    let delivery = DeliveryState::Unknown;
    assert_eq!(
        fast_forward(call).await.unwrap(),
        Err(CallError::TimedOut { delivery })
    );
}

#[tokio::test]
async fn transfers_grow_on_a_fast_link() {
    let [one, two] = Node::pair().await;
    let sizes = || one.peers.link_speed(NodeId(2));
    assert!(sizes().send_bytes.max(sizes().receive_bytes) <= 32 << 10);
    // Five rounds suffice, unless the machine stalls in the middle of a frame.
    for _ in 0..50 {
        let bytes = sizes().send_bytes.min(sizes().receive_bytes);
        if bytes >= 4 << 20 {
            return;
        }
        one.ask(&two, &"x".repeat(bytes)).await.unwrap();
    }
    panic!("{:?}", sizes());
}

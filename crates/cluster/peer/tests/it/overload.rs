//! Overload: floods of silent connections, and callers that do not read their responses.

use std::net::SocketAddr;
use std::time::Duration;

use model::limits::{
    PEER_ANSWER_BYTES_QUEUED_MAX, PEER_GUEST_FRAME_BYTES_MAX, PEER_HANDSHAKES_MAX,
    PEER_HANDSHAKES_PER_ADDRESS_MAX,
};
use peer::Service;
use peer::protocol::{FRAME_HEADER_BYTES, Frame};
use tokio::net::{TcpSocket, TcpStream};

use crate::node::{Node, TIMEOUT, claim, eventually, unjoined};
use crate::raw;

const MIB: usize = 1 << 20;

async fn connect_from(from: &str, to: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(format!("{from}:0").parse().unwrap()).unwrap();
    let to: SocketAddr = to.parse().unwrap();
    socket.connect(to).await.unwrap()
}

/// The clock stands still, so no handshake times out to make room.
#[tokio::test(start_paused = true)]
async fn silent_connections_do_not_lock_out_a_node() {
    // A paused clock does not advance while a blocking task runs.
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    let frozen = tokio::task::spawn_blocking(move || ended.recv_timeout(TIMEOUT));
    for from in ["127.0.0.1", "127.0.0.2"] {
        let [one, two] = Node::pair().await;
        let mut crowd = Vec::new();
        for _ in 0..PEER_HANDSHAKES_MAX + 20 {
            crowd.push(connect_from(from, &two.address).await);
        }
        assert_eq!(one.ask(&two, "let me in").await.unwrap(), "let me in");
        assert!(!frozen.is_finished(), "{from}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_flood_does_not_lock_out_a_node() {
    let two = Node::plain(2).await;
    let address = two.address.clone();
    let flood = tokio::spawn(async move {
        let mut crowd = std::collections::VecDeque::new();
        loop {
            crowd.push_back(connect_from("127.0.0.2", &address).await);
            if crowd.len() > 2 * PEER_HANDSHAKES_PER_ADDRESS_MAX {
                crowd.pop_front();
            }
        }
    });
    for id in 10..20 {
        let newcomer = Node::plain(id).await;
        assert_eq!(newcomer.ask(&two, "hello").await.unwrap(), "hello");
    }
    flood.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_without_an_id_has_a_lower_frame_limit() {
    let two = Node::plain(2).await;
    for too_long in [false, true] {
        let mut hello = raw::hello(unjoined());
        hello.lane = peer::Lane::Control;
        let mut stream = raw::connect_with(&two.address, hello).await;
        let longest = PEER_GUEST_FRAME_BYTES_MAX - FRAME_HEADER_BYTES;
        let request = raw::request(1, Service::Join, vec![0; longest + usize::from(too_long)]);
        raw::write_frame(&mut stream, request).await;
        if too_long {
            assert!(raw::read_to_end(&mut stream).await.is_empty());
        } else {
            let answer = raw::read_frame(&mut stream).await;
            assert!(matches!(answer, Frame::Answer { call: 1, .. }));
        }
    }
    assert_eq!(two.service.seen(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_does_not_block_other_connections() {
    const CALLS: u64 = 100;
    let [one, two] = Node::pair().await;
    let stream = raw::connect(&two.address, claim(3)).await;
    let (mut read, mut write) = stream.into_split();
    let asking = tokio::spawn(async move {
        for call in 1..=CALLS {
            let request = raw::request(call, Service::Broker, vec![0; 2 * MIB]);
            raw::write_frame(&mut write, request).await;
        }
        write
    });
    let seen = || two.service.seen();
    let in_line = PEER_ANSWER_BYTES_QUEUED_MAX / (2 * MIB);
    eventually("the write queue is full", || seen() >= in_line).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    // Allow for responses in the kernel's socket buffers, which do not count as queued.
    assert!(seen() < CALLS as usize - 20, "{} were taken", seen());
    let large = "x".repeat(3 * MIB);
    for _ in 0..3 {
        assert_eq!(one.ask(&two, &large).await.unwrap().len(), large.len());
    }
    let mut answered = 0;
    while answered < CALLS {
        match raw::read_frame(&mut read).await {
            Frame::Answer { body, .. } if body.len() == 2 * MIB => answered += 1,
            Frame::Busy | Frame::Receiving(..) => {}
            other => panic!("not answered: {other:?}"),
        }
    }
    drop(asking.await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_beyond_the_queue_limit_are_dropped() {
    const CALLS: usize = 20;
    let two = Node::plain(2).await;
    let mut stream = raw::connect(&two.address, claim(3)).await;
    for call in 1..=CALLS as u64 {
        let request = raw::request(call, Service::Broker, format!("give {}", 20 * MIB));
        raw::write_frame(&mut stream, request).await;
    }
    two.until_running(CALLS).await;
    two.service.gate.add_permits(CALLS);
    two.until_running(0).await;
    let mut answered = 0;
    let mut failed = 0;
    for _ in 0..CALLS {
        match raw::read_frame(&mut stream).await {
            Frame::Answer { body, .. } if body.len() == 20 * MIB => answered += 1,
            Frame::Failure { taken: true, .. } => failed += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(
        (4..10).contains(&answered),
        "{answered} answered, {failed} let go"
    );
    let request = raw::request(99, Service::Broker, "still there");
    raw::write_frame(&mut stream, request).await;
    let answer = raw::read_frame(&mut stream).await;
    assert!(
        matches!(answer, Frame::Answer { call: 99, .. }),
        "{answer:?}"
    );
}

//! Malformed input, and the limits on frame size and bytes in flight.

use std::time::{Duration, Instant};

use bytes::Bytes;
use model::limits::{PEER_FRAME_BYTES_MAX, PEER_HANDSHAKE_BYTES_MAX};
use peer::protocol::Frame;
use peer::{CallError, DeliveryState, Lane, SentFlag, Service, ServiceLane};
use tokio::net::TcpStream;

use crate::node::{EXPIRY, Node, TIMEOUT, claim, fast_forward};
use crate::raw;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_handshake_closes_only_its_connection() {
    let [one, two] = Node::pair().await;
    one.ask(&two, "connect").await.unwrap();
    let mut huge = b"HARKPEER\x01\xFF\xFF".to_vec();
    huge.resize(2 * PEER_HANDSHAKE_BYTES_MAX, 0);
    let cases: [&[u8]; 8] = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\x00\x00\x00",
        b"HARKPEER\x01\x00\x00",
        b"HARKPEER\x09\x00\x02\x01\x01",
        b"HARKPEER\x03\x00\x01\x01",
        b"HARKPEER\x01\x00\x04\x01\x01\x07\x00",
        &[0; 100],
        &huge,
    ];
    for bytes in cases {
        let mut stream = TcpStream::connect(&two.address).await.unwrap();
        // The node may close the connection before it has read everything.
        let _closed = tokio::io::AsyncWriteExt::write_all(&mut stream, bytes).await;
        raw::read_to_end(&mut stream).await;
        assert_eq!(one.ask(&two, "still there").await.unwrap(), "still there");
    }
    assert_eq!(two.service.running(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_frame_closes_only_its_connection() {
    let [one, two] = Node::pair().await;
    one.ask(&two, "connect").await.unwrap();
    let too_long = u32::try_from(PEER_FRAME_BYTES_MAX - 4 + 1).unwrap();
    let header = |length: u32, kind: u8| {
        let mut bytes = length.to_be_bytes().to_vec();
        bytes.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 1, kind, 4]);
        bytes
    };
    let (twice, body) = raw::request(1, Service::Broker, "wait").into_parts();
    let twice = [&twice, body.as_ref(), &twice, body.as_ref()].concat();
    let cases = [
        ("too long", header(too_long, 1)),
        ("the largest length", header(u32::MAX, 1)),
        ("shorter than a header", header(9, 1)),
        ("empty", header(0, 1)),
        ("of no kind", header(10, 9)),
        ("an answer", header(10, 2)),
        ("a goodbye", header(10, 5)),
        ("a cancel with a body", [header(11, 4), vec![0]].concat()),
        ("a call twice", twice),
    ];
    for (what, bytes) in cases {
        let mut stream = raw::connect(&two.address, claim(3)).await;
        raw::write(&mut stream, &bytes).await;
        raw::read_to_end(&mut stream).await;
        assert_eq!(one.ask(&two, "ok").await.unwrap(), "ok", "{what}");
    }
    two.until_running(0).await;
}

#[tokio::test]
async fn budget_held_by_silent_peers_is_freed_when_they_time_out() {
    let one = Node::plain(1).await;
    let two = Node::with_timings(2, |it| it.silence = EXPIRY).await;
    one.ask(&two, "connect").await.unwrap();
    let mut silent = Vec::new();
    let started = Instant::now();
    for _ in 0..8 {
        let mut stream = raw::connect(&two.address, claim(3)).await;
        let longest = u32::try_from(PEER_FRAME_BYTES_MAX - 4).unwrap();
        let mut bytes = longest.to_be_bytes().to_vec();
        bytes.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 1, 1, 4, b'x']);
        raw::write(&mut stream, &bytes).await;
        silent.push(stream);
    }
    let large = Bytes::from(vec![7; 1 << 20]);
    let control = one.call(&two, Service::Control, large.clone()).await;
    assert!(control.unwrap() == large);
    assert!(started.elapsed() < EXPIRY, "the other lane is free");
    assert_eq!(one.ask(&two, "small").await.unwrap(), "small");
    let peers = &one.peers;
    let target = two.target();
    let data = peers.call(&target, Service::Broker, large.clone(), TIMEOUT * 3);
    let data = fast_forward(data).await;
    assert!(data.unwrap() == large, "the silent are cut off");
    for mut stream in silent {
        fast_forward(raw::read_to_end(&mut stream)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_service_or_a_wrong_lane_is_rejected() {
    let two = Node::plain(2).await;
    let mut stream = raw::connect(&two.address, claim(1)).await;
    for (call, service) in [(1, 0), (2, 77), (3, Service::Control as u8)] {
        let request = Frame::Request {
            call,
            service,
            body: "x".into(),
        };
        raw::write_frame(&mut stream, request).await;
        let answer = raw::read_frame(&mut stream).await;
        assert_eq!(answer, Frame::UnknownService { call }, "{service}");
    }

    let one = Node::plain(1).await;
    let target = two.target();
    let dispatch = SentFlag::default();
    let on = ServiceLane {
        lane: Lane::Data,
        service: Service::Control,
    };
    let call = one
        .peers
        .call_on(&target, on, "x".into(), TIMEOUT, &dispatch);
    assert_eq!(call.await, Err(CallError::UnknownService));
    assert_eq!(dispatch.delivery(), DeliveryState::NotSent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_larger_than_a_frame_is_rejected_before_it_is_sent() {
    let [one, two] = Node::pair().await;
    let body = Bytes::from(vec![0; PEER_FRAME_BYTES_MAX - 13]);
    let answer = one.call(&two, Service::Broker, body.clone());
    assert_eq!(answer.await, Err(CallError::TooLarge(body.len())));
    let largest = body.slice(1..);
    let answer = one.call(&two, Service::Broker, largest.clone());
    assert!(answer.await.unwrap() == largest);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_in_flight_are_bounded_and_freed_budget_is_reused() {
    let [one, two] = Node::pair().await;
    let large = |start: &str| {
        let mut body = vec![0; 40 << 20];
        body[..start.len()].copy_from_slice(start.as_bytes());
        Bytes::from(body)
    };
    let peers = one.peers.clone();
    let target = two.target();
    let first = one.begin_to_ask(&two, large("wait"));
    two.until_running(1).await;
    let soon = Duration::from_millis(100);
    let second = peers.call(&target, Service::Broker, large("count"), soon);
    let no_room = CallError::TimedOut {
        delivery: DeliveryState::NotSent,
    };
    assert_eq!(second.await, Err(no_room));
    assert_eq!(one.ask(&two, "small").await.unwrap(), "small");
    two.service.gate.add_permits(1);
    assert!(first.await.unwrap().is_ok());
    let third = peers.call(&target, Service::Broker, large("count"), TIMEOUT);
    assert_eq!(third.await.unwrap(), (40 << 20).to_string());
}

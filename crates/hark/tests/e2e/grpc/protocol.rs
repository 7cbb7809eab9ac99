//! Malformed calls, deadlines, heartbeats, and many calls on one channel.

use std::io::Write as _;

use bytes::Bytes;
use flate2::write::GzEncoder;
use futures_util::future::join_all;
use grpc_api::PublishResponse;
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use hyper::{Request, Response};
use prost::Message as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;

use super::{Hark, code_of, commit, follow, member, message, next, records, start};
use crate::DEADLINE;
use crate::fixtures::single;

const PUBLISH: &str = "POST /hark.v1.Hark/Publish";
const PUBLISH_STREAM: &str = "POST /hark.v1.Hark/PublishStream";
const SUBSCRIBE: &str = "POST /hark.v1.Hark/Subscribe";

struct RawClient(SendRequest<Bytes>);

impl RawClient {
    async fn of(node: &crate::fixtures::Node) -> Self {
        let socket = TcpStream::connect(node.http).await.unwrap();
        let (client, connection) = h2::client::handshake(socket).await.unwrap();
        tokio::spawn(connection);
        Self(client)
    }

    /// Starts a call. `head` is `METHOD PATH`, optionally followed by `HEADER VALUE`.
    async fn call(
        &self,
        head: &str,
        body: &[u8],
        is_end: bool,
    ) -> (Response<RecvStream>, SendStream<Bytes>) {
        let words = Vec::from_iter(head.split(' '));
        let mut request = Request::builder()
            .method(words[0])
            .uri(format!("http://localhost{}", words[1]));
        if words.get(2) != Some(&"content-type") {
            request = request.header("content-type", "application/grpc");
        }
        if let [_, _, name, value] = words[..] {
            request = request.header(name, value);
        }
        let mut client = self.0.clone().ready().await.unwrap();
        let request = request.body(()).unwrap();
        let (response, mut sender) = client.send_request(request, false).unwrap();
        sender.send_data(body.to_vec().into(), is_end).unwrap();
        (timeout(DEADLINE, response).await.unwrap().unwrap(), sender)
    }

    async fn outcome(&self, head: &str, body: &[u8]) -> (u16, Code) {
        let (parts, mut body) = self.call(head, body, true).await.0.into_parts();
        while timeout(DEADLINE, body.data()).await.unwrap().is_some() {}
        let trailers = body.trailers().await.unwrap().unwrap_or(parts.headers);
        let code = Code::from_bytes(trailers["grpc-status"].as_bytes());
        (parts.status.as_u16(), code)
    }
}

fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

async fn data(response: &mut Response<RecvStream>) -> Bytes {
    let data = timeout(DEADLINE, response.body_mut().data());
    data.await.unwrap().unwrap().unwrap()
}

#[tokio::test]
async fn malformed_calls_get_the_status_of_the_specification() {
    use Code::{Internal, ResourceExhausted, Unimplemented};
    let (_dir, node) = single(&[]).await;
    let client = RawClient::of(&node).await;
    let request = message("t", "m").encode_to_vec();
    let valid = framed(0, &request);
    let gzip = "grpc-encoding gzip";
    let framing = [
        ("", valid[..3].to_vec(), Internal),
        ("", valid[..valid.len() - 1].to_vec(), Internal),
        ("", framed(2, &request), Internal),
        ("", framed(1, &request), Internal),
        ("grpc-encoding identity", framed(1, &request), Internal),
        (gzip, framed(1, &request), Internal),
        ("grpc-encoding br", framed(1, &request), Unimplemented),
        ("", b"\0\xff\xff\xff\xff".to_vec(), ResourceExhausted),
        ("grpc-timeout soon", valid.clone(), Internal),
    ];
    for (header, body, code) in framing {
        for method in [PUBLISH, PUBLISH_STREAM, SUBSCRIBE] {
            let head = format!("{method} {header}");
            assert_eq!(
                client.outcome(&head, &body).await,
                (200, code),
                "{head} {body:?}"
            );
        }
    }
    let single = [
        (Vec::new(), Unimplemented),
        (valid.repeat(2), Unimplemented),
        (framed(0, b"\xff"), Internal),
        (framed(0, b"\x0a\x01\xff"), Internal),
    ];
    for (body, code) in single {
        for head in [PUBLISH, SUBSCRIBE] {
            assert_eq!(
                client.outcome(head, &body).await,
                (200, code),
                "{head} {body:?}"
            );
        }
    }
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&vec![0; 1 << 20]).unwrap();
    let expanding = encoder.finish().unwrap();
    let head = format!("{SUBSCRIBE} {gzip}");
    let outcome = client.outcome(&head, &framed(1, &expanding)).await;
    assert_eq!(outcome, (200, ResourceExhausted));
    for (head, status) in [
        ("PUT /hark.v1.Hark/Publish", 405),
        (
            "POST /hark.v1.Hark/Publish content-type application/json",
            415,
        ),
        (
            "POST /hark.v1.Hark/Publish content-type application/grpc-web",
            415,
        ),
    ] {
        assert_eq!(client.outcome(head, &valid).await, (status, Internal));
    }
    assert_eq!(node.status().await.unwrap().counters.records_published, 0);

    let head = format!("{PUBLISH} content-type Application/gRPC+proto;charset=utf-8");
    assert_eq!(client.outcome(&head, &valid).await, (200, Code::Ok));
    let head = format!("{SUBSCRIBE} grpc-timeout 50m");
    let subscription = framed(0, &follow("t", "").encode_to_vec());
    let outcome = client.outcome(&head, &subscription).await;
    assert_eq!(outcome, (200, Code::DeadlineExceeded));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_subscriptions_leave_room_for_a_publish() {
    let (_dir, _node, hark) = start().await;
    hark.publish(message("t", "first")).await.unwrap();
    let subscribed = join_all((0..1000).map(|_| hark.try_subscribe(follow("t", "1"))));
    let mut streams = Vec::new();
    for outcome in timeout(DEADLINE, subscribed).await.unwrap() {
        match outcome {
            Ok(stream) => streams.push(stream),
            Err(refusal) => assert_eq!(code_of(&refusal), Some("too_many_connections")),
        }
    }
    assert_eq!(streams.len(), model::limits::HTTP2_STREAMING_CALLS_MAX);
    let published = timeout(DEADLINE, hark.publish(message("t", "second")));
    published.await.unwrap().unwrap();
    for (read, _) in join_all(streams.iter_mut().map(|stream| records(stream, 1))).await {
        assert_eq!(read[0].message(), b"second");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streaming_calls_beyond_the_limit_wait_while_others_end() {
    let (_dir, _node, hark) = start().await;
    hark.publish(message("t", "m")).await.unwrap();
    let read_one = async || records(&mut hark.subscribe(follow("t", "earliest")).await, 1).await;
    let all = timeout(DEADLINE, join_all((0..500).map(|_| read_one()))).await;
    assert!(all.unwrap().iter().all(|(read, _)| read.len() == 1));
}

/// Together the messages exceed the request memory budget and the connection's flow-control window. Their topic name is
/// invalid, so each is received and decoded, but none is written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_messages_beyond_the_memory_budget_are_all_received() {
    let (_dir, _node, hark) = start().await;
    let large = message("no topic", vec![0; 900_000]);
    let published = join_all((0..500).map(|_| hark.publish(large.clone())));
    for outcome in timeout(DEADLINE, published).await.unwrap() {
        assert_eq!(code_of(&outcome.unwrap_err()), Some("invalid_topic_name"));
    }
}

/// This test is slow: it waits for one full heartbeat interval.
#[tokio::test]
async fn idle_streams_send_heartbeats_that_older_programs_can_handle() {
    let (_dir, node) = single(&[]).await;
    let hark = Hark::of(&node);
    let client = RawClient::of(&node).await;
    hark.publish(message("t", "m")).await.unwrap();
    let (mut plain, mut sender) = client.call(PUBLISH_STREAM, b"", false).await;
    let head = format!("{PUBLISH_STREAM} hark-heartbeat true");
    let (mut beating, _open) = client.call(&head, b"", false).await;
    let head = "POST /grpc.health.v1.Health/Watch";
    let (mut health, _) = client.call(head, &framed(0, b""), true).await;
    let mut streams = [
        hark.subscribe(follow("t", "earliest")).await,
        hark.subscribe(member("t", "c")).await,
    ];
    let mut cursors = Vec::new();
    for stream in &mut streams {
        cursors.push(records(stream, 1).await.1);
    }
    for (stream, cursor) in streams.iter_mut().zip(&cursors) {
        let heartbeat = next(stream).await;
        assert_eq!((heartbeat.records.len(), &heartbeat.cursor), (0, cursor));
    }
    commit(&hark, "c", cursors.remove(1)).await.unwrap();
    assert_eq!(data(&mut health).await, data(&mut health).await);
    assert_eq!(data(&mut beating).await, framed(0, b""));

    let request = framed(0, &message("t", "m").encode_to_vec());
    sender.send_data(request.into(), true).unwrap();
    let first = PublishResponse::decode(&data(&mut plain).await[5..]).unwrap();
    assert!(first.outcome.is_some());
}

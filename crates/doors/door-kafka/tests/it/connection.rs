//! Framing, versions, the order of responses, and the bounds on requests.

use std::time::Duration;

use bytes::Bytes;
use door_kafka_admin::APIS;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, MetadataResponse};
use model::Rng;
use proptest::prelude::*;
use test_broker::eventually;
use tokio::io::AsyncWriteExt as _;

use crate::metadata::named;
use crate::server::{Connection, Server, TIMEOUT, encode, text};

fn versions() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(text("a-test"))
        .with_client_software_version(text("1.0"))
}

fn framed(frame: &[u8]) -> Vec<u8> {
    [&i32::try_from(frame.len()).unwrap().to_be_bytes(), frame].concat()
}

#[tokio::test(start_paused = true)]
async fn a_newer_client_learns_the_version_to_use() {
    let server = Server::start().await;
    let mut connection = server.connect();
    connection
        .send_frame(b"\0\x12\0\x63\0\0\0\x07 a future header")
        .await;
    let refused: ApiVersionsResponse = connection.receive(0, 7).await;
    assert_eq!(refused.error_code, ResponseError::UnsupportedVersion.code());
    let own = &refused.api_keys[0];
    assert_eq!(own.api_key, ApiKey::ApiVersions as i16);
    for version in own.min_version..=own.max_version {
        let response = connection.call(version, &versions()).await;
        assert_eq!(response.error_code, 0);
        assert!(response.api_keys.contains(own));
    }
    let nameless = connection.call(3, &ApiVersionsRequest::default()).await;
    assert_eq!(nameless.error_code, ResponseError::InvalidRequest.code());
}

#[tokio::test(start_paused = true)]
async fn responses_follow_the_order_of_requests_however_they_are_split() {
    let server = Server::start().await;
    let mut connection = server.connect();
    // Creating a topic takes longer than the request after it.
    let request = |id| match id % 2 {
        0 => encode(9, id, &named(&[&format!("t{id}")])),
        _ => encode(3, id, &versions()),
    };
    let bytes: Vec<u8> = (0..40).flat_map(|id| framed(&request(id))).collect();
    for piece in bytes.chunks(7) {
        connection.stream.write_all(piece).await.unwrap();
    }
    for id in (0..40).step_by(2) {
        let created: MetadataResponse = connection.receive(9, id).await;
        assert_eq!(created.topics[0].error_code, 0);
        connection.receive::<ApiVersionsResponse>(3, id + 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_bad_request_closes_only_its_own_connection() {
    let server = Server::start().await;
    let mut bystander = server.connect();
    let too_many_fields = encode(1, 1, &named(&vec!["t"; 600_000]));
    let frames: [(&str, &[u8]); _] = [
        ("an empty frame", b""),
        ("a short header", b"\0\x03\0"),
        ("an unknown API", b"\x7f\0\0\0\0\0\0\x01\0\0"),
        ("a newer version", b"\0\x03\0\x63\0\0\0\x01\0\0"),
        ("a negative version", b"\0\x03\xff\xff\0\0\0\x01\0\0"),
        (
            "a huge array",
            b"\0\x03\0\x01\0\0\0\x01\0\0\x7f\xff\xff\xff",
        ),
        ("a long string", b"\0\x03\0\x01\0\0\0\x01\x7f\xff"),
        ("too many fields", &too_many_fields),
    ];
    let mut cases = vec![
        ("a negative length", b"\xff\xff\xff\xff".to_vec()),
        ("a length above the limit", b"\x02\0\0\x01".to_vec()),
        ("HTTP", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
    ];
    cases.extend(frames.map(|(name, frame)| (name, framed(frame))));
    for (name, bytes) in cases {
        let mut connection = server.connect();
        // The valid request before it is still answered.
        let id = connection.send(3, &versions()).await;
        connection.stream.write_all(&bytes).await.unwrap();
        connection.receive::<ApiVersionsResponse>(3, id).await;
        assert_eq!(connection.receive_frame().await, None, "{name}");
        assert_eq!(bystander.call(3, &versions()).await.error_code, 0, "{name}");
    }
    let large = bystander.call(1, &named(&vec!["t"; 50_000])).await;
    assert_eq!(large.topics.len(), 1);
    assert_eq!(server.door.budget().memory().requests.bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn only_received_bytes_count_against_the_memory_budget() {
    let server = Server::with(|it| it.limits.body_timeout = TIMEOUT * 2).await;
    let counted = || server.door.budget().memory().requests.bytes();
    let connection = start_request(&server, 100_000).await;
    eventually("the bytes are counted", || counted() == 100_000).await;
    drop(connection);
    eventually("the bytes are released", || counted() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_request_times_out() {
    let server = Server::with(|it| it.limits.body_timeout = Duration::from_millis(50)).await;
    let mut connection = start_request(&server, 100).await;
    assert_eq!(connection.receive_frame().await, None);
    assert_eq!(server.door.budget().memory().requests.bytes(), 0);
}

/// Announces a request of 30 MB, and sends only its first bytes.
async fn start_request(server: &Server, bytes: usize) -> Connection {
    let mut start = 30_000_000_i32.to_be_bytes().to_vec();
    start.resize(start.len() + bytes, 0);
    let mut connection = server.connect();
    connection.stream.write_all(&start).await.unwrap();
    connection
}

/// The encoders fail for a field that a version lacks, and that would close the connection.
#[tokio::test(start_paused = true)]
async fn every_advertised_version_answers_an_empty_request() {
    let server = Server::start().await;
    let apis = server.connect().call(3, &versions()).await.api_keys;
    for api in apis {
        // Kafka advertises Produce 0 to 2 too, without serving them. Zeros also mean `acks=0`, which has no response.
        if api.api_key == ApiKey::Produce as i16 {
            continue;
        }
        for version in api.min_version..=api.max_version {
            let header = [api.api_key.to_be_bytes(), version.to_be_bytes()].concat();
            let frame = shortest_request([&header[..], &[0, 0, 0, 1, 0, 0]].concat());
            let mut connection = server.connect();
            connection.send_frame(&frame).await;
            let response = connection.receive_frame().await;
            assert!(response.is_some(), "API {} version {version}", api.api_key);
        }
    }
}

/// Searches for a body of zeros and ones that decodes. A compact string that may not be null needs a one.
fn shortest_request(header: Vec<u8>) -> Bytes {
    let mut random = Rng::new(1);
    let zeros = std::iter::once([0; 128]);
    let others = std::iter::repeat_with(|| [(); 128].map(|()| u8::from(random.chance(25))));
    let bodies = zeros.chain(others).take(100_000);
    let mut frames = bodies.map(|body| Bytes::from([&header[..], &body].concat()));
    frames.find(|frame| APIS.decodes(frame)).unwrap()
}

proptest! {
    #[test]
    fn a_truncated_request_never_decodes(count in 0..20_usize, version in 0..=13_i16, cut in any::<prop::sample::Index>()) {
        let frame = encode(version, 1, &named(&vec!["t"; count]));
        prop_assert!(APIS.decodes(&frame));
        prop_assert!(!APIS.decodes(&frame.slice(..cut.index(frame.len()))));
    }
}

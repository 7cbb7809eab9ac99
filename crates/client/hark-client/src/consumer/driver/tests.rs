use model::{Offset, PartitionIndex, TopicId};
use serde_json::json;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use wire::Cursor;

use super::*;
use crate::consumer::{Membership, Selection};
use crate::testing::{Exchange, client_of, serve};

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);
const NOT_A_MEMBER: &str = r#"{"error":{"code":"not_a_member","message":"removed"}}"#;

/// A driver, and the requests that its server has received.
struct Fixture {
    driver: MemberDriver,
    requests: UnboundedReceiver<Exchange>,
}

impl Fixture {
    fn new() -> Self {
        let (arrived, requests) = unbounded_channel();
        let client = client_of(serve(move |request| drop(arrived.send(request))));
        let membership = Membership {
            session_timeout: Some(Duration::from_millis(40)),
            ..Membership::new("g", "m".to_owned())
        };
        let member = GroupMember::new(Selection::One("t".parse().unwrap()), membership);
        Self {
            driver: MemberDriver::new(client, member),
            requests,
        }
    }

    /// Returns a member that has fetched the records at offsets 0 and 1.
    async fn with_two_records() -> Self {
        let mut fixture = Self::new();
        let fetch = fixture.fetch().await;
        fetch.respond(200, "", &answer(0..2));
        let MemberEvent::Fetched(response) = fixture.driver.next().await else {
            panic!("the fetch has failed");
        };
        fixture.driver.accept(*response).unwrap();
        fixture
    }

    async fn fetch(&mut self) -> Exchange {
        self.driver.fetch(PollPlan::new(100, POLL_WAIT_BRIEF));
        self.next_request().await
    }

    /// Runs the driver until the server receives a request.
    async fn next_request(&mut self) -> Exchange {
        tokio::select! {
            request = self.requests.recv() => request.unwrap(),
            event = self.driver.next() => panic!("an event without a response: {event:?}"),
        }
    }

    fn process_one(&mut self) {
        let member = &mut self.driver.member;
        let mut up_to = member.progress.last_offered().unwrap();
        member.pop(&mut up_to).unwrap();
        member.progress.deliver(up_to);
        member.progress.finish();
    }
}

fn cursor(next: u64) -> String {
    Cursor::new(TOPIC, [(PartitionIndex(0), Offset::new(next).unwrap())]).encode()
}

fn answer(offsets: std::ops::Range<u64>) -> String {
    let cursor = cursor(offsets.end);
    let record = |offset| json!({"partition": 0, "offset": offset, "timestamp": 0, "key": null, "message": "m"});
    let records = Vec::from_iter(offsets.map(record));
    json!({"records": records, "cursor": cursor, "generation": 1, "assignment": {"t": [0]}})
        .to_string()
}

fn has_parameter(request: &Exchange, parameter: &str) -> bool {
    request.head[0]
        .split(['?', '&', ' '])
        .any(|it| it == parameter)
}

#[tokio::test]
async fn a_heartbeat_commits_the_processed_records_and_discards_its_own() {
    let mut fixture = Fixture::with_two_records().await;
    fixture.process_one();

    let heartbeat = fixture.next_request().await;
    assert!(has_parameter(&heartbeat, &format!("cursor={}", cursor(1))));
    assert!(has_parameter(&heartbeat, &format!("after={}", cursor(2))));
    heartbeat.respond(200, "", &answer(2..3));

    let event = fixture.driver.next().await;
    assert!(matches!(event, MemberEvent::HeartbeatEnded), "{event:?}");
    let member = &fixture.driver.member;
    assert_eq!(member.buffered().len(), 1);
    assert_eq!(member.progress.to_commit(), None);
}

#[tokio::test]
async fn no_commit_overtakes_a_commit_request() {
    let mut fixture = Fixture::with_two_records().await;
    fixture.process_one();
    assert!(fixture.driver.start_commit());
    let _unanswered = fixture.requests.recv().await.unwrap();

    fixture.process_one();
    assert!(!fixture.driver.start_commit());
    let fetch = fixture.fetch().await;
    assert!(!has_parameter(&fetch, &format!("cursor={}", cursor(2))));
}

#[tokio::test]
async fn a_lost_membership_drops_the_buffered_records() {
    let mut fixture = Fixture::with_two_records().await;
    let heartbeat = fixture.next_request().await;
    heartbeat.respond(409, "", NOT_A_MEMBER);

    let event = fixture.driver.next().await;
    assert!(matches!(event, MemberEvent::Recovered(_)), "{event:?}");
    assert!(fixture.driver.member.buffered().is_empty());
    assert_eq!(fixture.driver.member.progress.read_from(), None);
}

#[tokio::test]
async fn a_fetch_from_before_a_rewind_is_discarded() {
    let mut fixture = Fixture::with_two_records().await;
    let fetch = fixture.fetch().await;
    fixture.driver.rewind();
    fetch.respond(200, "", &answer(2..3));

    let event = fixture.driver.next().await;
    assert!(matches!(event, MemberEvent::Discarded), "{event:?}");
}

#[tokio::test]
async fn a_member_whose_first_poll_is_unanswered_polls_again_before_it_leaves() {
    let mut fixture = Fixture::new();
    let _unanswered = fixture.fetch().await;
    let leave = tokio::spawn(fixture.driver.leave());

    for path in ["/poll", "/unsubscribe"] {
        let request = fixture.requests.recv().await.unwrap();
        assert!(request.head[0].contains(path), "{}", request.head[0]);
        request.respond(200, "", "{}");
    }
    leave.await.unwrap().unwrap();
}

//! A feed sends each record once, retries with a backoff, and is silent while idle.

use std::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use overlay::Peer;
use overlay::feeds::{EdgeFeeds, Input, Output};
use overlay::spread::PushReply;

const PEER: Peer = Peer(7);
const TOPIC: TopicId = TopicId::from_bytes([1; 16]);

#[derive(Default)]
struct Host {
    feeds: EdgeFeeds,
    now: Instant,
}

fn offset(number: u64) -> Offset {
    Offset::new(number).unwrap()
}

fn log(index: u32) -> PartitionId {
    let topic = TOPIC;
    let index = PartitionIndex(index);
    PartitionId { topic, index }
}

fn start(only: Option<u32>, ours: &[(u32, u64)], theirs: &[(u32, u64)]) -> Input {
    let ends = |all: &[(u32, u64)]| {
        Vec::from_iter(all.iter().map(|it| (PartitionIndex(it.0), offset(it.1))))
    };
    Input::Start {
        peer: PEER,
        topic: TOPIC,
        only: only.map(PartitionIndex),
        ours: ends(ours),
        theirs: ends(theirs),
    }
}

fn stored(index: u32, end: u64) -> Input {
    let log = log(index);
    let end = offset(end);
    Input::Stored { log, end }
}

fn replies(replies: &[PushReply]) -> Input {
    let to = PEER;
    let replies = Some(replies.to_vec());
    Input::Pushed { to, replies }
}

fn has(end: u64) -> PushReply {
    PushReply::Has(offset(end))
}

impl Host {
    /// Handles an input, and checks the outputs. A pushed part is written as `LOG@OFFSET`.
    #[track_caller]
    fn check(&mut self, input: Input, expected: &str) {
        self.feeds.handle(self.now, input);
        let mut words = Vec::new();
        while let Some(output) = self.feeds.poll() {
            match output {
                Output::Push { parts, .. } => {
                    words.extend(
                        parts
                            .iter()
                            .map(|it| format!("{}@{}", it.log.index, it.from)),
                    );
                }
                Output::Refused { .. } => words.push("refused".to_owned()),
            }
        }
        assert_eq!(words.join(" "), expected);
    }
}

#[test]
fn a_feed_sends_what_the_peer_lacks_and_then_falls_silent() {
    let mut host = Host::default();
    host.check(
        start(None, &[(0, 9), (1, 4), (2, 3)], &[(0, 5), (1, 4)]),
        "0@5 2@0",
    );
    host.check(stored(1, 6), "");
    host.check(replies(&[has(7), PushReply::Unsent]), "0@7 1@4 2@0");
    host.check(replies(&[has(9), has(6), has(3)]), "");
    assert_eq!(host.feeds.deadline(), None);
}

#[test]
fn records_do_not_return_to_their_sender() {
    let mut host = Host::default();
    host.check(start(None, &[], &[]), "");
    let from = PEER;
    let log = log(3);
    let end = offset(8);
    host.check(Input::Received { from, log, end }, "");
    host.check(stored(3, 8), "");
    host.check(start(Some(1), &[(0, 5), (1, 2)], &[]), "1@0");
}

#[test]
fn a_log_without_progress_backs_off_and_lets_others_pass() {
    for failure in [Some(vec![has(0)]), None] {
        let mut host = Host::default();
        let mut delays = Vec::new();
        host.check(start(None, &[(0, 9)], &[]), "0@0");
        for round in 0..9 {
            let to = PEER;
            let failure = failure.clone();
            host.check(
                Input::Pushed {
                    to,
                    replies: failure,
                },
                "",
            );
            host.check(stored(0, 10 + round), "");
            host.check(stored(1, round + 1), &format!("1@{round}"));
            host.check(replies(&[has(round + 1)]), "");
            let retry_at = host.feeds.deadline().unwrap();
            delays.push(retry_at.since(std::mem::replace(&mut host.now, retry_at)));
            host.check(Input::Tick, "0@0");
        }
        let millis = [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000];
        assert_eq!(delays, millis.map(Duration::from_millis));
    }
}

#[test]
fn a_refusal_stops_a_feed_but_not_its_successor() {
    let mut host = Host::default();
    host.check(start(None, &[(0, 9)], &[]), "0@0");
    host.check(replies(&[PushReply::Refuses]), "refused");
    host.check(stored(0, 10), "");
    host.check(start(None, &[(0, 10)], &[(0, 2)]), "0@2");
    host.check(start(None, &[(0, 10)], &[(0, 4)]), "");
    host.check(replies(&[PushReply::Refuses]), "0@4");
}

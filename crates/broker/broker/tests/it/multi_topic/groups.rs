//! Group members that follow several topics.

use std::time::Duration;

use broker::{
    Assignment, Client, GroupPollRequest, MultiCommit, MultiGroupPollRequest, MultiPollResponse,
    ReadStart,
};
use futures_util::future::join;
use model::{ErrorCode, Mode, NodeId};
use test_broker::Retry;
use tokio::time::timeout;

use super::{LONG, TIMEOUT, lines, put, set};
use crate::access::{ann, rule};
use crate::any_node::groups::{choose_coordinators, group_at};
use crate::any_node::{led_by, spread};
use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{assert_code, group_poll, subscription, topic};

/// A member that commits each response with its next poll.
pub(super) struct Member<'a> {
    client: &'a Client,
    poll: MultiGroupPollRequest,
    assignment: Assignment,
}

impl<'a> Member<'a> {
    pub(super) fn new(client: &'a Client, consumer: &str, topics: &str) -> Self {
        let poll = MultiGroupPollRequest {
            group: "g".to_owned(),
            consumer: consumer.to_owned(),
            topics: set(topics),
            done: None,
            after: None,
            start: ReadStart::Earliest,
            auto_commit: false,
            never_commits: false,
            max_uncommitted: None,
            prefer: None,
            max_records: 100,
            wait: LONG,
            session_timeout: Duration::from_secs(300),
        };
        let assignment = Assignment::default();
        Self {
            client,
            poll,
            assignment,
        }
    }

    pub(super) async fn read(&mut self, count: usize) -> Vec<String> {
        let mut all = Vec::new();
        while all.len() < count {
            all.extend(lines(&self.next(LONG).await));
        }
        all.sort();
        all
    }

    pub(super) fn partitions(&self) -> usize {
        self.assignment
            .partitions
            .iter()
            .map(|(_, it)| it.len())
            .sum()
    }

    async fn peek(&self, wait: Duration) -> MultiPollResponse {
        let polled = self.client.group_poll_topics(MultiGroupPollRequest {
            wait,
            ..self.poll.clone()
        });
        timeout(TIMEOUT, polled).await.unwrap().unwrap()
    }

    async fn next(&mut self, wait: Duration) -> MultiPollResponse {
        let polled = self.peek(wait).await;
        self.poll.done = Some(polled.cursor.encode().parse().unwrap());
        self.assignment = polled.assignment.clone().unwrap();
        polled
    }

    /// Joins with one poll, and expects no records.
    pub(super) async fn join(&mut self) {
        assert_eq!(lines(&self.next(Duration::ZERO).await), [""; 0]);
        assert_ne!(self.assignment.generation, 0);
    }
}

async fn share(one: &mut Member<'_>, two: &mut Member<'_>) {
    let retry = Retry::start();
    while one.assignment.generation != two.assignment.generation || two.partitions() == 0 {
        tokio::join!(one.next(Duration::ZERO), two.next(Duration::ZERO));
        retry.pause(&two.assignment).await;
    }
}

#[tokio::test(start_paused = true)]
async fn members_share_all_topics_and_a_new_topic_causes_one_rebalance() {
    let (_hub, nodes) = Hub::without_balancer(3).await;
    let broker = &nodes[0].broker;
    for name in ["t.a", "t.b", "t.c", "t.d"] {
        put(broker, name, "old").await;
    }
    until_applied(&nodes).await;
    let mut one = Member::new(&nodes[1].broker, "one", "t.*");
    let mut two = Member::new(&nodes[2].broker, "two", "t.*");
    one.poll.start = ReadStart::Latest;
    two.poll.start = ReadStart::Latest;
    one.join().await;
    share(&mut one, &mut two).await;
    assert_eq!(one.partitions(), two.partitions());

    let generation = one.assignment.generation;
    let first = async {
        tokio::select! {
            lines = one.read(1) => lines,
            lines = two.read(1) => lines,
        }
    };
    let (first, ()) = tokio::join!(first, put(broker, "t.new", "first"));
    assert_eq!(first, ["t.new:first"]);
    for _ in 0..3 {
        share(&mut one, &mut two).await;
        tokio::join!(one.next(Duration::ZERO), two.next(Duration::ZERO));
    }
    assert_eq!(broker.group("g").await.unwrap().generation, generation + 1);
}

#[tokio::test(start_paused = true)]
async fn only_delivered_records_are_committed() {
    let (_hub, nodes) = Hub::without_balancer(2).await;
    let broker = &nodes[0].broker;
    let all = ["t.a:1", "t.a:2", "t.b:1", "t.b:2", "t.c:1", "t.c:2"];
    for (name, text) in all.iter().filter_map(|line| line.split_once(':')) {
        put(broker, name, text).await;
    }
    until_applied(&nodes).await;
    // Without a commit the records come again. With `auto_commit`, each comes once.
    let mut member = Member::new(broker, "one", "t.*");
    assert!(!member.read(1).await.is_empty());
    member.poll.done = None;
    member.poll.auto_commit = true;
    member.poll.max_records = 1;
    let mut seen = Vec::new();
    for node in nodes.iter().cycle().take(all.len()) {
        member.client = &node.broker;
        seen.extend(member.read(1).await);
        member.poll.done = None;
    }
    seen.sort();
    assert_eq!(seen, all);
    assert_eq!(lines(&member.peek(Duration::ZERO).await), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_handover_waits_for_a_member_that_reads_ahead() {
    let (_hub, nodes) = Hub::without_balancer(1).await;
    let broker = &nodes[0].broker;
    for name in ["t.a", "t.b"] {
        broker.add_topic(name, 1).await;
        put(broker, name, "1").await;
    }
    let mut one = Member::new(broker, "one", "t.*");
    let mut two = Member::new(broker, "two", "t.*");
    let mut received = 0;
    while received < 2 {
        let polled = one.peek(LONG).await;
        received += lines(&polled).len();
        one.poll.after = Some(polled.cursor);
    }
    let retry = Retry::start();
    while two.partitions() == 0 {
        let (held, withheld) = tokio::join!(one.peek(Duration::ZERO), two.next(Duration::ZERO));
        assert_eq!([lines(&held), lines(&withheld)].concat(), [""; 0]);
        one.poll.after = Some(held.cursor);
        retry.pause(&two.assignment).await;
    }
    let moved = two.assignment.partitions[0].0.clone();
    put(broker, moved.as_str(), "2").await;
    assert_eq!(lines(&two.next(Duration::ZERO).await), [""; 0]);
    let commit = MultiCommit {
        group: "g".to_owned(),
        consumer: Some("one".to_owned()),
        cursor: one.poll.after.unwrap(),
    };
    let (rest, committed) = tokio::join!(two.read(1), broker.commit_topics(commit));
    assert_eq!((rest, committed), (vec![format!("{moved}:2")], Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_member_follows_topics_that_appear_switch_and_are_deleted() {
    let (hub, nodes) = Hub::without_balancer(2).await;
    let broker = &nodes[0].broker;
    let name = topic("t.a");
    let mut member = Member::new(broker, "one", "t.*");
    member.poll.start = ReadStart::Latest;
    member.join().await;
    put(broker, "t.a", "1").await;
    assert_eq!(member.read(1).await, ["t.a:1"]);
    put(broker, "t.a", "2").await;
    broker.switch(&name, Mode::Gossip, None).await;
    hub.until_switched(&nodes).await;
    put(broker, "t.a", "3").await;
    assert_eq!(member.read(1).await, ["t.a:2"]);
    assert_eq!(member.read(1).await, ["t.a:3"]);
    broker.delete_topic(&name).await.unwrap();
    put(broker, "t.a", "again").await;
    assert_eq!(member.read(1).await, ["t.a:again"]);

    // A topic that appears while the group has no members is not skipped either.
    member.next(Duration::ZERO).await;
    broker.group_unsubscribe("g", "one").await.unwrap();
    tokio::time::sleep(Duration::from_millis(5)).await;
    put(broker, "t.b", "unattended").await;
    member.poll.done = None;
    assert_eq!(member.read(1).await, ["t.b:unattended"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_gives_up_a_topic_that_it_may_no_longer_read() {
    let (_hub, nodes) = Hub::without_balancer(1).await;
    let owner = &nodes[0].broker;
    put(owner, "t.a", "1").await;
    put(owner, "t.b", "1").await;
    let rules = [
        "allow ann read topic t.a",
        "allow ann read topic t.b",
        "allow ann read group g",
    ];
    let client = ann(owner, owner, &rules).await;
    let mut member = Member::new(&client, "one", "t.*");
    assert_eq!(member.read(2).await, ["t.a:1", "t.b:1"]);
    let cursor = member.poll.done.clone().unwrap();
    let (rest, ()) = tokio::join!(member.read(1), async {
        owner.until_waiting(1).await;
        owner
            .add_rule(&rule("deny ann read topic t.b"))
            .await
            .unwrap();
        put(owner, "t.b", "2").await;
        put(owner, "t.a", "2").await;
    });
    assert_eq!(rest, ["t.a:2"]);
    member.next(Duration::ZERO).await;
    let held = owner.group("g").await.unwrap().members.remove(0).partitions;
    assert_eq!(
        Vec::from_iter(held.iter().map(|(name, _)| name.as_str())),
        ["t.a"]
    );
    let commit = MultiCommit {
        group: "g".to_owned(),
        consumer: Some("one".to_owned()),
        cursor,
    };
    let refused = client.commit_topics(commit).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::NotAuthorized);
}

#[tokio::test(start_paused = true)]
async fn a_partition_whose_end_is_unknown_is_reported_as_unavailable() {
    let (hub, nodes) = Hub::without_balancer(3).await;
    let name = spread(&nodes, "t.a", 3).await;
    choose_coordinators(&nodes[0], &name).await;
    until_applied(&nodes).await;
    let broker = &nodes[0].broker;
    let gone = NodeId(2);
    let mut member = Member::new(broker, "one", "t.*");
    member.poll.start = ReadStart::Latest;
    member.poll.group = group_at(&hub, NodeId(0));
    hub.cut(gone, true);
    member.join().await;
    let unavailable = member.next(Duration::ZERO).await.unavailable;
    let away = led_by(broker, &name, gone)[0];
    assert!(
        unavailable.iter().any(|(_, it)| it.partition.0 == away),
        "{unavailable:?}"
    );
}

/// The poll of a crashed process stays open until its node notices the crash.
#[tokio::test(start_paused = true)]
async fn a_waiting_poll_does_not_restore_the_topics_that_its_consumer_gave_up() {
    for old in ["old", "old*", "missing"] {
        let (_hub, nodes) = Hub::of(1).await;
        let broker = &nodes[0].broker;
        let new = spread(&nodes, "new", 1).await;
        spread(&nodes, "old", 1).await;
        let orphan = async {
            if old.contains('*') {
                let mut member = Member::new(broker, "one", old);
                member.join().await;
                member.next(LONG).await;
            } else {
                let poll = GroupPollRequest {
                    wait: LONG,
                    ..group_poll(&topic(old), "one")
                };
                broker.poll_group(poll).await;
            }
        };
        let restart = async {
            broker.until_waiting(1).await;
            let mut subscribe = subscription("g", &[&new]);
            subscribe.session_timeout = Duration::from_secs(300);
            broker.group_subscribe(subscribe).await.unwrap()
        };
        let ((), subscribed) = timeout(TIMEOUT, join(orphan, restart)).await.unwrap();
        let group = broker.group("g").await.unwrap();
        assert_eq!(group.generation, subscribed.generation, "{old}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_poll_does_not_rejoin_after_its_consumer_has_left() {
    let (_hub, nodes) = Hub::of(1).await;
    let broker = &nodes[0].broker;
    spread(&nodes, "t.a", 1).await;
    let mut member = Member::new(broker, "one", "t.*");
    member.join().await;
    let leave = async {
        broker.until_waiting(1).await;
        spread(&nodes, "unrelated", 1).await;
        broker.group_unsubscribe("g", "one").await.unwrap();
    };
    let (polled, ()) = timeout(TIMEOUT, join(broker.group_poll_topics(member.poll), leave))
        .await
        .unwrap();
    assert_eq!(polled.unwrap_err().code(), ErrorCode::NotAMember);
}

#[tokio::test(start_paused = true)]
async fn a_group_with_commits_only_in_a_predecessor_reads_new_topics_from_their_start() {
    let (hub, nodes) = Hub::of(1).await;
    let broker = &nodes[0].broker;
    put(broker, "t.a", "old").await;
    let at_latest = || {
        let mut member = Member::new(broker, "one", "t.*");
        member.poll.start = ReadStart::Latest;
        member
    };
    at_latest().join().await;
    broker.group_unsubscribe("g", "one").await.unwrap();
    broker.repartition(&topic("t.a"), 2).await.unwrap();
    hub.until_switched(&nodes).await;
    // Creation times are compared in milliseconds.
    tokio::time::sleep(Duration::from_millis(1)).await;
    put(broker, "t.b", "first").await;
    assert_eq!(at_latest().read(1).await, ["t.b:first"]);
}

#[tokio::test(start_paused = true)]
async fn the_assignment_omits_a_topic_while_its_predecessor_is_read() {
    let (hub, nodes) = Hub::of(1).await;
    let broker = &nodes[0].broker;
    put(broker, "t.a", "1").await;
    broker.repartition(&topic("t.a"), 3).await.unwrap();
    hub.until_switched(&nodes).await;
    put(broker, "t.a", "2").await;
    let mut member = Member::new(broker, "one", "t.*");
    for (line, partitions) in [("t.a:1", 0), ("t.a:2", 3)] {
        assert_eq!(member.read(1).await, [line]);
        assert_eq!(member.partitions(), partitions);
    }
}

/// A consumer that stops does not wait for its poll, so its leave can reach the coordinator first.
#[tokio::test(start_paused = true)]
async fn a_leave_is_not_undone_by_a_request_that_it_has_overtaken() {
    let (hub, nodes, name) = Hub::with_coordinators(2, 2).await;
    let group = group_at(&hub, nodes[1].id);
    let client: &Client = &nodes[0].broker;

    let join_by = async |request: &str| match request {
        "poll" => {
            let poll = GroupPollRequest {
                group: group.clone(),
                ..group_poll(&name, "one")
            };
            client.group_poll(poll, None).await.map(drop)
        }
        "poll of several topics" => {
            let poll = MultiGroupPollRequest {
                group: group.clone(),
                wait: Duration::ZERO,
                ..Member::new(client, "one", "t*").poll
            };
            client.group_poll_topics(poll).await.map(drop)
        }
        _ => {
            let subscribe = subscription(&group, &[&name]);
            client.group_subscribe(subscribe).await.map(drop)
        }
    };
    let members = async || client.group(&group).await.map_or(0, |it| it.members.len());

    for request in ["poll", "poll of several topics", "subscribe"] {
        hub.delay_next_request(nodes[1].id, Duration::from_millis(200));
        let leave = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            client.group_unsubscribe(&group, "one").await
        };
        let (overtaken, _) = join(join_by(request), leave).await;

        assert_code!(overtaken, "not_a_member");
        assert_eq!(members().await, 0, "{request}");

        // The consumer can return at once.
        join_by(request).await.unwrap();
        assert_eq!(members().await, 1, "{request}");
        client.group_unsubscribe(&group, "one").await.unwrap();
    }
}

/// A door creates the future of a poll, and then checks its connection. The leave can arrive in between.
#[tokio::test(start_paused = true)]
async fn a_leave_overrules_a_poll_that_has_not_started_to_run() {
    let (_hub, nodes, name) = Hub::with_coordinators(2, 2).await;
    let client: &Client = &nodes[0].broker;

    let poll = client.group_poll(group_poll(&name, "one"), None);
    assert_code!(client.group_unsubscribe("g", "one").await, "not_a_member");

    assert_code!(poll.await, "not_a_member");
}

//! Tests of per-consumer state, cancelled polls and wakeups.

use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::OsEntropy;
use broker_api::error::GroupError;
use broker_api::{
    BrokerOptions, GroupJoinRequest, GroupPollRequest, GroupPollResponse, NewTopic, ReadStart,
};
use broker_groups::message::{GroupRequest, GroupResponse};
use broker_partitions::node::Environment;
use broker_partitions::standalone::StandaloneCluster;
use broker_partitions::tasks::BackgroundTasks;
use groups::{JoinRequest, MemberSubscription, Request};
use model::limits::GROUPS_PARTITIONS;
use model::{TopicId, TopicName};
use sorted::SortedSet;
use tempfile::TempDir;
use test_broker::{TestClock, data_dir, eventually, open_log, options};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use wire::cursor::Cursor;

use super::Services;

async fn broker(initial_rebalance_delay: Duration) -> (Arc<Services>, BackgroundTasks, TempDir) {
    let dir = data_dir();
    let store = open_log(dir.path());
    let mut options = BrokerOptions {
        auto_create_topics: false,
        initial_rebalance_delay,
        ..options()
    };
    // The smallest budget, which a test can exceed quickly.
    options.memory.groups = 64 << 20;
    let clock = TestClock::running();
    let entropy = Arc::new(OsEntropy);
    let standalone = StandaloneCluster::open(dir.path(), clock.clone(), entropy.clone()).await;
    let environment = Environment {
        store,
        cluster: standalone.unwrap(),
        clock,
        entropy,
    };
    let (services, tasks) = Services::start(dir.path(), environment, options)
        .await
        .unwrap();
    let topic = NewTopic {
        partitions: Some(2),
        ..NewTopic::named(topic("t"))
    };
    services
        .topics
        .create_topic(topic, broker_access::Permit::Node)
        .await
        .unwrap();
    services.groups.create_groups_topic().await.unwrap();
    let started = services.groups.local_coordinators().await;
    assert_eq!(started.len(), GROUPS_PARTITIONS as usize);
    (services, tasks, dir)
}

fn topic(name: &str) -> TopicName {
    name.parse().unwrap()
}

fn poll(name: &str, group: &str) -> GroupPollRequest {
    GroupPollRequest {
        group: group.to_owned(),
        consumer: "one".to_owned(),
        topic: topic(name),
        done: None,
        start: ReadStart::Earliest,
        auto_commit: false,
        max_records: 10,
        wait: Duration::ZERO,
        session_timeout: Duration::from_secs(30),
    }
}

async fn poll_locally(
    services: &Services,
    poll: GroupPollRequest,
) -> Result<GroupPollResponse, GroupError> {
    match services.groups.call_group(GroupRequest::Poll(poll)).await? {
        GroupResponse::Polled(polled) => Ok(polled),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_join_leaves_no_slot() {
    let (services, _tasks, _dir) = broker(Duration::ZERO).await;
    let unknown = poll_locally(&services, poll("unknown", "g")).await;
    assert_eq!(unknown.unwrap_err().code().as_str(), "unknown_topic");
    let foreign = GroupPollRequest {
        done: Some(Cursor::new(TopicId::from_bytes([1; 16]), [])),
        ..poll("t", "g")
    };
    let foreign = poll_locally(&services, foreign).await;
    assert_eq!(foreign.unwrap_err().code().as_str(), "foreign_cursor");
    let hasty = GroupJoinRequest {
        group: "g".to_owned(),
        consumer: "one".to_owned(),
        topics: vec![topic("t")],
        session_timeout: Duration::ZERO,
    };
    let hasty = GroupRequest::Subscribe(hasty);
    let hasty = services.groups.call_group(hasty).await;
    assert_eq!(
        hasty.unwrap_err().code().as_str(),
        "invalid_session_timeout"
    );
    assert_eq!(services.groups.count_slots(), 0);
    poll_locally(&services, poll("t", "g")).await.unwrap();
    assert_eq!(services.groups.count_slots(), 1);
    let leave = GroupRequest::Unsubscribe {
        group: "g".to_owned(),
        consumer: "one".to_owned(),
    };
    services.groups.call_group(leave).await.unwrap();
    assert_eq!(services.groups.count_slots(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_slots_of_ended_sessions_are_evicted() {
    let (services, _tasks, _dir) = broker(Duration::ZERO).await;
    let kept = services.node.budget.groups.capacity() / (512 << 10);
    for number in 0..10 * kept {
        let poll = GroupPollRequest {
            consumer: number.to_string(),
            session_timeout: Duration::from_secs(1),
            ..poll("t", "g")
        };
        poll_locally(&services, poll).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(services.groups.count_slots() <= 2 * kept, "{kept}");
}

#[tokio::test(start_paused = true)]
async fn fewer_ended_sessions_are_kept_if_they_have_many_topics() {
    let (services, _tasks, _dir) = broker(Duration::ZERO).await;
    let topics = Vec::from_iter((0..500).map(|it| topic(&format!("{it:x<240}"))));
    let end_session = async |number: usize, topics: &[TopicName]| {
        let subscribe = GroupRequest::Subscribe(GroupJoinRequest {
            group: "g".to_owned(),
            consumer: number.to_string(),
            topics: topics.to_vec(),
            session_timeout: Duration::from_secs(1),
        });
        services.groups.call_group(subscribe).await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
    };
    for number in 0..12 {
        end_session(number, &topics).await;
    }
    assert_eq!(services.groups.count_slots(), 3);
    services.groups.forget_silent();
    assert_eq!(services.groups.count_slots(), 2);

    // The budget counts an ended session until the next rebalance, which need not add enough to pay for an eviction.
    end_session(12, &topics).await;
    end_session(13, &[topic("t")]).await;
    assert_eq!(services.groups.count_slots(), 3);
}

#[tokio::test(start_paused = true)]
async fn cancelled_polls_share_one_join_task() {
    let (services, _tasks, _dir) = broker(Duration::from_secs(20)).await;
    let before = Handle::current().metrics().num_alive_tasks();
    for _ in 0..20 {
        let poll = poll_locally(&services, poll("t", "g"));
        assert!(timeout(Duration::from_millis(2), poll).await.is_err());
    }
    assert_eq!(Handle::current().metrics().num_alive_tasks(), before + 1);
}

/// A waiting poll notices a rebalance before its next heartbeat, even if a wakeup for records comes at the same time.
#[tokio::test(start_paused = true)]
async fn a_rebalance_wakeup_is_not_lost_among_record_wakeups() {
    let (services, _tasks, _dir) = broker(Duration::ZERO).await;
    let read = services.topics.topic(&topic("t")).unwrap();
    for round in 0..8 {
        let group = format!("g{round}");
        let wait = Duration::from_secs(20);
        let waiting = {
            let services = Arc::clone(&services);
            let poll = poll("t", &group);
            tokio::spawn(
                async move { poll_locally(&services, GroupPollRequest { wait, ..poll }).await },
            )
        };
        eventually("the poll waits", || {
            services.node.counters().polls_waiting > 0
        })
        .await;
        // Let the poll go to sleep. The code below does not yield to it until both notifications are sent.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let started = Instant::now();
        let joining = join(&group, "two");
        services.groups.submit_and_wake(&group, joining).unwrap();
        read.waiters.notify_all();
        let polled = waiting.await.unwrap().unwrap();
        let held: usize = polled
            .assignment
            .partitions
            .iter()
            .map(|(_, p)| p.len())
            .sum();
        assert_eq!(held, 1, "the second member has joined");
        assert_eq!(started.elapsed(), Duration::ZERO, "round {round}");
    }
}

fn join(group: &str, consumer: &str) -> Request {
    let session_timeout = Duration::from_secs(30);
    Request::Join(JoinRequest {
        group: group.parse().unwrap(),
        member: None,
        instance: Some(consumer.parse().unwrap()),
        client: consumer.into(),
        host: "".into(),
        session_timeout,
        rebalance_timeout: session_timeout,
        subscription: MemberSubscription::ByServer {
            topics: SortedSet::from([topic("t")]),
        },
        member_id_required: false,
    })
}

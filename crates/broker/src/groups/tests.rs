//! Tests of per-consumer state, cancelled polls and wakeups.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ::groups::{Join, MemberSubscription, Request};
use model::limits::GROUPS_PARTITIONS;
use model::{PartitionIndex, TopicId, TopicName};
use seglog::{LogOptions, LogStore, RealDisk};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::time::timeout;
use wire::cursor::Cursor;

use super::coordinator::Coordinator;
use super::slot::Membership;
use super::*;
use crate::api::{BrokerOptions, GroupPoll, GroupPolled, GroupSubscribe, NewTopic, Start};
use crate::environment::{OsEntropy, SystemClock};
use crate::error::GroupError;
use crate::node::Environment;
use crate::node::budget::ResponseMemory;
use crate::services::Services;
use crate::standalone::StandaloneCluster;
use crate::tasks::Tasks;

async fn broker(initial_rebalance_delay: Duration) -> (Arc<Services>, Tasks, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(RealDisk::open(dir.path()).unwrap());
    let options = LogOptions {
        reserve_bytes: 0,
        ..LogOptions::default()
    };
    let store = Arc::new(LogStore::open(disk, options, None).unwrap());
    let long = Duration::from_secs(3600);
    let options = BrokerOptions {
        auto_create_topics: false,
        default_copies: 1,
        preferred_leader_delay: Duration::from_secs(3600),
        retention_interval: long,
        initial_rebalance_delay,
        ..BrokerOptions::default()
    };
    let (clock, entropy) = (Arc::new(SystemClock::new()), Arc::new(OsEntropy));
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
        .create_topic(topic, crate::access::Permit::Node)
        .await
        .unwrap();
    services.groups.create_groups_topic().await.unwrap();
    for index in (0..GROUPS_PARTITIONS).map(PartitionIndex) {
        services.groups.local_coordinator(index).await.unwrap();
    }
    (services, tasks, dir)
}

async fn coordinator(services: &Services, group: &str) -> Arc<Coordinator> {
    let index = wire::partition_for_key(group.as_bytes(), GROUPS_PARTITIONS);
    services.groups.local_coordinator(index).await.unwrap()
}

fn topic(name: &str) -> TopicName {
    name.parse().unwrap()
}

fn poll(name: &str, group: &str) -> GroupPoll {
    GroupPoll {
        group: group.to_owned(),
        consumer: "one".to_owned(),
        topic: topic(name),
        done: None,
        start: Start::Earliest,
        auto_commit: false,
        max_records: 10,
        wait: Duration::ZERO,
        session_timeout: Duration::from_secs(30),
    }
}

async fn poll_locally(
    services: &Arc<Services>,
    mut poll: GroupPoll,
) -> Result<GroupPolled, GroupError> {
    let groups = coordinator(services, &poll.group).await;
    let permits = &mut ResponseMemory::default();
    services
        .groups
        .group_poll(&groups, &mut poll, &None.into(), permits)
        .await
}

#[tokio::test]
async fn a_failed_join_leaves_no_slot() {
    let (services, _tasks, _dir) = broker(Duration::ZERO).await;
    let unknown = poll_locally(&services, poll("unknown", "g")).await;
    assert_eq!(unknown.unwrap_err().code().as_str(), "unknown_topic");
    let foreign = GroupPoll {
        done: Some(Cursor::new(TopicId::from_bytes([1; 16]), [])),
        ..poll("t", "g")
    };
    let foreign = poll_locally(&services, foreign).await;
    assert_eq!(foreign.unwrap_err().code().as_str(), "foreign_cursor");
    let hasty = GroupSubscribe {
        group: "g".to_owned(),
        consumer: "one".to_owned(),
        topics: vec![topic("t")],
        session_timeout: Duration::ZERO,
    };
    let groups = coordinator(&services, "g").await;
    let hasty = services.groups.group_subscribe(&groups, hasty).await;
    assert_eq!(
        hasty.unwrap_err().code().as_str(),
        "invalid_session_timeout"
    );
    assert_eq!(groups.slots.count(), 0);
    poll_locally(&services, poll("t", "g")).await.unwrap();
    assert_eq!(groups.slots.count(), 1);
    groups.unsubscribe("g", "one").await.unwrap();
    assert_eq!(groups.slots.count(), 0);
}

#[tokio::test]
async fn cancelled_polls_share_one_join_task() {
    let (services, _tasks, _dir) = broker(Duration::from_secs(20)).await;
    let before = Handle::current().metrics().num_alive_tasks();
    for _ in 0..20 {
        let poll = poll_locally(&services, poll("t", "g"));
        assert!(timeout(Duration::from_millis(2), poll).await.is_err());
    }
    assert_eq!(Handle::current().metrics().num_alive_tasks(), before + 1);
}

/// A late rejection of an old membership must not drop a newer one that another request has cached.
#[tokio::test]
async fn only_the_rejected_membership_is_dropped() {
    let (services, _tasks, _dir) = broker(Duration::ZERO).await;
    poll_locally(&services, poll("t", "g")).await.unwrap();
    let groups = coordinator(&services, "g").await;
    let slot = groups.known_slot("g", "one").unwrap();
    let old = slot.membership().unwrap();
    let new = slot.remember(Membership {
        generation: old.generation + 1,
        ..Membership::clone(&old)
    });
    slot.forget(&old);
    assert_eq!(slot.membership(), Some(Arc::clone(&new)));
    slot.forget(&new);
    assert_eq!(slot.membership(), None);
}

/// A waiting poll notices a rebalance before its next heartbeat, even if a wakeup for records comes at the same time.
#[tokio::test]
async fn a_rebalance_wakeup_is_not_lost_among_record_wakeups() {
    let (services, _tasks, _dir) = broker(Duration::ZERO).await;
    let read = services.topics.topic(&topic("t")).unwrap();
    for round in 0..8 {
        let group = format!("g{round}");
        let wait = Duration::from_secs(20);
        let waiting = {
            let (services, poll) = (Arc::clone(&services), poll("t", &group));
            tokio::spawn(async move { poll_locally(&services, GroupPoll { wait, ..poll }).await })
        };
        let begun = Instant::now();
        while services.node.counters().polls_waiting == 0 {
            assert!(begun.elapsed() < wait, "the poll never waits");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // Let the poll go to sleep. The code below does not yield to it until both notifications are sent.
        tokio::time::sleep(Duration::from_millis(20)).await;
        let started = Instant::now();
        let groups = coordinator(&services, &group).await;
        let slot = groups.known_slot(&group, "one").unwrap();
        let _joining = groups.request(join(&group, "two"));
        slot.changed.notify_waiters();
        read.waiters.notify_all();
        let polled = waiting.await.unwrap().unwrap();
        let held: usize = polled
            .assignment
            .partitions
            .iter()
            .map(|(_, p)| p.len())
            .sum();
        assert_eq!(held, 1, "the second member has joined");
        let waited = started.elapsed();
        assert!(waited < Duration::from_secs(1), "round {round}: {waited:?}");
    }
}

fn join(group: &str, consumer: &str) -> Request {
    let session_timeout = Duration::from_secs(30);
    Request::Join(Join {
        group: group.parse().unwrap(),
        member: None,
        instance: Some(consumer.parse().unwrap()),
        client: consumer.into(),
        host: "".into(),
        session_timeout,
        rebalance_timeout: session_timeout,
        subscription: MemberSubscription::ByServer {
            topics: BTreeSet::from([topic("t")]),
        },
        member_id_required: false,
    })
}

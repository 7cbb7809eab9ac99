//! A deleted user's members and leases end at once, and what it leaves behind costs nothing.

use std::time::Duration;

use broker::{Acks, Broker, Client, GroupPollRequest, LeaseRequest, Publish};
use catalog::{Command, User};
use groups::consumer_protocol::encode_subscription;
use groups::{JoinRequest, MemberEpoch, MemberSubscription, ReconcileRequest};
use login::Account;
use model::{Header, Record};
use quota::Quota;
use tokio::time::sleep;

use crate::calls::Calls as _;
use crate::cluster::{Hub, until_applied};
use crate::fixtures::{assert_code, group_poll, keyed, publish_of, topic};
use crate::node::{Engine, Node};
use crate::queues::{request, share_groups};
use crate::quotas::{log_in, prepare};

const SESSION: Duration = Duration::from_secs(1800);
const SECOND: Duration = Duration::from_secs(1);
/// Enough for each node to coordinate some.
const GROUPS: usize = 6;

async fn poll(client: &Client, user: &str, number: usize) {
    let poll = GroupPollRequest {
        group: format!("native-{number}"),
        session_timeout: SESSION,
        ..group_poll(&topic("t"), user)
    };
    client.group_poll(poll, None).await.unwrap();
}

/// Adds a native, a static classic and a reconciling member to groups of their own. Each has its user's name.
async fn join(client: &Client, user: &str, number: usize) {
    poll(client, user, number).await;
    let subscription = encode_subscription(&[topic("t")].into());
    let classic = client.classic_join(JoinRequest {
        group: format!("classic-{user}-{number}").parse().unwrap(),
        member: None,
        instance: Some(user.parse().unwrap()),
        client: user.into(),
        host: "".into(),
        session_timeout: SESSION,
        rebalance_timeout: SESSION,
        subscription: MemberSubscription::ByClient {
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), subscription)],
            topics: [].into(),
        },
        member_id_required: false,
    });
    classic.await.unwrap();
    let reconciling = client.reconcile(Box::new(ReconcileRequest {
        group: format!("reconciling-{number}").parse().unwrap(),
        member: None,
        instance: Some(user.parse().unwrap()),
        epoch: MemberEpoch::Joining,
        client: user.into(),
        host: "".into(),
        rebalance_timeout: Some(SESSION),
        rack: None,
        assignor: None,
        names: Some([topic("t")].into()),
        pattern: None,
        owned: None,
    }));
    reconciling.await.unwrap();
}

/// Returns the attempt of each message that is ready.
async fn take(client: &Client, number: usize, max: usize) -> Vec<u32> {
    let take = LeaseRequest {
        group: format!("queue-{number}"),
        ..request(max, Duration::ZERO)
    };
    let taken = client.take(take).await.unwrap();
    taken.records.iter().map(|it| it.attempt).collect()
}

/// Lets ann and bob each join all groups, and lease one of the two messages of each queue.
async fn hold(node: &Broker, users: [(&str, &Client); 2]) {
    prepare(node).await;
    let second = node.publish(publish_of(&topic("t"), &["n"]), Acks::All);
    second.await.unwrap();
    for (user, client) in users {
        for number in 0..GROUPS {
            join(client, user, number).await;
            assert_eq!(take(client, number, 1).await, [1]);
        }
    }
}

async fn assert_only_ann_holds(node: &Broker) {
    let mut members = Vec::new();
    for group in node.groups().await.groups {
        members.extend(group.members.into_iter().map(|it| it.member_id));
    }
    assert!(
        members.iter().all(|it| it.starts_with("ann")),
        "{members:?}"
    );
    assert_eq!(members.len(), 3 * GROUPS);
    for number in 0..GROUPS {
        assert_eq!(take(node, number, 2).await, [1], "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn members_and_leases_end_on_every_coordinator_even_if_the_name_is_reused() {
    let (_hub, nodes) = Hub::of(3).await;
    let node = &nodes[0].broker;
    let ann = log_in(node, "ann").await;
    let bob = log_in(node, "bob").await;
    hold(node, [("ann", &ann), ("bob", &bob)]).await;

    node.delete_user("bob", false).await.unwrap();
    until_applied(&nodes).await;
    log_in(node, "bob").await;
    sleep(SECOND).await;
    assert_only_ann_holds(node).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_coordinator_knows_the_users_of_members_and_leases() {
    let node = Node::new(Engine::Log).await;
    let ann = log_in(&node, "ann").await;
    let bob = log_in(&node, "bob").await;
    hold(&node, [("ann", &ann), ("bob", &bob)]).await;
    // A rebalance stores the members of a group.
    for number in 0..GROUPS {
        poll(&ann, "ann", number).await;
    }
    drop((ann, bob));

    let node = node.reopen(Engine::Log).await;
    node.delete_user("bob", false).await.unwrap();
    sleep(6 * SECOND).await;
    assert_only_ann_holds(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_that_missed_the_deletion_keeps_the_accounts_of_a_name_apart() {
    let (hub, nodes) = Hub::of(1).await;
    let node = &nodes[0].broker;
    let ann = log_in(node, "ann").await;
    let bob = log_in(node, "bob").await;
    hold(node, [("ann", &ann), ("bob", &bob)]).await;
    // A rebalance stores the members of a group.
    for number in 0..GROUPS {
        poll(&ann, "ann", number).await;
    }

    // The node sees these changes at once. Ann only loses her token.
    sleep(SECOND).await;
    let first = Account::decode(&hub.catalog().user("ann").unwrap().credential);
    let name = "bob".to_owned();
    hub.agree(&Command::DeleteUser { name }).unwrap();
    for (name, created) in [("ann", first.unwrap().created), ("bob", Some(node.now()))] {
        let account = Account {
            created,
            ..Account::default()
        };
        let user = User {
            name: name.to_owned(),
            credential: account.encode(),
        };
        hub.agree(&Command::PutUser(user)).unwrap();
    }
    sleep(6 * SECOND).await;
    assert_only_ann_holds(node).await;
}

#[tokio::test(start_paused = true)]
async fn a_share_consumer_loses_its_place_and_its_records() {
    let node = Node::new(Engine::Log).await;
    node.add_topic("t", 3).await;
    log_in(&node, "ann").await;
    let bob = log_in(&node, "bob").await;
    share_groups::heartbeat(&bob, 0).await.unwrap();
    node.submit(publish_of(&topic("t"), &["m"])).await;
    assert_eq!(share_groups::fetch(&bob, "t", &[]).await.records.len(), 1);

    node.delete_user("bob", false).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(node.group("q").await.unwrap().members, []);
    let again = share_groups::fetch(&node, "t", &[]).await.records;
    assert_eq!(Vec::from_iter(again.iter().map(|it| it.attempt)), [1]);
}

fn retained_by(user: &str) -> Publish {
    let header = Header {
        name: "hark-user".into(),
        value: Some(user.to_owned().into()),
    };
    let record = Record {
        headers: vec![header],
        ..keyed("name", "value")
    };
    Publish::new(&topic("mqtt.retained"), vec![record])
}

#[tokio::test(start_paused = true)]
async fn what_a_deleted_user_leaves_causes_no_further_work() {
    let (hub, nodes) = Hub::of(1).await;
    let node = &nodes[0].broker;
    let ann = log_in(node, "ann").await;
    let bob = log_in(node, "bob").await;
    hold(node, [("bob", &bob), ("ann", &ann)]).await;
    for name in ["mqtt", "mqtt.retained"] {
        node.add_topic(name, 1).await;
    }
    node.submit(retained_by("bob")).await;
    let all = broker::MqttRetainedScope::Matching("#".parse().unwrap());
    let listed = node.mqtt_retained(all, None, 1);
    listed.await.unwrap();
    assert_eq!(bob.tenant().count(Quota::RetainedNames), 1);

    node.delete_user("bob", false).await.unwrap();
    sleep(10 * SECOND).await;
    let before = hub.catalog_reads();
    sleep(60 * SECOND).await;
    assert_eq!(hub.catalog_reads(), before);
}

#[tokio::test(start_paused = true)]
async fn only_an_administrator_names_the_user_of_a_retained_message() {
    let node = Node::new(Engine::Log).await;
    let rules = [
        "allow ann write topic *",
        "allow ann read topic *",
        "allow ann alter group q",
    ];
    let ann = crate::access::ann(&node.broker, &node.broker, &rules).await;
    let bob = log_in(&node, "bob").await;
    for name in ["mqtt", "mqtt.retained"] {
        node.add_topic(name, 1).await;
    }
    let forged = retained_by("bob");
    let companion = topic("mqtt.retained");
    let published = ann.publish(forged.clone(), Acks::All).await;
    assert_code!(published, "not_authorized");
    let mut batch = wire::BatchBuilder::new(node.now());
    batch.push(&forged.records[0]).unwrap();
    let batch = batch.build().unwrap();
    let first = model::PartitionIndex(0);
    let appended = ann.append(&companion, None, first, batch, Acks::All).await;
    assert_code!(appended, "not_authorized");
    let queue = ann.create_queue(broker::NewQueue {
        name: "q".to_owned(),
        topic: None,
        settings: broker::QueueSettingsChange {
            failed_topic: Some(Some(companion.clone())),
            ..Default::default()
        },
    });
    assert_code!(queue.await, "not_authorized");

    let plain = Publish::new(&companion, vec![keyed("name", "value")]);
    ann.publish(plain, Acks::All).await.unwrap();
    bob.publish(forged, Acks::All).await.unwrap();
}

//! Groups, queues, transactional ids and topics count towards their users.

use std::time::Duration;

use broker::{
    Broker, Caller, Client, GroupError, GroupPollRequest, LeaseRequest, LoginOptions, QuotaUpdate,
    UserChanges,
};
use login::{LoginProof, Token};
use model::ErrorCode;
use quota::Quota::{self, Groups, Queues, Topics, TransactionTimeoutMs, TransactionalIds};
use test_broker::options;
use tokio::time::sleep;
use transactions::limits::ID_IDLE_MIN;

use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{assert_mentions, group_poll, new_topic, topic};
use crate::node::{Engine, Node};
use crate::queues::request;

const MINUTE: Duration = Duration::from_secs(60);

/// Logs in as an administrator of this name, who is added if necessary.
pub(crate) async fn log_in(node: &Broker, name: &str) -> Client {
    log_in_as(node, name, true).await
}

pub(crate) async fn log_in_as(node: &Broker, name: &str, is_admin: bool) -> Client {
    let role = UserChanges {
        password: None,
        is_admin: Some(is_admin),
    };
    let _ = node.add_user(name, role).await;
    let _ = node.revoke_token(name, "test").await;
    let (_, token) = node.add_token(name, "test", None).await.unwrap();
    let proof = LoginProof::Token(Token::parse(token.exposed()).unwrap());
    let anonymous = node.client(LoginOptions::default());
    anonymous.for_caller(Caller {
        principal: anonymous.recognise(&proof, None).unwrap(),
        ..Caller::default()
    })
}

async fn limit(node: &Broker, user: &str, quotas: &[(Quota, u64)]) {
    let update = QuotaUpdate {
        user: user.to_owned(),
        changes: quotas
            .iter()
            .map(|(quota, it)| (*quota, Some(*it)))
            .collect(),
    };
    node.update_quotas(update).await.unwrap();
}

/// Creates or uses an object that counts towards a quota.
async fn create(client: &Client, quota: Quota, name: String) -> Result<(), ErrorCode> {
    let code = |error: GroupError| error.code();
    match quota {
        Groups => {
            let poll = GroupPollRequest {
                group: name,
                auto_commit: true,
                ..group_poll(&topic("t"), "c")
            };
            client.group_poll(poll, None).await.map(drop).map_err(code)
        }
        Queues => {
            let take = LeaseRequest {
                group: name,
                ..request(1, Duration::ZERO)
            };
            client.take(take).await.map(drop).map_err(code)
        }
        Topics => (client.create_topic(new_topic(&name, 1)).await)
            .map(drop)
            .map_err(|it| it.code()),
        _ => {
            let started = client.init_transactions(name.parse().unwrap(), MINUTE, None);
            started.await.map(drop).map_err(|it| it.code())
        }
    }
}

/// Tries to create `count` objects, and returns the number of those that were accepted.
async fn flood(client: &Client, quota: Quota, prefix: &str, count: usize) -> usize {
    let mut accepted = 0;
    for number in 0..count {
        match create(client, quota, format!("{prefix}-{quota}-{number}")).await {
            Ok(()) => accepted += 1,
            Err(ErrorCode::LimitReached | ErrorCode::TooManyTopics) => {}
            Err(other) => panic!("{quota}: {other}"),
        }
    }
    accepted
}

pub(crate) async fn prepare(node: &Broker) {
    let name = node.add_topic("t", 1).await;
    let publish = crate::fixtures::publish_of(&name, &["m"]);
    node.publish(publish, broker::Acks::All).await.unwrap();
    node.prepare_transactions(&"id".parse().unwrap())
        .await
        .unwrap();
}

pub(crate) fn full_budgets(node: &Broker) -> Vec<(&'static str, Option<String>)> {
    let all = node.describe_cluster().unwrap().budgets().into_iter();
    let full = all.filter(|it| it.is_full);
    full.map(|it| (it.name, it.largest.name().map(str::to_owned)))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_quota_limits_only_its_user_also_after_a_restart() {
    const ALL: [Quota; 4] = [Groups, Queues, TransactionalIds, Topics];
    let node = Node::new(Engine::Log).await;
    prepare(&node).await;
    limit(&node, "*", &ALL.map(|it| (it, 2))).await;
    limit(&node, "bob", &ALL.map(|it| (it, 3))).await;
    for (user, accepted) in [("ann", 2), ("bob", 3)] {
        let client = log_in(&node, user).await;
        for quota in ALL {
            assert_eq!(flood(&client, quota, user, 4).await, accepted, "{quota}");
        }
    }

    let node = node.reopen(Engine::Log).await;
    let ann = log_in(&node, "ann").await;
    for quota in ALL {
        assert_eq!(flood(&ann, quota, "later", 1).await, 0, "{quota}");
        assert_eq!(flood(&node, quota, "owner", 3).await, 3, "{quota}");
    }
    for quota in [Groups, Queues, TransactionalIds] {
        assert_eq!(flood(&ann, quota, "ann", 2).await, 2, "{quota}");
    }
    let refused = ann.group_poll(group_poll(&topic("t"), "c"), None).await;
    assert_mentions(refused.unwrap_err(), "quota of 2 for groups");
    ann.delete_topic(&topic("ann-topics-0")).await.unwrap();
    assert_eq!(flood(&ann, Topics, "later", 2).await, 1);
}

#[tokio::test(start_paused = true)]
async fn removing_a_quota_that_was_never_set_allows_a_rollback() {
    let (hub, nodes) = Hub::of(1).await;
    let update = QuotaUpdate {
        user: "ann".to_owned(),
        changes: vec![(Groups, None)],
    };
    nodes[0].broker.update_quotas(update).await.unwrap();
    assert!(hub.catalog().version() < catalog::VERSION_OF_QUOTAS);
    limit(&nodes[0], "ann", &[(Groups, 1)]).await;
    assert!(hub.catalog().version() >= catalog::VERSION_OF_QUOTAS);
}

#[tokio::test(start_paused = true)]
async fn each_coordinator_counts_for_the_user_of_another_node() {
    let (_hub, nodes) = Hub::of(2).await;
    prepare(&nodes[0]).await;
    let ann = log_in(&nodes[0], "ann").await;
    for quota in [Groups, Queues, TransactionalIds] {
        limit(&nodes[0], "ann", &[(quota, 2)]).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(flood(&ann, quota, "ann", 30).await, 4, "{quota}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_quotas_a_flood_leaves_room_for_others_and_is_named() {
    let mut small = options();
    small.memory.groups = 128 << 10;
    small.memory.transactions = 64 << 10;
    let node = Node::with(Engine::Log, small).await;
    prepare(&node).await;
    let ann = log_in(&node, "ann").await;
    let bob = log_in(&node, "bob").await;
    assert_eq!(full_budgets(&node), []);
    for (quota, accepted) in [(Groups, 25..60), (TransactionalIds, 170..200)] {
        let count = flood(&ann, quota, "ann", accepted.end).await;
        assert!(accepted.contains(&count), "{quota}: {count}");
        assert_eq!(flood(&bob, quota, "bob", 2).await, 2, "{quota}");
    }
    let ann = Some("ann".to_owned());
    assert_eq!(
        full_budgets(&node),
        [("group_memory", ann.clone()), ("transaction_memory", ann)]
    );
}

#[tokio::test(start_paused = true)]
async fn idle_transactional_ids_make_room_for_new_ones() {
    let mut small = options();
    small.memory.transactions = 256 << 10;
    let node = Node::with(Engine::Log, small).await;
    prepare(&node).await;
    let ann = log_in(&node, "ann").await;
    let bob = log_in(&node, "bob").await;
    assert_eq!(flood(&bob, TransactionalIds, "bob", 10).await, 10);
    assert!(flood(&ann, TransactionalIds, "old", 800).await < 800);
    sleep(ID_IDLE_MIN).await;
    assert_eq!(flood(&ann, TransactionalIds, "new", 100).await, 100);
    assert_eq!(bob.tenant().count(TransactionalIds), 10);
}

#[tokio::test(start_paused = true)]
async fn a_producer_cannot_choose_a_longer_timeout_than_its_quota() {
    let node = Node::new(Engine::Log).await;
    prepare(&node).await;
    let ann = log_in(&node, "ann").await;
    for (millis, outcome) in [(59_999, Err(ErrorCode::InvalidRequest)), (60_000, Ok(()))] {
        limit(&node, "ann", &[(TransactionTimeoutMs, millis)]).await;
        assert_eq!(
            create(&ann, TransactionalIds, "id".to_owned()).await,
            outcome
        );
    }
}

#[tokio::test(start_paused = true)]
async fn deleting_a_user_aborts_its_transactions_and_frees_its_ids() {
    let (_hub, nodes) = Hub::of(3).await;
    let node = &nodes[0].broker;
    prepare(node).await;
    for user in ["ann", "bob"] {
        let client = log_in(node, user).await;
        for number in 0..8 {
            let id: transactions::TransactionalId = format!("{user}-{number}").parse().unwrap();
            let started = client.init_transactions(id.clone(), 60 * MINUTE, None);
            let producer = started.await.unwrap();
            if number % 2 == 0 {
                let mut partitions = broker::PartitionSet::default();
                partitions.insert(&topic("t"), model::PartitionIndex(0), ());
                client
                    .enrol_partitions(id, producer, partitions)
                    .await
                    .unwrap();
            }
        }
    }
    node.delete_user("bob", false).await.unwrap();
    crate::cluster::until_applied(&nodes).await;
    sleep(MINUTE).await;

    let open = node.transactions().await.unwrap().transactions;
    let open = sorted::SortedSet::from_iter(open.iter().map(|it| it.id.as_str()));
    assert_eq!(Vec::from_iter(open), ["ann-0", "ann-2", "ann-4", "ann-6"]);
    for (id, is_known) in [("ann-1", true), ("bob-0", false), ("bob-1", false)] {
        let found = node.transaction(&id.parse().unwrap()).await.unwrap();
        assert_eq!(found.is_some(), is_known, "{id}");
    }
}

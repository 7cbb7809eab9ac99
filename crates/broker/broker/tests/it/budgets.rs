//! Topics and their state stay within a node's budgets, and one user leaves room in them for another.

use std::time::Duration;

use broker::{Acks, Broker, BrokerOptions, ChangeMode, Client, Publish};
use futures_util::future::join_all;
use model::limits::{PROVISIONAL_TOPICS_MAX, TOPICS_AWAITED_MAX};
use model::{Mode, NodeId, PartitionIndex, TopicName};
use test_broker::options;

use crate::access::rule;
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{assert_mentions, new_topic, producer_batch, publish_of, topic};
use crate::ids::with_id;
use crate::quotas::{full_budgets, log_in_as};
use crate::scheduled::delayed;

/// Adds the users ann and bob, who may do everything with the topics `ann.*` and `bob.*`.
async fn users(node: &Broker) -> (Client, Client) {
    log_in_as(node, "root", true).await;
    let ann = log_in_as(node, "ann", false).await;
    let bob = log_in_as(node, "bob", false).await;
    for name in ["ann", "bob"] {
        let rule = rule(&format!("allow {name} all topic {name}.*"));
        node.add_rule(&rule).await.unwrap();
    }
    (ann, bob)
}

fn with_topic_memory(bytes: usize) -> BrokerOptions {
    let mut options = options();
    options.memory.topics = bytes;
    options
}

fn names(user: &str, count: usize) -> Vec<TopicName> {
    Vec::from_iter((0..count).map(|it| topic(&format!("{user}.{it}"))))
}

async fn publish(client: &Client, name: &TopicName) -> Result<(), String> {
    let published = client.publish(publish_of(name, &["m"]), Acks::Usual).await;
    published.map(drop).map_err(|it| it.to_string())
}

#[tokio::test(start_paused = true)]
async fn no_way_to_get_partitions_takes_the_last_of_their_memory() {
    let (hub, nodes) = Hub::with_options(1, with_topic_memory(2 << 20)).await;
    let node = &nodes[0].broker;
    let (ann, bob) = users(node).await;
    let own = topic("ann.own");
    let given = node.add_topic("ann.given", 1).await;
    ann.create_topic(new_topic("ann.own", 1)).await.unwrap();
    let large = (0..10).map(|it| ann.create_topic(new_topic(&format!("ann.large-{it}"), 100)));
    assert_eq!(join_all(large).await.iter().flatten().count(), 4);
    let mut small = Vec::new();
    for name in names("ann", 50) {
        small.push(publish(&ann, &name).await);
    }
    assert_mentions(
        small.pop().unwrap().unwrap_err(),
        "kept for users who hold less",
    );
    for name in [&own, &given] {
        let refusals = [
            ann.repartition(name, 2).await.map(drop),
            ann.switch_mode(name, Mode::Gossip, None).await.map(drop),
            ann.add_partitions(name, 4, &[], ChangeMode::Apply).await,
            ann.add_partitions(name, 4, &[], ChangeMode::Validate).await,
        ];
        for refusal in refusals {
            let text = refusal.unwrap_err().to_string();
            assert!(
                text.contains("more memory") && !text.contains("fixed"),
                "{text}"
            );
            assert_mentions(text, "budget 'topic_memory'");
        }
    }
    assert_eq!(full_budgets(node), [("topic_memory", Some("ann".into()))]);
    bob.create_topic(new_topic("bob.new", 4)).await.unwrap();
    assert!(hub.catalog().version() < catalog::VERSION_OF_QUOTAS);
}

#[tokio::test(start_paused = true)]
async fn a_node_above_its_budget_serves_its_topics_and_refuses_new_ones() {
    let (hub, mut nodes) = Hub::of(1).await;
    let name = nodes[0].broker.add_topic("t", 10).await;
    let stopped = hub.crash(nodes.remove(0));
    let node = hub.restart(stopped, with_topic_memory(16 << 10)).await;
    publish(&node.broker, &name).await.unwrap();
    let refused = publish(&node.broker, &topic("new")).await;
    assert_mentions(refused.unwrap_err(), "budget 'topic_memory' has no room");
    node.broker.delete_topic(&name).await.unwrap();
    publish(&node.broker, &topic("new")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_memory_of_the_smallest_hub_counts() {
    let (hub, nodes) = Hub::without_balancer(1).await;
    hub.register_small(NodeId(1));
    let refused = nodes[0].broker.create_topic(new_topic("t", 10_000)).await;
    assert_mentions(refused.unwrap_err(), "budget 'topic_memory' has no room");
}

#[tokio::test(start_paused = true)]
async fn many_topics_do_not_take_the_last_ids_producers_or_delayed_messages() {
    #[derive(Debug, Clone, Copy)]
    enum State {
        Id,
        Producer,
        Delayed,
    }

    async fn add(node: &Broker, client: &Client, state: State, name: &TopicName, id: &str) -> bool {
        match state {
            State::Id => {
                let publish = Publish::new(name, vec![with_id(id, "m")]);
                client.publish(publish, Acks::Usual).await.is_ok()
            }
            State::Producer => {
                let batch = producer_batch(node.new_producer().await.unwrap(), 0, &["m"]);
                let appended = client.append(name, None, PartitionIndex(0), batch, Acks::Usual);
                appended.await.is_ok()
            }
            State::Delayed => {
                let messages = vec![delayed(id, Duration::from_secs(3600))];
                client.schedule(name, messages, Acks::Usual).await.is_ok()
            }
        }
    }

    let mut small = options();
    small.memory.limit.bytes = 160 << 10;
    small.memory.producers = 16 << 10;
    let (_hub, nodes) = Hub::with_options(1, small).await;
    let node = &nodes[0].broker;
    let (ann, bob) = users(node).await;
    for state in [State::Id, State::Producer, State::Delayed] {
        for name in names("ann", 10) {
            let mut count = 0;
            while add(node, &ann, state, &name, &format!("{state:?}-{count}")).await {
                count += 1;
                assert!(count < 1000, "{state:?}");
            }
        }
        for id in ["a", "b", "c"].map(|it| format!("{state:?}-{it}")) {
            assert!(add(node, &bob, state, &topic("bob.t"), &id).await, "{id}");
        }
    }
    let ann = Some("ann".to_owned());
    assert_eq!(
        full_budgets(node),
        [("message_ids", ann.clone()), ("producer_memory", ann)]
    );
}

#[tokio::test(start_paused = true)]
async fn a_user_does_not_take_the_last_subscriptions_to_missing_topics() {
    let (_hub, nodes) = Hub::of(2).await;
    let (ann, bob) = users(&nodes[0].broker).await;
    let all = names("ann", TOPICS_AWAITED_MAX);
    let other = Some(NodeId(1));
    let parts = all.chunks(20).map(|it| ann.subscribe_node(it, other, true));
    assert_eq!(join_all(parts).await.iter().flatten().count(), 48);
    ann.subscribe_node(&all[..20], other, true).await.unwrap();
    let few = names("bob", 20);
    bob.subscribe_node(&few, other, true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_user_does_not_take_the_last_provisional_topics() {
    let gossiping = BrokerOptions {
        default_mode: Mode::Gossip,
        ..options()
    };
    let (hub, nodes) = Hub::with_options(1, gossiping).await;
    let (ann, bob) = users(&nodes[0].broker).await;
    hub.move_to_minority(NodeId(0));
    let all = names("ann", PROVISIONAL_TOPICS_MAX);
    let published = join_all(all.iter().map(|it| publish(&ann, it))).await;
    assert_eq!(published.iter().flatten().count(), 969);
    publish(&bob, &topic("bob.t")).await.unwrap();
}

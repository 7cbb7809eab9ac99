//! The routes that subscribe nodes to topics, and list the subscribed nodes.

use http_api::{NodeRef, SubscribersAnswer, SubscriptionAnswer, TopicSubscribersAnswer};
use model::TopicName;

use crate::convert::{mode_name, node_names, numbers};
use crate::door::Door;
use crate::input::NoQuery;
use crate::reply::{self, Reply};

const HINT: &str = "this subscribes a node, and shows no messages; read them with GET /topics/{topic}/stream or GET /poll";

pub(crate) async fn list(door: Door, _: NoQuery) -> Reply {
    let node_names = node_names(door.client());
    let topics = door.client().subscribers().into_iter().map(|found| {
        let nodes = numbers(&found.nodes);
        let readers = numbers(&found.readers);
        let subscribed = nodes.iter().filter(|node| !readers.contains(node));
        TopicSubscribersAnswer {
            topic: found.topic.to_string(),
            mode: found.mode.map(mode_name),
            names: node_names.labels(&nodes),
            subscribed: subscribed.copied().collect(),
            readers,
            nodes,
            homes: numbers(&found.homes),
        }
    });
    let topics = topics.collect();
    reply::ok(&SubscribersAnswer { topics, node_names })
}

/// Handles `POST /subscribe` and `POST /unsubscribe` without a group: subscribes a node to topics if `is_on` is true,
/// and otherwise unsubscribes it.
pub(crate) async fn change(
    door: &Door,
    node: Option<&NodeRef>,
    topics: Vec<TopicName>,
    is_on: bool,
) -> Reply {
    let client = door.client();
    let node = door.resolve_node(node)?;
    let node = client.subscribe_node(&topics, node, is_on).await?;
    reply::ok(&SubscriptionAnswer {
        node: node.0,
        name: client.node_names().of(node).map(str::to_owned),
        topics: names(topics),
        subscribed: is_on,
        hint: is_on.then(|| HINT.to_owned()),
    })
}

pub fn names(topics: Vec<TopicName>) -> Vec<String> {
    topics.iter().map(TopicName::to_string).collect()
}

//! Which nodes keep which gossiped topics.

use http_api::{SubscribersAnswer, SubscriptionAnswer, TopicSubscribersAnswer};
use model::{NodeId, TopicName};

use crate::convert::numbers;
use crate::door::Door;
use crate::input::NoQuery;
use crate::reply::{self, Reply};

/// `GET /subscribers`
pub(crate) async fn list(door: Door, _: NoQuery) -> Reply {
    let topics = door.client().subscribers().into_iter();
    let topics = topics.map(|found| TopicSubscribersAnswer {
        topic: found.topic.to_string(),
        nodes: numbers(&found.nodes),
        homes: numbers(&found.homes),
    });
    reply::ok(&SubscribersAnswer {
        topics: topics.collect(),
    })
}

/// `POST /subscribe` and `POST /unsubscribe` without a group.
pub(crate) async fn change(
    door: &Door,
    node: Option<u16>,
    topics: Vec<TopicName>,
    is_on: bool,
) -> Reply {
    let node = node.map_or_else(|| door.client().node(), NodeId);
    for topic in &topics {
        door.client()
            .subscribe_node(topic, Some(node), is_on)
            .await?;
    }
    reply::ok(&SubscriptionAnswer {
        node: node.0,
        topics: names(topics),
        subscribed: is_on,
    })
}

pub(crate) fn names(topics: Vec<TopicName>) -> Vec<String> {
    topics.iter().map(TopicName::to_string).collect()
}

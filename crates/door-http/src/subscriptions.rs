//! Which nodes keep which gossiped topics.

use axum::http::{Method, Uri};
use http_api::{SubscribersAnswer, SubscriptionAnswer, TopicSubscribersAnswer};
use model::{NodeId, TopicName};

use crate::convert::numbers;
use crate::door::Door;
use crate::error::Refusal;
use crate::input::NoQuery;
use crate::reply::{self, Reply};
use crate::route::not_allowed;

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

/// Runs a read for a link or an image on any page. It [leaves no trace](crate::quiet), so a node that does not keep the
/// topic would find nothing.
pub(crate) async fn read_by_link<T>(
    door: &Door,
    topic: &TopicName,
    (method, uri): (&Method, &Uri),
    read: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    if !door.client().can_read_quietly(topic)? {
        let message = "this node does not keep the topic, and a link cannot make it do so: use POST /poll, or \
                       one of the nodes in GET /subscribers";
        return Err(not_allowed(method, uri, message));
    }
    read.await
}

pub(crate) fn names(topics: Vec<TopicName>) -> Vec<String> {
    topics.iter().map(TopicName::to_string).collect()
}

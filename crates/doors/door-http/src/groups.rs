//! The routes with which a consumer joins a group, commits and leaves.

use broker::{GroupJoinRequest, TopicSelection};
use http_api::{
    AssignmentAnswer, CommitAnswer, CommitRequest, NodeRef, SubscribeRequest, UnsubscribeRequest,
};
use model::TopicName;

use crate::convert::assignment;
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, NoQuery, Reader, topic_name};
use crate::reply::{self, Reply};
use crate::subscriptions;

pub(crate) async fn subscribe(
    door: Door,
    reader: Reader,
    _: NoQuery,
    Json(request, _memory): Json<SubscribeRequest>,
) -> Reply {
    let texts = topic_texts(request.topic.as_ref(), &request.topics)?;
    let member = member(request.group, request.consumer, request.node.as_ref())?;
    let Some((group, consumer)) = member else {
        let topics = topics_named(texts)?;
        return subscriptions::change(&door, request.node.as_ref(), topics, true).await;
    };
    let subscribe = |topics| GroupJoinRequest {
        group: group.clone(),
        consumer: consumer.clone(),
        topics,
        session_timeout: door::session_timeout(request.session_timeout_ms),
    };
    let client = door.client();
    let joined = match TopicSelection::parse(texts.iter().map(String::as_str))? {
        TopicSelection::One(topic) => client.group_subscribe(subscribe(vec![topic])),
        TopicSelection::Several(set) => client.group_subscribe_topics(subscribe(Vec::new()), set),
    };
    let joined = reader.connection.unless_abandoned(joined);
    let given = door.unless_closing(joined).await??;
    reply::ok(&AssignmentAnswer {
        group,
        consumer,
        generation: given.generation,
        assignment: assignment(&given),
    })
}

pub(crate) async fn unsubscribe(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<UnsubscribeRequest>,
) -> Reply {
    let member = member(request.group, request.consumer, request.node.as_ref())?;
    let Some((group, consumer)) = member else {
        let topics = topics_named(topic_texts(request.topic.as_ref(), &request.topics)?)?;
        return subscriptions::change(&door, request.node.as_ref(), topics, false).await;
    };
    if request.topic.is_some() || !request.topics.is_empty() {
        let why = "a consumer leaves its group with all topics: leave out 'topic' and 'topics'";
        return Err(HttpError::invalid_request(why));
    }
    door.client().group_unsubscribe(&group, &consumer).await?;
    reply::ok(&CommitAnswer {
        group,
        consumer: Some(consumer),
    })
}

/// Returns the group and the consumer that the request names. Returns `None` if it names neither, in which case the
/// request subscribes a node to a topic.
fn member(
    group: Option<String>,
    consumer: Option<String>,
    node: Option<&NodeRef>,
) -> Result<Option<(String, String)>, HttpError> {
    let why = match (group, consumer) {
        (Some(group), Some(consumer)) if node.is_none() => return Ok(Some((group, consumer))),
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => "give either a group or a node",
        (Some(_), None) => "a group needs a 'consumer'",
        (None, Some(_)) => "a consumer needs a 'group'",
    };
    Err(HttpError::invalid_request(why))
}

fn topic_texts<'a>(
    topic: Option<&'a String>,
    topics: &'a [String],
) -> Result<&'a [String], HttpError> {
    match (topic, topics) {
        (Some(topic), []) => Ok(std::slice::from_ref(topic)),
        (None, topics) if !topics.is_empty() => Ok(topics),
        _ => {
            let why = "give either 'topic' or 'topics'";
            Err(HttpError::invalid_request(why))
        }
    }
}

fn topics_named(names: &[String]) -> Result<Vec<TopicName>, HttpError> {
    names.iter().map(|name| topic_name(name)).collect()
}

pub(crate) async fn commit(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<CommitRequest>,
) -> Reply {
    let group = request.group.clone();
    let consumer = request.consumer.clone();
    door.commit(group, consumer, &request.cursor).await?;
    reply::ok(&CommitAnswer {
        group: request.group,
        consumer: request.consumer,
    })
}

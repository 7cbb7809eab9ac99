//! The routes for consumer groups: join, leave, commit and administration.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use broker::{GroupSubscribe, Resource, TopicSelection};
use http_api::{
    AssignmentAnswer, CommitAnswer, CommitRequest, DeletedAnswer, NodeRef, ResetRequest,
    SubscribeRequest, UnsubscribeRequest,
};
use model::TopicName;
use serde::Deserialize;

use crate::access::allowed;
use crate::convert::{assignment, group_answer};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Json, NoQuery, Param, Query, parse_from, topic_name};
use crate::reply::{self, Reply};
use crate::subscriptions;

pub(crate) async fn subscribe(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<SubscribeRequest>,
) -> Reply {
    let texts = topic_texts(request.topic.as_ref(), &request.topics)?;
    let member = member(request.group, request.consumer, request.node.as_ref())?;
    let Some((group, consumer)) = member else {
        let topics = topics_named(texts)?;
        return subscriptions::change(&door, request.node.as_ref(), topics, true).await;
    };
    let topics = match TopicSelection::parse(texts.iter().map(String::as_str))? {
        TopicSelection::One(topic) => vec![topic],
        TopicSelection::Several(topics) => door.client().names_in(&topics)?,
    };
    let subscribe = GroupSubscribe {
        group: group.clone(),
        consumer: consumer.clone(),
        topics,
        session_timeout: door::session_timeout(request.session_timeout_ms),
    };
    let joined = door.unless_closing(door.client().group_subscribe(subscribe));
    let given = joined.await??;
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

/// Returns the request's group and consumer, or `None` if it subscribes a node to a topic instead.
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
    let (group, consumer) = (request.group.clone(), request.consumer.clone());
    door.commit(group, consumer, &request.cursor).await?;
    reply::ok(&CommitAnswer {
        group: request.group,
        consumer: request.consumer,
    })
}

/// The group that a request names. Clients and proxies normalize `.` and `..` in paths, so the name may instead be in
/// the query, with `-` in the path.
pub(crate) struct Group(pub(crate) String);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct GroupQuery {
    /// The group name, if the path has `-` in its place. Needed for the names `.` and `..`, which clients and proxies
    /// normalize in a path.
    #[cfg_attr(test, schemars(transform = http_api::schema::group_name))]
    group: Option<String>,
}

impl FromRequestParts<()> for Group {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, HttpError> {
        let Param(in_path) = Param::from_request_parts(parts, &()).await?;
        let Query(query) = Query::<GroupQuery>::from_request_parts(parts, &()).await?;
        group_named(in_path, query.group).map(Self)
    }
}

pub(crate) fn group_named(in_path: String, in_query: Option<String>) -> Result<String, HttpError> {
    match in_query {
        None => Ok(in_path),
        Some(name) if in_path == "-" => Ok(name),
        Some(_) => Err(HttpError::invalid_query(
            "with 'group' in the query, the path is /admin/groups/-",
        )),
    }
}

pub(crate) async fn describe(door: Door, Group(group): Group) -> Reply {
    let mut answer = group_answer(door.client().group_report(&group).await?);
    answer.allowed = Some(allowed(door.client(), Resource::Group(&group)));
    reply::ok(&answer)
}

pub(crate) async fn delete(door: Door, Group(group): Group) -> Reply {
    door.client().delete_group(&group).await?;
    reply::ok(&DeletedAnswer { deleted: group })
}

pub(crate) async fn reset(
    door: Door,
    Group(group): Group,
    Json(request, _memory): Json<ResetRequest>,
) -> Reply {
    let topic = topic_name(&request.topic)?;
    let start = parse_from(&request.from, door.client().now())?;
    let reset = broker::GroupReset {
        partition: request.partition.map(model::PartitionIndex),
        is_dry_run: request.dry_run.unwrap_or(false),
        ..broker::GroupReset::new(&group, &topic, start)
    };
    let description = door.client().reset_group_with(reset).await?;
    reply::ok(&group_answer(description.into()))
}

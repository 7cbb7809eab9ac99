//! The routes that create and configure queues, and list, redrive and discard their messages.

use axum::extract::Request;
use broker::{Disposal, MessageQuery, MessageState, NewQueue, ReadStart, RedriveOutcome};
use door_http::convert::group_answer;
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{Json, NoQuery, PathParam, Query, parse_from, topic_name};
use door_http::queue_messages;
use door_http::reply::{self, Reply};
use http_api::{
    ChosenMessages, CreateGroupRequest, DiscardRequest, GroupKind, QueueConfigRequest,
    RedriveAnswer, RedriveRequest,
};
use model::limits::BROWSE_RECORDS_DEFAULT;
use model::{Offset, PartitionIndex};
use serde::Deserialize;

use crate::convert::{queue_message, settings_change};
use crate::groups::{GroupParam, group_named};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct MessagesQuery {
    /// `ready`, `blocked`, `leased`, `waiting` or `failed`. Defaults to all open messages. Only `failed` includes the
    /// messages in the failed topic.
    state: Option<String>,
    /// The `next` of the previous page.
    after: Option<String>,
    /// The maximum number of messages. Defaults to 50. Values above 1000 count as 1000.
    #[cfg_attr(test, schemars(range(min = 1)))]
    max: Option<usize>,
    /// The maximum number of bytes of each message, key and header value. Text is cut at a character boundary.
    truncate: Option<usize>,
    /// The queue's name, if the path has `-` in its place.
    #[cfg_attr(test, schemars(transform = http_api::schema::group_name))]
    group: Option<String>,
}

pub(crate) async fn create(
    door: Door,
    _: NoQuery,
    Json(request, _memory): Json<CreateGroupRequest>,
) -> Reply {
    let invalid = |why| Err(HttpError::invalid_request(why));
    if request.kind != GroupKind::Queue {
        return invalid("'kind' must be 'queue'; a consumer group is created by its first member");
    }
    let start = request
        .from
        .map(|it| parse_from(&it, door.client().now()))
        .transpose()?;
    let topic = match (request.topic, start) {
        (Some(topic), start) => Some((topic_name(&topic)?, start.unwrap_or(ReadStart::Earliest))),
        (None, Some(_)) => return invalid("'from' needs 'topic'"),
        (None, None) => None,
    };
    let settings = settings_change(request.config.unwrap_or_default())?;
    let created = door
        .client()
        .create_queue(NewQueue {
            name: request.name,
            topic,
            settings,
        })
        .await?;
    reply::created(&group_answer(created.into()))
}

pub(crate) async fn configure(
    door: Door,
    GroupParam(group): GroupParam,
    Json(request, _memory): Json<QueueConfigRequest>,
) -> Reply {
    let changed = door
        .client()
        .configure_queue(&group, settings_change(request)?)
        .await?;
    reply::ok(&group_answer(changed.into()))
}

pub(crate) async fn messages(
    door: Door,
    PathParam(in_path): PathParam,
    Query(query): Query<MessagesQuery>,
) -> Reply {
    if query.max == Some(0) {
        return Err(HttpError::invalid_query("'max' is at least 1"));
    }
    let truncate = query.truncate;
    let query = MessageQuery {
        group: group_named(in_path, query.group)?,
        state: query.state.as_deref().map(state_named).transpose()?,
        after: query.after,
        max: query.max.unwrap_or(BROWSE_RECORDS_DEFAULT),
    };
    let page = door.client().queue_messages(query).await?;
    let messages = page.messages.into_iter();
    let messages = messages.map(|it| queue_message(it, truncate)).collect();
    queue_messages::respond(door, messages, page.next).await
}

pub(crate) async fn redrive(door: Door, GroupParam(group): GroupParam, request: Request) -> Reply {
    let RedriveRequest { max, messages } = if axum::body::HttpBody::is_end_stream(request.body()) {
        RedriveRequest::default()
    } else {
        Json::read(&door, request).await?.0
    };
    match (max, messages) {
        (Some(_), Some(_)) => Err(HttpError::invalid_request(
            "give 'max' or 'messages', not both",
        )),
        (_, Some(messages)) => dispose(&door, &group, Disposal::Redrive, messages).await,
        (max, None) => redriven(door.client().redrive(&group, max).await?),
    }
}

pub(crate) async fn discard_chosen(
    door: Door,
    GroupParam(group): GroupParam,
    Json(request, _memory): Json<DiscardRequest>,
) -> Reply {
    dispose(&door, &group, Disposal::Discard, request.messages).await
}

async fn dispose(door: &Door, group: &str, disposal: Disposal, messages: ChosenMessages) -> Reply {
    let positions = messages
        .0
        .iter()
        .map(|it| Some((PartitionIndex(it.partition), Offset::new(it.offset)?)));
    let positions = positions.collect::<Option<_>>();
    let positions =
        positions.ok_or_else(|| HttpError::invalid_request("an 'offset' is past every offset"))?;
    redriven(door.client().dispose(group, disposal, positions).await?)
}

pub(crate) async fn purge(door: Door, GroupParam(group): GroupParam) -> Reply {
    reply::ok(&group_answer(
        door.client().purge_queue(&group).await?.into(),
    ))
}

pub(crate) async fn discard(door: Door, GroupParam(group): GroupParam) -> Reply {
    redriven(door.client().discard_failed(&group).await?)
}

fn redriven(RedriveOutcome { count, remaining }: RedriveOutcome) -> Reply {
    reply::ok(&RedriveAnswer { count, remaining })
}

fn state_named(name: &str) -> Result<MessageState, HttpError> {
    let why = "'state' is ready, blocked, leased, waiting or failed";
    let found = MessageState::ALL.into_iter().find(|it| it.as_str() == name);
    found.ok_or_else(|| HttpError::invalid_query(why))
}

//! Starts the subscription of an SSE or WebSocket request.

use door::Subscription;
use http_api::{NodeRef, Partitions, list_text_or_null, owned_text_or_null};
use model::TopicName;
use serde::Deserialize;

use crate::door::Door;
use crate::error::HttpError;
use crate::poll::{Order, partitions, read_options, start};

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FollowQuery {
    pub(crate) cursor: Option<String>,
    #[serde(default, deserialize_with = "owned_text_or_null")]
    pub(crate) from: Option<String>,
    #[serde(default, deserialize_with = "list_text_or_null::<Partitions, _>")]
    pub(crate) partition: Option<String>,
    pub(crate) prefer: Option<NodeRef>,
    pub(crate) order: Option<Order>,
}

pub(crate) async fn follow(
    door: &Door,
    topic: TopicName,
    query: FollowQuery,
) -> Result<Subscription, HttpError> {
    let (slot, now) = (door.readers().slot()?, door.client().now());
    let partitions = query.partition.as_deref().map(partitions).transpose()?;
    let start = start(now, query.cursor.as_deref(), query.from.as_deref())?;
    let options = read_options(door, query.prefer.as_ref(), query.order)?;
    Ok(Subscription::alone(door, slot, topic, partitions, start, options).await?)
}

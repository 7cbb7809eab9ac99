//! The routes that list and cancel scheduled messages.

use broker::{SCHEDULED_PAGE_DEFAULT, ScheduledMessage};
use http_api::{DeletedAnswer, ScheduledAnswer, ScheduledMessageAnswer, scheduled_answer};
use serde::Deserialize;

use crate::door::Door;
use crate::error::HttpError;
use crate::input::{PathParam, Query, TopicParam};
use crate::reply::{self, Reply};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DelayedListQuery {
    /// The maximum number of messages, from 1 to 1,000. Defaults to 100.
    max: Option<usize>,
    /// The `next` of the previous page.
    after: Option<String>,
}

/// `GET /topics/{topic}/scheduled`: returns a page of the topic's messages that wait for their delivery time.
pub(crate) async fn list(
    door: Door,
    TopicParam(topic): TopicParam,
    Query(query): Query<DelayedListQuery>,
) -> Reply {
    let after = query.after.as_deref();
    let max = query.max;
    let max = max.unwrap_or(SCHEDULED_PAGE_DEFAULT);
    let page = door.client().scheduled(&topic, after, max).await?;
    reply::ok(&ScheduledAnswer {
        messages: page.messages.iter().map(answer).collect(),
        total: page.total,
        next: page.next.clone(),
        incomplete: page.is_incomplete,
    })
}

fn answer(it: &ScheduledMessage) -> ScheduledMessageAnswer<'_> {
    scheduled_answer(&it.id, it.deliver_at, it.partition, &it.record)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CancelQuery {
    /// The message id, if the path has `-` in its place. Needed for ids such as `..`, which clients and proxies
    /// normalize in a path.
    id: Option<String>,
}

/// `DELETE /topics/{topic}/scheduled/{id}`: cancels a message that has not been delivered yet.
pub(crate) async fn cancel(
    door: Door,
    TopicParam(topic): TopicParam,
    PathParam(in_path): PathParam<1>,
    Query(query): Query<CancelQuery>,
) -> Reply {
    let id = match query.id {
        None => in_path,
        Some(id) if in_path == "-" => id,
        Some(_) => {
            let message = "with 'id' in the query, the path ends in /scheduled/-";
            return Err(HttpError::invalid_query(message));
        }
    };
    door.client().cancel_scheduled(&topic, &id).await?;
    reply::ok(&DeletedAnswer { deleted: id })
}

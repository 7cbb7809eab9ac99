//! The routes that describe, delete and reset groups.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use broker::Resource;
use door_http::convert::group_answer;
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{Json, PathParam, Query, parse_from, topic_name};
use door_http::reply::{self, Reply};
use door_http::router::RequestContext;
use http_api::{DeletedAnswer, ResetRequest};
use serde::Deserialize;

use crate::access::allowed;

/// The group that a request names. Clients and proxies normalize `.` and `..` in paths, so the name may instead be in
/// the query, with `-` in the path.
pub(crate) struct GroupParam(pub(crate) String);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct GroupQuery {
    /// The group name, if the path has `-` in its place. Needed for the names `.` and `..`, which clients and proxies
    /// normalize in a path.
    #[cfg_attr(test, schemars(transform = http_api::schema::group_name))]
    group: Option<String>,
}

impl FromRequestParts<RequestContext> for GroupParam {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &RequestContext,
    ) -> Result<Self, HttpError> {
        let PathParam(in_path) = <PathParam>::from_request_parts(parts, context).await?;
        let Query(query) = Query::<GroupQuery>::from_request_parts(parts, context).await?;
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

pub(crate) async fn describe(door: Door, GroupParam(group): GroupParam) -> Reply {
    let mut answer = group_answer(door.client().group_report(&group).await?);
    answer.allowed = Some(allowed(door.client(), Resource::Group(&group)));

    if let Some(queue) = answer.queue.as_mut().filter(|it| it.waiting_takes > 0) {
        // The description is still useful without the names, for example if a fallback coordinator has given it.
        let names = door.client().idle_workers(&group).await;
        queue.idle_workers = names.unwrap_or_default();
    }
    reply::ok(&answer)
}

pub(crate) async fn delete(door: Door, GroupParam(group): GroupParam) -> Reply {
    door.client().delete_group(&group).await?;
    reply::ok(&DeletedAnswer { deleted: group })
}

pub(crate) async fn reset(
    door: Door,
    GroupParam(group): GroupParam,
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

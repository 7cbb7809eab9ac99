//! The routes that list topics and groups, with filters and pages.
//!
//! The endpoints of the list routes under `/admin` are built here too, because lists can be long and this crate is
//! compiled with optimizations.

use broker::{GroupFilter, ListKind, NameFilter, TopicFilter};
use http_api::{ModeName, TopicNamesAnswer, TopicsAnswer};
use model::limits::LIST_ENTRIES_MAX;
use serde::Deserialize;

use crate::convert::{groups_answer, mode_of, node_names, topic_summary};
use crate::door::Door;
use crate::error::HttpError;
use crate::input::{Query, topic_name};
use crate::reply::{self, Reply};
use crate::router::{Endpoint, endpoint};

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NamesQuery {
    /// Text that the name must contain, ignoring case.
    contains: Option<String>,
    /// The name after which the page starts: the `next` of the previous page.
    after: Option<String>,
    /// The maximum number of topics. Unlimited by default.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LIST_ENTRIES_MAX)))]
    max: Option<usize>,
    /// Includes every topic that was created before the request began, or fails with status 503.
    #[serde(default)]
    require_current: bool,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TopicsQuery {
    /// Text that the name must contain, ignoring case.
    contains: Option<String>,
    /// The name after which the page starts: the `next` of the previous page.
    after: Option<String>,
    /// The maximum number of topics. Unlimited by default.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LIST_ENTRIES_MAX)))]
    max: Option<usize>,
    mode: Option<ModeName>,
    /// True to list only topics with an under-replicated or unavailable partition.
    degraded: Option<bool>,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupsQuery {
    /// Text that the name must contain, ignoring case.
    contains: Option<String>,
    /// The name after which the page starts: the `next` of the previous page.
    after: Option<String>,
    /// The maximum number of groups. Unlimited by default. Up to 100, groups have `oldest_unread` and `diagnosis`.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = LIST_ENTRIES_MAX)))]
    max: Option<usize>,
    /// Lists only groups with a commit or an assigned partition in this topic.
    #[cfg_attr(feature = "schema", schemars(transform = http_api::schema::topic_name))]
    topic: Option<String>,
    /// True to list only queues that have failed messages.
    failed: Option<bool>,
    sort: Option<GroupOrder>,
}

/// The order of the groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = http_api::schema::plain_enum))]
enum GroupOrder {
    /// By name (default).
    Name,
    /// Largest lag first, then unknown lags. Omits groups without lag, and cannot be combined with `after`.
    Lag,
}

pub fn topics_endpoint() -> Endpoint {
    endpoint(topics)
}

pub fn groups_endpoint() -> Endpoint {
    endpoint(groups)
}

async fn topics(door: Door, Query(query): Query<TopicsQuery>) -> Reply {
    let _memory = match query.max {
        None => door.client().reserve_list(ListKind::Topics).await,
        Some(_) => None,
    };
    let (topics, total, next) = if query == TopicsQuery::default() {
        (door.client().topics_detailed().await, None, None)
    } else {
        let filter = TopicFilter {
            names: name_filter(query.contains, query.after, query.max)?,
            mode: query.mode.map(mode_of),
            only_degraded: query.degraded == Some(true),
        };
        let page = door.client().topic_page(&filter).await;
        (page.entries, Some(page.total as u64), page.next)
    };
    reply::ok(&TopicsAnswer {
        topics: topics.iter().map(topic_summary).collect(),
        total,
        next,
        node_names: node_names(door.client()),
    })
}

/// `GET /topic-names`: served locally, so that readers can poll it for new topics every second.
pub(crate) async fn topic_names(door: Door, Query(query): Query<NamesQuery>) -> Reply {
    if query.require_current {
        door.client().confirm_topic_names().await?;
    }

    let is_filtered = query != NamesQuery::default();
    let filter = name_filter(query.contains, query.after, query.max)?;
    let page = door.client().topic_name_page(&filter);
    reply::ok(&TopicNamesAnswer {
        topics: page.entries.iter().map(ToString::to_string).collect(),
        total: is_filtered.then_some(page.total as u64),
        next: page.next,
    })
}

async fn groups(door: Door, Query(query): Query<GroupsQuery>) -> Reply {
    let is_page =
        query.max.is_some() && query.failed != Some(true) && query.sort != Some(GroupOrder::Lag);
    let _memory = door
        .client()
        .reserve_list(if is_page {
            ListKind::GroupNames
        } else {
            ListKind::Groups
        })
        .await;

    if query == GroupsQuery::default() {
        let list = door.client().groups().await;
        let reports = list.groups.into_iter().map(Into::into).collect();
        return reply::ok(&groups_answer(reports, list.silent, door.client()));
    }

    let filter = GroupFilter {
        names: name_filter(query.contains, query.after, query.max)?,
        topic: query.topic.as_deref().map(topic_name).transpose()?,
        only_failed: query.failed == Some(true),
        by_lag: query.sort == Some(GroupOrder::Lag),
    };
    if filter.by_lag && filter.names.after.is_some() {
        let why = "'after' cannot be combined with 'sort=lag', because lags change between pages";
        return Err(HttpError::invalid_query(why));
    }

    let list = door.client().group_page(&filter).await;
    let mut answer = groups_answer(list.page.entries, list.silent, door.client());
    answer.total = Some(list.page.total as u64);
    answer.next = list.page.next;
    reply::ok(&answer)
}

fn name_filter(
    contains: Option<String>,
    after: Option<String>,
    max: Option<usize>,
) -> Result<NameFilter, HttpError> {
    if max.is_some_and(|max| !(1..=LIST_ENTRIES_MAX).contains(&max)) {
        let why = format!("'max' must be between 1 and {LIST_ENTRIES_MAX}");
        return Err(HttpError::invalid_query(why));
    }
    Ok(NameFilter {
        contains,
        after,
        max,
    })
}

//! Pages of sessions from all coordinators, and of retained messages from all topics.

use broker_api::error::MqttError;
use broker_coordinator::LOCAL_PARTITION;
use futures_util::future::BoxFuture;
use model::{PartitionIndex, TopicName};
use mqtt::coordinator::{COORDINATORS, Reply, Request, SessionFilter, SessionSummary};
use mqtt::limits::{LIST_BYTES_MAX, LIST_MAX};
use mqtt::{
    ByteString, ClientId, Filter, MergedPage, RetainedPage, RetainedSummary, Routes, check_name,
};
use sorted::{SortedMap, SortedSet};
use tasks::join_all;
use tokio::time::{Instant, timeout_at};

use super::{REQUEST_TIMEOUT, check_length};
use crate::rights::Rights;
use crate::route::{all_logs, partition_of};
use crate::{Mqtt, MqttCaller};

const CONCURRENT_TOPICS_MAX: usize = 16;

#[derive(Debug)]
pub struct MqttSessionList {
    /// The sessions, sorted by client id.
    pub sessions: Vec<SessionSummary>,
    /// The client id after which the next page begins.
    pub next: Option<String>,
    /// The coordinators that did not respond, with the reasons. `None` is this node's local log.
    pub unavailable: Vec<(Option<PartitionIndex>, String)>,
}

#[derive(Debug, Default)]
pub struct MqttRetainedList {
    /// The messages, sorted by name, each with its topic.
    pub messages: Vec<(TopicName, RetainedSummary)>,
    /// The name after which the next page begins.
    pub next: Option<String>,
    /// The topics whose retained messages could not be read in time.
    pub unavailable: Vec<TopicName>,
}

#[derive(Debug)]
pub enum MqttRetainedScope {
    Matching(Filter),
    /// One level of the tree of names: the level directly below this prefix. The prefix is empty or ends with `/`.
    Children(String),
}

/// The latest copy of each session, and whether it is from the local log.
type LatestCopies = SortedMap<ClientId, (SessionSummary, bool)>;

#[derive(Debug)]
struct RetainedSearch {
    scope: MqttRetainedScope,
    after: Option<String>,
    max: usize,
    rights: Rights,
    until: Instant,
}

impl MqttRetainedScope {
    fn topics(&self, routes: &Routes) -> Result<Vec<TopicName>, MqttError> {
        let filter = match self {
            Self::Matching(filter) => filter.clone(),
            // The top level needs all topics. It cannot be expressed as a filter, because no filter matches both the
            // names that begin with `$` and the other names.
            Self::Children(prefix) if prefix.is_empty() => {
                let claiming = routes.claims.iter().map(|it| &it.0);
                return Ok(claiming.chain([&routes.default]).cloned().collect());
            }
            Self::Children(prefix) => {
                check_length(prefix)?;
                let below = format!("{prefix}#").parse().ok();
                below
                    .filter(|_| check_name(prefix).is_ok())
                    .ok_or_else(|| {
                        let why =
                            "a prefix is the beginning of an MQTT name up to a '/', as in plant/7/";
                        MqttError::Rejected(why.to_owned())
                    })?
            }
        };
        Ok(routes.topics_of(&filter).cloned().collect())
    }
}

impl Mqtt {
    /// Lists the sessions that match the filter. The filter is applied here and not at the coordinators, because only
    /// the latest copy of a session counts.
    pub fn list_sessions(
        &self,
        filter: SessionFilter,
        mut after: Option<String>,
        max: usize,
    ) -> BoxFuture<'_, Result<MqttSessionList, MqttError>> {
        Box::pin(async move {
            let mut page = MergedPage::new(max).ok_or(MqttError::PageSize(LIST_MAX))?;
            check_length(&filter.prefix)?;
            check_length(after.as_deref().unwrap_or_default())?;

            let until = Instant::now() + 2 * REQUEST_TIMEOUT;
            let mut unavailable = Vec::new();
            // Sessions are spread evenly over the coordinators, so ask each for twice its share of the page. That fills
            // the page unless few sessions match.
            let mut per_coordinator = (2 * max).div_ceil(COORDINATORS as usize) + 1;
            loop {
                let request = Request::List {
                    prefix: filter.prefix.clone(),
                    after,
                    max: per_coordinator,
                };
                let (sessions, horizon) = self.scan_sessions(request, &mut unavailable).await;
                let time = self.node.time();
                for (client, (session, _)) in sessions {
                    if filter.matches(&session, time) {
                        page.insert(&client, session);
                    }
                }

                let Some(horizon) = horizon.filter(|_| !page.has_overflowed()) else {
                    break;
                };
                if Instant::now() >= until {
                    page.end_at(&horizon);
                    break;
                }
                after = Some(horizon.to_string());
                per_coordinator = LIST_MAX;
            }

            let (sessions, next) = page.finish();
            Ok(MqttSessionList {
                sessions,
                next,
                unavailable,
            })
        })
    }

    /// Lists the retained messages that the caller would get from a subscription.
    pub fn list_retained(
        &self,
        caller: MqttCaller,
        scope: MqttRetainedScope,
        after: Option<String>,
        max: usize,
    ) -> BoxFuture<'_, Result<MqttRetainedList, MqttError>> {
        Box::pin(async move {
            let mut page = MergedPage::new(max).ok_or(MqttError::PageSize(LIST_MAX))?;
            check_length(after.as_deref().unwrap_or_default())?;

            // This fails only if the login has ended since the request was authorized. The caller may then read
            // nothing.
            let Ok(rights) = self.rights_of(&caller, None) else {
                return Ok(MqttRetainedList::default());
            };

            let topics = scope.topics(&self.routes())?;
            let search = RetainedSearch {
                scope,
                after,
                max,
                rights,
                until: Instant::now() + 2 * REQUEST_TIMEOUT,
            };

            let mut unavailable = Vec::new();
            for chunk in topics.chunks(CONCURRENT_TOPICS_MAX) {
                let mut searches = Vec::new();
                for topic in chunk {
                    searches.push(timeout_at(search.until, self.retained_in(topic, &search)));
                }
                let results = join_all(searches).await;

                for (topic, result) in chunk.iter().zip(results) {
                    let Ok(Some((found, has_more))) = result else {
                        unavailable.push(topic.clone());
                        continue;
                    };
                    if let Some(last) = found.last().filter(|_| has_more) {
                        page.end_at(&last.name);
                    }
                    for message in found {
                        let name = message.name.clone();
                        page.insert(&name, (topic.clone(), message));
                    }
                }
            }

            let (messages, next) = page.finish();
            Ok(MqttRetainedList {
                messages,
                next,
                unavailable,
            })
        })
    }

    /// Requests a page from each coordinator that has not failed yet. The merged result is complete only up to the
    /// lowest client id after which some coordinator has more sessions. Returns the sessions up to that id, together
    /// with the id.
    async fn scan_sessions(
        &self,
        request: Request,
        unavailable: &mut Vec<(Option<PartitionIndex>, String)>,
    ) -> (LatestCopies, Option<ClientId>) {
        let label = |index| (index != LOCAL_PARTITION).then_some(index);
        let has_failed = |index| unavailable.iter().any(|it| it.0 == label(index));
        let logs = Vec::from_iter(all_logs().filter(|it| !has_failed(*it)));
        let mut calls = Vec::new();
        for index in &logs {
            calls.push(self.call_if_exists(*index, request.clone()));
        }
        let replies = join_all(calls).await;
        let mut latest = LatestCopies::new();
        let mut in_cluster = SortedSet::new();
        let mut horizon = None;
        for (index, reply) in logs.into_iter().zip(replies) {
            match reply {
                Ok(Reply::Sessions { sessions, has_more }) => {
                    let last = sessions.last().filter(|_| has_more);
                    horizon = last
                        .map(|it| it.client.clone())
                        .into_iter()
                        .chain(horizon)
                        .min();
                    if index != LOCAL_PARTITION {
                        in_cluster.extend(sessions.iter().map(|it| it.client.clone()));
                    }
                    self.merge_sessions(&mut latest, sessions, index == LOCAL_PARTITION);
                }
                Ok(_) => {}
                Err(why) => unavailable.push((label(index), why.to_string())),
            }
        }
        latest.retain(|client, _| horizon.as_ref().is_none_or(|it| client <= it));

        // Verify the offline sessions that exist only in the local log. The cluster may have ended them during an
        // outage that was too short for this node to notice.
        let is_only_local = |client: &ClientId| {
            let coordinator = Some(partition_of(client));
            !in_cluster.contains(client) && unavailable.iter().all(|it| it.0 != coordinator)
        };
        let offline = latest
            .values()
            .map(|it| &it.0)
            .filter(|it| it.offline_since.is_some());
        let doubtful = Vec::from_iter(offline.map(|it| it.client.clone()).filter(is_only_local));
        for ended in self.discard_ended(doubtful).await {
            latest.remove(&ended);
        }
        (latest, horizon)
    }

    fn merge_sessions(
        &self,
        latest: &mut LatestCopies,
        sessions: Vec<SessionSummary>,
        is_local: bool,
    ) {
        for session in sessions {
            let rank = self.precedence(&session, is_local);
            let known = latest.get(&session.client);
            if known.is_none_or(|it| self.precedence(&it.0, it.1) < rank) {
                latest.insert(session.client.clone(), (session, is_local));
            }
        }
    }

    /// Returns a full page of retained messages, or all remaining ones, and whether more may follow. Filling the page
    /// ensures that it never ends at a name that the caller may not read.
    async fn retained_in(
        &self,
        topic: &TopicName,
        search: &RetainedSearch,
    ) -> Option<(Vec<RetainedSummary>, bool)> {
        let mut found = Vec::new();
        let mut after = search.after.as_deref().map(ByteString::from);
        loop {
            let max = search.max - found.len();
            let page = self.view_retained(topic, &search.rights, |view| match &search.scope {
                MqttRetainedScope::Matching(filter) => view.list(filter, after.as_deref(), max),
                MqttRetainedScope::Children(prefix) => view.children(prefix, after.as_deref(), max),
            });
            let RetainedPage { items, after: next } = page.await.ok()?;
            found.extend(items);
            let bytes: usize = found.iter().map(|it: &RetainedSummary| it.name.len()).sum();
            if next.is_none() || found.len() >= search.max || bytes >= LIST_BYTES_MAX {
                return Some((found, next.is_some()));
            }
            after = next;
            tokio::task::yield_now().await;
        }
    }
}

//! Pages of sessions from all coordinators, and of retained messages from all topics.

use broker_api::error::MqttError;
use broker_coordinator::LOCAL_PARTITION;
use futures_util::future::BoxFuture;
use model::{PartitionIndex, TopicName};
use mqtt::coordinator::{Reply, Request, SessionSummary};
use mqtt::limits::{LIST_BYTES_MAX, LIST_MAX};
use mqtt::{ByteString, Filter, MergedPage, RetainedPage, RetainedSummary};
use tasks::join_all;
use tokio::time::{Instant, timeout_at};

use super::{REQUEST_TIMEOUT, check_length};
use crate::rights::Rights;
use crate::route::all_logs;
use crate::{Mqtt, MqttCaller};

const CONCURRENT_TOPICS_MAX: usize = 16;

#[derive(Debug)]
pub struct MqttSessionList {
    /// By client id.
    pub sessions: Vec<SessionSummary>,
    /// The client id after which the next page begins.
    pub next: Option<String>,
    /// The coordinators that did not respond, with the reasons. `None` is this node's local log.
    pub unavailable: Vec<(Option<PartitionIndex>, String)>,
}

#[derive(Debug, Default)]
pub struct MqttRetainedList {
    /// By name, each with its topic.
    pub messages: Vec<(TopicName, RetainedSummary)>,
    /// The name after which the next page begins.
    pub next: Option<String>,
    /// The topics whose retained messages could not be read in time.
    pub unavailable: Vec<TopicName>,
}

#[derive(Debug)]
struct RetainedSearch {
    filter: Filter,
    after: Option<String>,
    max: usize,
    rights: Rights,
    until: Instant,
}

impl Mqtt {
    pub fn list_sessions(
        &self,
        prefix: String,
        after: Option<String>,
        max: usize,
    ) -> BoxFuture<'_, Result<MqttSessionList, MqttError>> {
        Box::pin(async move {
            let mut page = MergedPage::<(SessionSummary, bool)>::new(max)
                .ok_or(MqttError::PageSize(LIST_MAX))?;
            check_length(&prefix)?;
            check_length(after.as_deref().unwrap_or_default())?;
            let request = Request::List { prefix, after, max };
            let calls = all_logs().map(|index| self.call_if_exists(index, request.clone()));
            let replies = join_all(calls).await;
            let mut unavailable = Vec::new();
            for (index, reply) in all_logs().zip(replies) {
                let is_local = index == LOCAL_PARTITION;
                match reply {
                    Ok(Reply::Sessions { sessions, has_more }) => {
                        if let Some(last) = sessions.last().filter(|_| has_more) {
                            page.end_at(&last.client);
                        }
                        self.merge_sessions(&mut page, sessions, is_local);
                    }
                    Ok(_) => {}
                    Err(why) => unavailable.push(((!is_local).then_some(index), why.to_string())),
                }
            }
            let (sessions, next) = page.finish();
            Ok(MqttSessionList {
                sessions: sessions.into_iter().map(|it| it.0).collect(),
                next,
                unavailable,
            })
        })
    }

    /// Lists the retained messages that the caller would get from a subscription to `filter`.
    pub fn list_retained(
        &self,
        caller: MqttCaller,
        filter: Filter,
        after: Option<String>,
        max: usize,
    ) -> BoxFuture<'_, Result<MqttRetainedList, MqttError>> {
        Box::pin(async move {
            let mut page = MergedPage::new(max).ok_or(MqttError::PageSize(LIST_MAX))?;
            check_length(after.as_deref().unwrap_or_default())?;
            // The login has ended since the request was authorized.
            let Ok(rights) = self.rights_of(&caller) else {
                return Ok(MqttRetainedList::default());
            };
            let search = RetainedSearch {
                filter,
                after,
                max,
                rights,
                until: Instant::now() + 2 * REQUEST_TIMEOUT,
            };
            let topics = Vec::from_iter(self.routes().topics_of(&search.filter).cloned());
            let mut unavailable = Vec::new();
            for some in topics.chunks(CONCURRENT_TOPICS_MAX) {
                let mut searches = Vec::new();
                for topic in some {
                    searches.push(timeout_at(search.until, self.retained_in(topic, &search)));
                }
                let results = join_all(searches).await;
                for (topic, result) in some.iter().zip(results) {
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

    fn merge_sessions(
        &self,
        page: &mut MergedPage<(SessionSummary, bool)>,
        sessions: Vec<SessionSummary>,
        is_local: bool,
    ) {
        for session in sessions {
            let (client, rank) = (session.client.clone(), self.precedence(&session, is_local));
            if page
                .get(&client)
                .is_none_or(|it| self.precedence(&it.0, it.1) < rank)
            {
                page.insert(&client, (session, is_local));
            }
        }
    }

    /// Returns a full page or all that is left, and whether more may follow. So no page ends at a name that the caller may not
    /// read.
    async fn retained_in(
        &self,
        topic: &TopicName,
        search: &RetainedSearch,
    ) -> Option<(Vec<RetainedSummary>, bool)> {
        let (mut found, mut after) = (Vec::new(), search.after.as_deref().map(ByteString::from));
        loop {
            let page = self.view_retained(topic, &search.rights, |view| {
                view.list(&search.filter, after.as_deref(), search.max - found.len())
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

//! Lists and cancels a topic's scheduled messages, in every log that may hold some.

use std::time::Duration;

use broker_api::error::{ID_BYTES_MAX, PublishError, ScheduleError};
use broker_api::{SCHEDULED_PAGE_MAX, ScheduledMessage, ScheduledPage};
use broker_partitions::topic::Topic;
use futures_util::{StreamExt as _, stream};
use model::{Mode, NodeId, Timestamp, TopicName};
use sorted::SortedMap;
use tasks::ConcurrentStreamExt as _;

use super::route::{FAILOVER_TIMEOUT, of_empty_log};
use super::{SCHEDULED, Scheduler};
use crate::rpc::{ScheduleLog, ScheduleOperation, SchedulePosition, ScheduleResponse, TargetTopic};

const CONCURRENT_CALLS_MAX: usize = 8;
/// The size after which a page ends early.
const PAGE_BYTES: usize = 1 << 20;

/// The log that holds a message: the local log of this node id, or `__scheduled` if `None`.
type LogLocation = Option<NodeId>;

/// A message's position in a listing. Sequence numbers count per log, so the log's location breaks ties.
type ListPosition = (SchedulePosition, LogLocation);

/// The pages of several logs, merged as they arrive.
#[derive(Default)]
struct MergedPages {
    messages: SortedMap<ListPosition, ScheduledMessage>,
    total: u64,
    /// The position up to which the merged list is complete, or `None` if no page was cut short.
    complete_until: Option<ListPosition>,
}

impl Scheduler {
    pub async fn list(
        &self,
        name: &TopicName,
        after: Option<&str>,
        max: usize,
    ) -> Result<ScheduledPage, ScheduleError> {
        if !(1..=SCHEDULED_PAGE_MAX).contains(&max) {
            return Err(ScheduleError::PageSize);
        }
        let after = after
            .map(|text| parse_place(text).ok_or(ScheduleError::InvalidPage))
            .transpose()?;

        let topic = self.topics.find_topic(name).await?;
        let target = &self.target_of(&topic);
        let topic = &*topic;
        let holders = self.nodes_holding(topic).into_iter().chain([None]);
        let pages = stream::iter(holders).map(|holder| async move {
            let from = after.map_or_else(SchedulePosition::default, |(position, last)| {
                SchedulePosition {
                    sequence: position.sequence.saturating_add(u64::from(holder <= last)),
                    ..position
                }
            });
            let max = max as u32;
            let operation = ScheduleOperation::List { from, max };
            (holder, self.ask(holder, topic, target, operation).await)
        });
        let mut pages = pages.run_in_order(CONCURRENT_CALLS_MAX);

        let mut merge = MergedPages::default();
        let mut is_incomplete = false;
        while let Some((holder, page)) = pages.next().await {
            match page {
                Ok(page) => merge.add(holder, page, max),
                Err(error) if holder.is_none() && topic.needs_leaders() => return Err(error),
                Err(_) => is_incomplete = true,
            }
        }

        Ok(ScheduledPage {
            messages: merge.messages.into_values().collect(),
            total: merge.total,
            next: merge
                .complete_until
                .map(|(position, holder)| format_place(position, holder)),
            is_incomplete,
        })
    }

    pub async fn cancel(&self, name: &TopicName, id: &str) -> Result<(), ScheduleError> {
        let topic = self.topics.find_topic(name).await?;
        if id.len() > ID_BYTES_MAX {
            return Err(ScheduleError::Unknown);
        }

        let target = &self.target_of(&topic);
        let topic = &*topic;
        let ask = |holder| {
            let id = id.to_owned();
            self.ask(holder, topic, target, ScheduleOperation::Cancel { id })
        };

        let catalog = self.node.catalog();
        let is_away = |holder: &LogLocation| {
            holder.is_some_and(|it| catalog.is_edge(it) && !self.node.is_up(it))
        };
        let (away, present): (Vec<_>, Vec<_>) =
            self.nodes_holding(topic).into_iter().partition(is_away);
        let local = stream::iter(present).map(ask);
        let mut outcomes: Vec<_> = local.run_in_order(CONCURRENT_CALLS_MAX).collect().await;

        // Ask `__scheduled` last. Messages move from the local logs to `__scheduled`, so the opposite order could miss
        // a message that moves between the two requests.
        outcomes.push(ask(None).await);
        let is_cancelled = outcomes.iter().any(Result::is_ok);
        // Ask an offline edge node only if no other log had the message.
        if let Some(edge) = away.first().filter(|_| !is_cancelled) {
            outcomes.push(ask(*edge).await);
        }

        let errors = outcomes
            .into_iter()
            .filter_map(Result::err)
            .filter(|error| *error != ScheduleError::Unknown);
        match errors.min_by_key(|error| *error != ScheduleError::Delivering) {
            None if is_cancelled => Ok(()),
            None => Err(ScheduleError::Unknown),
            // Another log may still hold the message: a retry through another node, or an interrupted transfer, leaves
            // a message in two logs.
            Some(ScheduleError::Publish(error))
                if is_cancelled || matches!(error, PublishError::OutcomeUnknown(_)) =>
            {
                Err(ScheduleError::CancellationUnconfirmed)
            }
            Some(error) => Err(error),
        }
    }

    /// Returns the nodes whose local logs may hold messages of a topic. That is all nodes if the topic is or was a
    /// gossip topic.
    fn nodes_holding(&self, topic: &Topic) -> Vec<LogLocation> {
        let catalog = self.node.catalog();
        let is_gossip = |id| catalog.topic_by_id(id).map(|it| it.mode) == Some(Mode::Gossip);
        let is_gossiped = catalog.ids_of(topic.id).into_iter().any(is_gossip);
        let nodes = catalog.nodes().map(|node| node.id).filter(|_| is_gossiped);
        nodes.map(Some).collect()
    }

    async fn ask(
        &self,
        holder: LogLocation,
        topic: &Topic,
        target: &TargetTopic,
        operation: ScheduleOperation,
    ) -> Result<ScheduleResponse, ScheduleError> {
        if let Some(node) = holder {
            return self.call(node, ScheduleLog::Local, target, operation).await;
        }
        let exists = || SCHEDULED.exists_in(&self.node.catalog());
        let is_list = matches!(operation, ScheduleOperation::List { .. });
        if !exists() && (!is_list || self.node.cluster.has_majority()) {
            // Another node may just have created `__scheduled`.
            self.topics.refresh().await?;
        }
        if !exists() {
            return of_empty_log(&operation);
        }
        // Do not retry for a gossip topic, which must stay usable during a network partition.
        let retry_for = if topic.needs_leaders() {
            FAILOVER_TIMEOUT
        } else {
            Duration::ZERO
        };
        self.call_leader(target, &operation, retry_for).await
    }
}

impl MergedPages {
    fn add(&mut self, holder: LogLocation, page: ScheduleResponse, max: usize) {
        let ScheduleResponse::Listed {
            messages,
            total,
            has_more,
        } = page
        else {
            return;
        };

        self.total += total;
        let mut last = None;
        for (sequence, message) in messages {
            let position = SchedulePosition::of(&message, sequence);
            last = Some((position, holder));
            self.messages.insert((position, holder), message);
        }

        let mut bytes = 0;
        let mut numbered = self.messages.iter().zip(1..);
        let full_at = numbered.find(|((_, message), count)| {
            bytes += message.size();
            (*count >= max || bytes >= PAGE_BYTES) && *count < self.messages.len()
        });

        let ends = [
            self.complete_until,
            last.filter(|_| has_more),
            full_at.map(|((place, _), _)| *place),
        ];
        self.complete_until = ends.into_iter().flatten().min();
        if let Some(end) = self.complete_until {
            self.messages.retain(|place, _| *place <= end);
        }
    }
}

fn format_place(position: SchedulePosition, holder: LogLocation) -> String {
    let holder = holder.map_or(0, |node| u32::from(node.0) + 1);
    let time = position.deliver_at.as_millis();
    format!("{time}-{}-{holder}", position.sequence)
}

fn parse_place(text: &str) -> Option<ListPosition> {
    let (time, rest) = text.split_once('-')?;
    let (sequence, holder) = rest.split_once('-')?;
    let position = SchedulePosition {
        deliver_at: Timestamp::from_millis(time.parse().ok()?)?,
        sequence: sequence.parse().ok()?,
    };
    let holder = match holder.parse::<u32>().ok()?.checked_sub(1) {
        Some(id) => Some(NodeId(id.try_into().ok()?)),
        None => None,
    };
    Some((position, holder))
}

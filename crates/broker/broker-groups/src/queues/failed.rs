//! Moves failed messages to the failed topic, and redrives or discards them.
//!
//! A failed message is closed only once its copy is on disk. A redrive opens the copies as messages of this queue
//! instead of republishing them. So other readers of the original topic do not see them again, and that topic's
//! retention does not matter.

use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{FetchError, GroupError, Outage, PublishError, QueueError, TopicError};
use broker_api::{
    Acks, DuplicatePolicy, PollResponse, Publish, ReadStart, RedriveOutcome, is_unresolved,
};
use broker_partitions::node::tenants::on_behalf_of;
use model::limits::{TAKE_BYTES_MAX, TAKE_RECORDS_MAX};
use model::{PartitionId, Record, TopicName};
use queue::{Input, Lease, MessageNumber, OpenMessage, QueueReply, Request, Verdict};
use tokio::time::{Instant, sleep};
use wire::Cursor;

use super::reader::message;
use super::records::QueueRead;
use super::records::RecordLookup;
use super::{QueueHost, QueueService, copy};

const COPY_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The time after which a request stops reading the failed topic, and reports that more messages remain.
pub(super) const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

impl QueueHost {
    pub(super) async fn copy_failed_messages(&self) {
        loop {
            self.signals.message_failed.notified().await;
            let mut first = Some(MessageNumber::default());
            let mut error = None;
            while let Some(from) = first {
                let _lock = self.failed_lock.lock().await;
                let (next, copied) = Box::pin(self.copy_some(from)).await;
                first = next;
                error = error.or_else(|| copied.err());
            }
            let before = std::mem::replace(&mut self.state.lock().copy_error, error.clone());
            if let Some(why) = error {
                if before.is_none() {
                    tracing::warn!(queue = %self.name, why, "could not copy failed messages to the failed topic; retrying");
                }
                sleep(COPY_RETRY_INTERVAL).await;
                self.signals.message_failed.notify_one();
            }
        }
    }

    pub(super) async fn redrive(&self, max: u64) -> Result<RedriveOutcome, GroupError> {
        let _lock = self.failed_lock.lock().await;
        // After a failover, the first failed messages may still be open although their copies are already stored.
        // Copying them again closes them.
        let _ = Box::pin(self.copy_some(MessageNumber::default())).await;

        let max = usize::try_from(max).unwrap_or(usize::MAX);
        let mut count = count_of(&self.call(Request::Redrive { max }).await?);

        let until = Instant::now() + SEARCH_TIME_MAX;
        while Instant::now() < until {
            let (room, cursor) =
                self.update(|state| (state.room(), state.queue.failed_cursor().clone()));
            let wanted = room
                .min(max.saturating_sub(count as usize))
                .min(TAKE_RECORDS_MAX);
            let Some((copies, is_at_end)) = self.read_copies(&cursor, wanted).await? else {
                break;
            };

            let records = copies.records.iter();
            let cursor = copies.cursor;
            let messages = records.map(|it| message(cursor.topic(), it)).collect();
            let request = Request::RedriveCopies {
                messages,
                cursor,
                is_at_end,
            };
            count += count_of(&self.call(request).await?);
            if is_at_end {
                break;
            }
        }

        Ok(self.redriven(count))
    }

    pub(super) async fn discard_failed(&self) -> Result<RedriveOutcome, GroupError> {
        let _lock = self.failed_lock.lock().await;
        let topic = self.state.lock().queue.settings().failed_topic.clone();
        let cursor = self.services.end_of(topic.as_ref()).await?;
        let reply = self.call(Request::DiscardFailed { cursor }).await?;
        Ok(self.redriven(count_of(&reply)))
    }

    /// Reads up to `max` records of the failed topic, and returns those that are this queue's remaining copies. The
    /// returned flag is true if the read reached the end of the topic. Returns `None` if there is nothing to read from.
    pub(super) async fn read_copies(
        &self,
        cursor: &Cursor,
        max: usize,
    ) -> Result<Option<(PollResponse, bool)>, FetchError> {
        let Some((own, failed)) = self.topics().filter(|_| max > 0) else {
            return Ok(None);
        };
        let cursor = if self.services.node.catalog().is_deleted(cursor.topic()) {
            &Cursor::awaiting()
        } else {
            cursor
        };

        let read = QueueRead {
            partitions: None,
            max_records: max,
            batch_records_max: 0,
            wait: Duration::ZERO,
            duplicates: DuplicatePolicy::Primary,
        };
        let (mut polled, _) = self.poll(&failed, cursor, read).await?;
        let is_at_end = polled.cursor == *cursor;
        if is_at_end && !polled.unavailable.is_empty() {
            return Err(FetchError::LeaderUnavailable(Outage::NoLeader));
        }

        polled
            .records
            .retain(|it| copy::is_of(self.name.as_str(), &own, &it.record));
        let state = self.state.lock();
        let topic = polled.cursor.topic();
        let log = |index| PartitionId { topic, index };
        polled
            .records
            .retain(|it| !state.queue.is_chosen(log(it.partition), it.offset));
        Ok(Some((polled, is_at_end)))
    }

    /// Returns the queue's topic and its failed topic, if it has both.
    fn topics(&self) -> Option<(TopicName, TopicName)> {
        let queue = &self.state.lock().queue;
        let failed = queue.settings().failed_topic.clone();
        queue.topic().cloned().zip(failed)
    }

    pub(super) fn redriven(&self, count: u64) -> RedriveOutcome {
        let summary = self.state.lock().queue.summary();
        let remaining = summary.open.failed + summary.totals.in_failed_topic;
        RedriveOutcome { count, remaining }
    }

    /// Copies one batch of failed messages, from `first` on. Also returns the start of the next batch, if there is one.
    async fn copy_some(&self, first: MessageNumber) -> (Option<MessageNumber>, Result<(), String>) {
        let failed = first_page(self.state.lock().queue.failed(first), TAKE_RECORDS_MAX);
        let Some((own, target)) = self.topics() else {
            return (None, Ok(()));
        };
        let Some(last) = failed.last() else {
            return (None, Ok(()));
        };
        if let Err(error) = self.services.check_failed_topic(Some(&target)) {
            return (None, Err(error.to_string()));
        }
        let next = Some(MessageNumber(last.lease.number.0 + 1));

        // Wait until the failures are on disk: the reply to an empty ack comes only after the pending writes. Otherwise
        // a failover could deliver a message again that already has a copy in the failed topic.
        if let Err(error) = self.answer(&[], Verdict::Ack).await {
            return (None, Err(error.to_string()));
        }

        let messages: Vec<_> = failed.iter().map(|it| it.message).collect();
        let mut copies = Vec::new();
        let mut missing = Vec::new();
        let mut result = Ok(());
        for (failed, lookup) in failed.iter().zip(self.look_up(&messages).await) {
            match lookup {
                RecordLookup::Found(it) => copies.push((
                    failed.lease,
                    copy::copy(self.name.as_str(), &own, failed, it),
                )),
                RecordLookup::Missing => missing.push(failed.lease),
                RecordLookup::Unavailable => result = Err(format!("topic '{own}' cannot be read")),
            }
        }
        self.feed(Input::Missing(missing));

        if !copies.is_empty()
            && let Err(error) = self.add_as_source(&target, &own).await
        {
            return (None, Err(error.to_string()));
        }

        match self.publish_copies(&target, &copies).await {
            Ok(()) => (next, result),
            Err(error)
                if error.code().is_transient() || matches!(error, PublishError::Topic(_)) =>
            {
                (None, Err(error.to_string()))
            }
            // Publish the copies one by one, so that a copy that the topic refuses does not hold back the others.
            Err(_) => {
                for one in copies.chunks(1) {
                    let published = self.publish_copies(&target, one).await;
                    if let Err(error) = published {
                        result = Err(error.to_string());
                    }
                }
                (next, result)
            }
        }
    }

    async fn add_as_source(&self, failed: &TopicName, own: &TopicName) -> Result<(), TopicError> {
        let topics = &self.services.topics;
        // The dead-letter topic may have been deleted. If so, create it again on behalf of the queue's tenant.
        let tenant = self.state.lock().tenant().clone();
        let failed = Box::pin(topics.topic_to_publish(failed, Permit::Node));
        let failed = on_behalf_of(tenant, failed).await?;
        topics.add_failed_source(&failed, own).await
    }

    async fn publish_copies(
        &self,
        topic: &TopicName,
        copies: &[(Lease, Record)],
    ) -> Result<(), PublishError> {
        if copies.is_empty() {
            return Ok(());
        }
        let records = copies.iter().map(|(_, record)| record.clone()).collect();
        let service = &self.services.publish;
        let publish = Publish::new(topic, records);
        let published = service.publish_each(publish, Acks::Usual, Permit::Node);
        let published = published.await?;
        let receipts = copies.iter().zip(&published.receipts);
        let stored = receipts.filter_map(|((lease, _), receipt)| receipt.as_ref().map(|_| *lease));
        self.feed(Input::Copied(stored.collect()));
        published.refusal.map_or(Ok(()), Err)
    }
}

impl QueueService {
    /// Rejects a compacted failed topic, which would keep only one failed message per key. Also rejects a topic that
    /// stamps records with their publisher, because a copy keeps the headers of the original message.
    pub(super) fn check_failed_topic(&self, topic: Option<&TopicName>) -> Result<(), QueueError> {
        match topic.and_then(|it| self.topics.by_name(it)) {
            Some(topic) if self.node.catalog().is_compacted(topic.id) => {
                Err(QueueError::FailedTopic(format!(
                    "'{}' is compacted, so it would keep only one failed message of each key",
                    topic.name
                )))
            }
            Some(topic) if self.topics.stamps_publisher(&topic) => {
                Err(QueueError::FailedTopic(format!(
                    "'{}' stamps its records with their publisher, so it takes no copies from other topics",
                    topic.name
                )))
            }
            _ => Ok(()),
        }
    }

    /// Returns the current end of a topic. Fails unless all its leaders respond.
    pub(super) async fn end_of(&self, topic: Option<&TopicName>) -> Result<Cursor, FetchError> {
        let Some(topic) = topic else {
            return Ok(Cursor::awaiting());
        };
        let end = self.resolve(topic, ReadStart::Latest).await?;
        if end.positions().iter().any(|(_, at)| is_unresolved(*at)) {
            Err(FetchError::LeaderUnavailable(Outage::NoLeader))
        } else {
            Ok(end)
        }
    }
}

/// Returns the first messages, up to `max` and up to the size limit of a take.
pub(super) fn first_page(
    messages: impl Iterator<Item = OpenMessage>,
    max: usize,
) -> Vec<OpenMessage> {
    let mut bytes = 0;
    let fits = |it: &OpenMessage| {
        let is_below = bytes < TAKE_BYTES_MAX;
        bytes += it.message.bytes as usize;
        is_below
    };
    messages.take(max).take_while(fits).collect()
}

pub(super) const fn count_of(answer: &QueueReply) -> u64 {
    match answer {
        QueueReply::Count(count) => *count,
        _ => 0,
    }
}

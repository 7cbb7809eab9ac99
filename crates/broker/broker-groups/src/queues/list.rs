//! Lists a queue's open messages, the copies in its failed topic, and its idle workers.

use broker_api::error::{GroupError, QueueError};
use broker_api::{Delivered, MessagePage, MessageQuery, MessageState, QueueMessage};
use model::limits::TAKE_BYTES_MAX;
use queue::{MessageNumber, OpenMessage};
use sorted::SortedSet;
use tokio::time::Instant;
use wire::Cursor;

use super::failed::{SEARCH_TIME_MAX, first_page};
use super::records::{RecordLookup, kept};
use super::{QueueHost, copy};

const IDLE_WORKERS_MAX: usize = 100;

impl QueueHost {
    /// Returns the names of the workers that have waited longest, sorted.
    pub(super) fn idle_workers(&self) -> Vec<String> {
        let state = self.state.lock();
        let named = state.queue.waiting_workers().filter(|it| !it.is_empty());
        let names = SortedSet::from_iter(named.take(IDLE_WORKERS_MAX).map(str::to_owned));
        names.into_iter().collect()
    }

    /// Returns a page. Its `next` is the number of an open message, or a cursor in the failed topic.
    pub(super) async fn list(&self, query: &MessageQuery) -> Result<MessagePage, GroupError> {
        let (topic, copies) = {
            let queue = &self.state.lock().queue;
            (queue.topic().cloned(), queue.failed_cursor().clone())
        };
        let mut page = MessagePage {
            topic,
            ..MessagePage::default()
        };
        let after = query.after.as_deref().unwrap_or("0");
        let copies = match after.parse().map(MessageNumber) {
            Ok(first) => {
                self.list_open(&mut page, first, query).await;
                copies
            }
            Err(_) => after.parse().map_err(|_| QueueError::InvalidPage)?,
        };
        if page.next.is_none() && query.state == Some(MessageState::Failed) {
            self.list_copies(&mut page, copies, query.max).await?;
        }
        Ok(page)
    }

    async fn list_open(&self, page: &mut MessagePage, first: MessageNumber, query: &MessageQuery) {
        let open = {
            let mut state = self.state.lock();
            // Advance the queue's clock, which has not moved since its last input.
            self.handle(&mut state, queue::Input::Tick);
            let queue = &state.queue;
            let open = first_page(queue.messages(first, query.state), query.max);
            let after = open.last().map(|it| MessageNumber(it.lease.number.0 + 1));
            let next = queue.messages(after.unwrap_or(first), query.state).next();
            page.next = next.map(|it| it.lease.number.0.to_string());
            open
        };
        let messages: Vec<_> = open.iter().map(|it| it.message).collect();
        for (open, lookup) in open.into_iter().zip(self.look_up(&messages).await) {
            page.messages.push(described(open, lookup));
        }
    }

    async fn list_copies(
        &self,
        page: &mut MessagePage,
        mut cursor: Cursor,
        max: usize,
    ) -> Result<(), GroupError> {
        let until = Instant::now() + SEARCH_TIME_MAX;
        let mut bytes = 0;
        // When the page is full, read one more record to learn whether this is the last page.
        while let Some((copies, false)) = self
            .read_copies(&cursor, (max - page.messages.len()).max(1))
            .await?
        {
            let is_full = page.messages.len() == max || bytes >= TAKE_BYTES_MAX;
            if is_full || Instant::now() >= until {
                page.next = Some(cursor.encode());
                break;
            }
            for found in &copies.records {
                bytes += found.record.size();
                page.messages.push(copy::describe(Delivered {
                    record: kept(&found.record),
                    ..*found
                }));
            }
            cursor = copies.cursor;
        }
        Ok(())
    }
}

fn described(open: OpenMessage, lookup: RecordLookup) -> QueueMessage {
    let (partition, offset, record) = match lookup {
        RecordLookup::Found(it) => (it.partition, it.offset, Some(it.record)),
        _ => (open.message.partition.index, open.message.offset, None),
    };
    QueueMessage {
        partition,
        offset,
        record,
        state: open.state,
        attempts: open.attempts,
        consumer: copy::consumer_of(&open),
        reason: open.reason.as_deref().map(str::to_owned),
        remaining: open.remaining,
        is_in_failed_topic: false,
    }
}

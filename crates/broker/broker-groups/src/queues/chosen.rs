//! Redrives or discards the messages that an operator has chosen by partition and offset.

use broker_api::Disposal;
use broker_api::error::{GroupError, QueueError};
use broker_remote::version::VERSION_OF_PARKING;
use model::limits::TAKE_RECORDS_MAX;
use model::{Offset, PartitionIndex};
use queue::{Message, MessageNumber, Request};
use sorted::SortedSet;
use tokio::time::Instant;

use super::failed::{SEARCH_TIME_MAX, count_of, first_page};
use super::reader::message;
use super::records::RecordLookup;
use super::{QueueHost, copy};
use crate::message::queues::{DisposalOutcome, DisposalRequest};

type Positions = SortedSet<(PartitionIndex, Offset)>;

impl QueueHost {
    /// Redrives or discards the chosen messages. Looks among the open messages first, then searches the failed topic
    /// for a few seconds.
    pub(super) async fn dispose(
        &self,
        mut choice: DisposalRequest,
    ) -> Result<DisposalOutcome, GroupError> {
        let _lock = self.failed_lock.lock().await;
        let mut wanted: Positions = SortedSet::from_iter(choice.messages.drain(..));
        let (open, start) = match &choice.after {
            None => (
                self.find_open(&mut wanted).await,
                self.state.lock().queue.failed_cursor().clone(),
            ),
            Some(after) => (
                Vec::new(),
                after.parse().map_err(|_| QueueError::InvalidPage)?,
            ),
        };

        let mut copies = Vec::new();
        let mut cursor = start;
        let until = Instant::now() + SEARCH_TIME_MAX;
        while !wanted.is_empty() && Instant::now() < until {
            let Some((found, false)) = self.read_copies(&cursor, TAKE_RECORDS_MAX).await? else {
                wanted.clear();
                break;
            };
            cursor = found.cursor;
            let chosen = found
                .records
                .iter()
                .filter(|it| wanted.remove(&copy::original_position(it)));
            copies.extend(chosen.map(|it| message(cursor.topic(), it)));
        }

        let count = self.submit_choice(choice.disposal, open, copies).await?;
        choice.messages = wanted.into_iter().collect();
        choice.after = Some(cursor.encode());
        let rest = (!choice.messages.is_empty()).then_some(choice);
        Ok(DisposalOutcome {
            done: self.redriven(count),
            rest,
        })
    }

    async fn submit_choice(
        &self,
        disposal: Disposal,
        open: Vec<MessageNumber>,
        copies: Vec<Message>,
    ) -> Result<u64, GroupError> {
        if !copies.is_empty() {
            self.services.require_version(VERSION_OF_PARKING).await?;
            self.pass_chosen_copies().await?;
        }
        let request = Request::Dispose {
            disposal,
            open,
            copies,
        };
        Ok(count_of(&self.call(request).await?))
    }

    /// Advances the queue's cursor in the failed topic to the oldest copy that is neither redriven nor discarded.
    ///
    /// The queue remembers each redriven or discarded copy after that cursor, and can then forget those that it has
    /// passed.
    async fn pass_chosen_copies(&self) -> Result<(), GroupError> {
        let mut cursor = self.state.lock().queue.failed_cursor().clone();
        let mut max = TAKE_RECORDS_MAX;
        let until = Instant::now() + SEARCH_TIME_MAX;
        while Instant::now() < until
            && let Some((found, false)) = self.read_copies(&cursor, max).await?
        {
            if found.records.is_empty() {
                cursor = found.cursor;
            } else {
                max /= 4;
            }
        }
        self.call(Request::RedriveCopies {
            messages: Vec::new(),
            cursor,
            is_at_end: false,
        })
        .await
        .map(drop)
    }

    /// Removes the positions of open messages from `wanted`, and returns their numbers.
    async fn find_open(&self, wanted: &mut Positions) -> Vec<MessageNumber> {
        let Some(chain) = self.chain() else {
            return Vec::new();
        };
        let mut numbers = Vec::new();
        wanted.retain(|(index, offset)| {
            let queue = &self.state.lock().queue;
            let before = numbers.len();
            let logs = chain.log_ids_of(*index).into_iter();
            numbers.extend(logs.flat_map(|log| queue.numbers_at(log, *offset)));
            numbers.len() == before
        });

        // A message that was redriven from the failed topic is open under the position of its copy there. Its original
        // position is stored only in the copy's headers, so the record must be read.
        let is_copy = |it: &Message| !chain.contains(it.partition.topic);
        let mut first = MessageNumber::default();
        while !wanted.is_empty() {
            let page = {
                let queue = &self.state.lock().queue;
                let open = queue.messages(first, None);
                first_page(open.filter(|it| is_copy(&it.message)), TAKE_RECORDS_MAX)
            };
            let Some(last) = page.last() else { break };
            first = MessageNumber(last.lease.number.0 + 1);

            let messages = Vec::from_iter(page.iter().map(|it| it.message));
            for (open, lookup) in page.iter().zip(self.look_up(&messages).await) {
                if matches!(lookup, RecordLookup::Found(it) if wanted.remove(&(it.partition, it.offset)))
                {
                    numbers.push(open.lease.number);
                }
            }
        }
        numbers
    }
}

//! Fills a subscription's buffer, from the shared feed or with a poll of its own, and keeps its group membership alive.

use std::future::pending;
use std::time::Duration;

use broker::GroupError;
use futures_util::future::BoxFuture;
use listener::PIECE_BYTES;
use memory::{Evictable, Reservation};
use model::limits::HEARTBEAT_INTERVAL_MAX;
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use super::feed::{FeedOutcome, Subscriber};
use super::page::{Page, Position};
use super::source::PollTemplate;
use super::{CURSOR_PER_RECORD_PARTITIONS_MAX, Delivery, Subscription};

/// Maximum number of records that are prefetched and buffered for the client.
const PREFETCH_RECORDS_MAX: usize = 1024;
/// The pause between two polls of several topics is this time multiplied by the number of entries in the cursor.
///
/// The pause limits how often a long cursor is sent: the records that arrive during a pause share the next cursor.
/// There is no pause if the records are larger than the cursor.
const CURSOR_INTERVAL_PER_ENTRY: Duration = Duration::from_micros(100);
const CURSOR_INTERVAL_MAX: Duration = Duration::from_millis(200);
/// The approximate length of one entry in a cursor of several topics.
const CURSOR_ENTRY_BYTES: usize = 16;
/// Maximum wait of a poll while partitions are unavailable, so that their recovery is noticed soon.
const UNAVAILABLE_RECHECK_INTERVAL: Duration = Duration::from_secs(2);

impl Subscription {
    /// Waits until [`pop_encoded`](Self::pop_encoded) or [`pop`](Self::pop) can return an item. Returns false if `wait`
    /// elapses first, or if the group assignment changes. Cancel safe.
    pub async fn fill(&mut self, wait: Duration) -> Result<bool, GroupError> {
        self.door.budget().take_turns(&mut self.sent).await;
        if self.has_more() {
            return Ok(true);
        }

        let until = Instant::now() + wait;
        if let Some(is_filled) = self.fill_from_feed(until).await? {
            return Ok(is_filled);
        }

        if self.next_poll > Instant::now() {
            Box::pin(sleep_until(self.next_poll.min(until))).await;
        }
        self.prefetch(until.saturating_duration_since(Instant::now()))
            .await?;

        // Only an unfiltered read of one whole topic, outside a group, can use the shared feed.
        if let (PollTemplate::Topic(poll, options), None) = (&self.source, &self.subscriber)
            && let Position::One(end) = &self.end
            && poll.partitions.is_none()
            && self.filter.is_none()
        {
            self.subscriber = Some(Subscriber::new(
                &self.door,
                poll.topic.clone(),
                *options,
                end,
            ));
        }
        Ok(self.has_more())
    }

    /// Sends group heartbeats while the client is not reading. Completes only if a heartbeat fails. Cancel safe.
    pub async fn keep_membership(&mut self) -> GroupError {
        let Some(session_timeout) = self.source.session_timeout() else {
            return pending().await;
        };
        let interval = (session_timeout / 3).min(HEARTBEAT_INTERVAL_MAX);
        loop {
            sleep_until(self.polled + interval).await;
            if let Err(error) = self.heartbeat().await {
                return error;
            }
        }
    }

    /// Sends a heartbeat in the form of a poll, which also takes part in rebalances. A record that the poll returns is dropped,
    /// and read again later.
    fn heartbeat(&mut self) -> BoxFuture<'_, Result<(), GroupError>> {
        Box::pin(async {
            let poll = self
                .source
                .poll(&self.door, &self.end, None, 1, Duration::ZERO);
            let page = poll.await?;
            if !page.awaits_assignment() && page.assignment != self.assignment {
                // The prefetched records may now belong to another member.
                self.prefetched = Evictable::gone();
                self.end.clone_from(&self.cursor);
            }
            self.polled = Instant::now();
            Ok(())
        })
    }

    /// Waits for items from the shared feed, with the same result as [`fill`](Self::fill). Returns `None` if the
    /// subscription must poll without the feed.
    fn fill_from_feed(
        &mut self,
        until: Instant,
    ) -> BoxFuture<'_, Result<Option<bool>, GroupError>> {
        Box::pin(async move {
            while let (Some(subscriber), Position::One(cursor)) = (&self.subscriber, &self.cursor)
                && self.unavailable.is_empty()
            {
                let page = match subscriber.next(cursor, until).await? {
                    FeedOutcome::Encoded => return Ok(Some(true)),
                    FeedOutcome::Timeout => return Ok(Some(false)),
                    FeedOutcome::Alone => break,
                    FeedOutcome::Page(page) => page,
                };
                let Some(memory) = self.door.budget().response_memory_now(page.memory_cost())
                else {
                    break;
                };
                subscriber.deliver(&page)?;
                self.accept(page, memory);
                if self.has_more() {
                    return Ok(Some(true));
                }
            }
            Ok(None)
        })
    }

    /// Polls, and reserves memory for the records. If no memory is free, drops the records, waits for memory and polls
    /// again.
    fn prefetch(&mut self, mut wait: Duration) -> BoxFuture<'_, Result<(), GroupError>> {
        if !self.unavailable.is_empty() {
            wait = wait.min(UNAVAILABLE_RECHECK_INTERVAL);
        }

        Box::pin(async move {
            let mut memory = None;
            loop {
                let door = &self.door;
                let budget = self.door.budget();
                let bytes = {
                    let filter = self.filter.as_deref();
                    let poll =
                        (self.source).poll(door, &self.cursor, filter, PREFETCH_RECORDS_MAX, wait);
                    let page = poll.await?;
                    let bytes = page.memory_cost();

                    let enough = bytes.min(budget.memory().answers.bytes_max());
                    let taken = memory
                        .take()
                        .filter(|it: &Reservation| it.bytes() >= enough);
                    if let Some(memory) = taken.or_else(|| budget.response_memory_now(bytes)) {
                        self.accept(page, memory);
                        return Ok(());
                    }
                    bytes
                };

                memory = Some(budget.response_memory(bytes).await);
            }
        })
    }

    /// Buffers a page, and moves the cursor to the position before its items.
    fn accept(&mut self, page: Page, memory: Reservation) {
        self.polled = Instant::now();
        if page.memory_cost() < PIECE_BYTES {
            self.sent = 0;
        }
        self.next_poll = self.polled + pause_after(&page);

        if page.awaits_assignment() {
            if matches!(self.cursor, Position::Unknown) {
                self.cursor = page.end;
            }
            return;
        }

        if let (PollTemplate::Topic(poll, _), Position::One(old), Position::One(new)) =
            (&mut self.source, &mut self.cursor, &page.end)
            && new.topic() != old.topic()
        {
            // The topic id has changed: the topic was created, recreated, or changed its mode. Read the new topic from
            // its start. After a change of mode, drop the selection of partitions, because they may no longer exist.
            let is_new = !self.door.client().has_topic(old) || new.awaits_topic();
            *old = Cursor::new(new.topic(), []).with_snapshot(new.snapshot().cloned());
            poll.partitions = poll.partitions.take().filter(|_| is_new);
        }

        match page.start {
            _ if page.items.is_empty() => self.cursor.clone_from(&page.end),
            Some(start) => self.cursor = start,
            None => {}
        }
        self.assignment = page.assignment;
        self.end = page.end;
        self.runs = page.runs;
        self.prefetched = self.door.budget().keep_in(memory, page.items);

        let unavailable: Vec<_> = page
            .unavailable
            .iter()
            .map(|(name, it)| (name.clone(), it.partition))
            .collect();
        if self.unavailable != unavailable {
            self.unavailable = unavailable;
            self.availability_change = Some(Delivery::Unavailable(page.unavailable));
        }
    }
}

/// Returns the time to wait before the next poll, so that a long cursor is not sent after every single record.
fn pause_after(page: &Page) -> Duration {
    match page.end {
        Position::Several(_, entries)
            if entries > CURSOR_PER_RECORD_PARTITIONS_MAX
                && (1..entries * CURSOR_ENTRY_BYTES).contains(&page.memory_cost()) =>
        {
            let entries = u32::try_from(entries).unwrap_or(u32::MAX);
            CURSOR_INTERVAL_MAX.min(CURSOR_INTERVAL_PER_ENTRY * entries)
        }
        _ => Duration::ZERO,
    }
}

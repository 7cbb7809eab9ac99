//! The group consumer: a [`GroupMember`] that a background task keeps polling.

use std::sync::Arc;
use std::time::Duration;

use http_api::PollAnswer;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::membership::parse_cursor;
use super::received::ReceivedOffsets;
use super::{
    ConsumerBuilder, GroupMember, Membership, POLL_WAIT, POLL_WAIT_BRIEF, PollCursors, Selection,
    Start, record_gaps,
};
use crate::error::topic_name;
use crate::{Backoff, CallError, Client, Error, Gap, ReceivedMessage, Transacted, Transaction};

const RECORDS_MAX: u64 = 500;
/// The longest retry period of a commit, which covers the failover of the coordinator.
const COMMIT_RETRY_MAX: Duration = Duration::from_secs(30);

/// A member of a consumer group. The members share the topic's partitions, and each message is processed at least once.
///
/// A background task sends heartbeats, so processing may take any length of time. After processing, call
/// [`mark_processed`](Self::mark_processed) or [`commit`](Self::commit): a rebalance moves a partition only after its
/// received messages are committed.
///
/// [`close`](Self::close) commits and leaves the group. Dropping the consumer does the same in the background, without
/// reporting errors, if the runtime keeps running.
#[derive(Debug)]
pub struct GroupConsumer {
    driver: Arc<Driver>,
    task: Option<JoinHandle<()>>,
    is_closed: bool,
}

/// The part of a [`GroupConsumer`] that it shares with its task.
#[derive(Debug)]
struct Driver {
    client: Client,
    membership: Membership,
    retry_for: Duration,
    state: Mutex<State>,
    /// Wakes `recv` when there are records or an error.
    filled: Notify,
    /// Wakes the task when `recv` has taken the last record or the error.
    drained: Notify,
}

#[derive(Debug)]
struct State {
    member: GroupMember,
    gaps: Vec<Gap>,
    /// The poll error for `recv` to return. Only heartbeats are sent until then.
    error: Option<CallError>,
    /// The error that revoked this member's uncommitted messages, such as a rebalance. `commit` returns it.
    lost: Option<CallError>,
    received: ReceivedOffsets,
    /// The number of failed transactions. A poll that began before such a failure has read from the wrong position, so its
    /// response is discarded.
    restarts: u64,
}

impl ConsumerBuilder {
    /// Joins a consumer group, and waits for the rebalance. With [`Start::Latest`], also waits for the leaders of
    /// partitions without a commit.
    pub async fn join(self, group: &str) -> Result<GroupConsumer, Error> {
        self.check_for_group()?;
        let mut end_probe = (self.start == Some(Start::Latest)).then(|| self.clone());

        let membership = Membership {
            from: self.start.unwrap_or(Start::Earliest).to_query(),
            session_timeout: self.session_timeout,
            ..Membership::new(
                group,
                self.member_name.unwrap_or_else(Membership::unique_name),
            )
        };
        let state = State {
            member: GroupMember::new(Selection::One(topic_name(&self.topic)?), membership.clone()),
            gaps: Vec::new(),
            error: None,
            lost: None,
            received: ReceivedOffsets::default(),
            restarts: 0,
        };
        let driver = Arc::new(Driver {
            client: self.client,
            membership,
            retry_for: self.retry_for,
            state: Mutex::new(state),
            filled: Notify::new(),
            drained: Notify::new(),
        });

        // Created before the first poll, so that a cancelled join leaves the group.
        let mut consumer = GroupConsumer {
            driver: Arc::clone(&driver),
            task: None,
            is_closed: false,
        };

        while driver.state.lock().member.progress.fetched.is_none() {
            let lacks_position = driver.fetch().await?;
            // The coordinator skips a new partition whose leader is down, and would later start it at a newer end.
            if let Some(probe) = end_probe.take_if(|_| lacks_position) {
                probe.subscribe().await?;
                driver.state.lock().member.rewind();
            }
        }

        driver.client.discover_servers().await;
        consumer.task = Some(tasks::spawn(async move { driver.run().await }));
        Ok(consumer)
    }
}

impl GroupConsumer {
    /// Waits for the next message. Cancel safe: no message is lost if the future is dropped. May be called again after an
    /// error.
    pub async fn recv(&mut self) -> Result<ReceivedMessage, Error> {
        tokio::task::coop::consume_budget().await;
        loop {
            if let Some(result) = self.driver.next_message() {
                return Ok(result?);
            }
            if self.task.as_ref().is_none_or(JoinHandle::is_finished) {
                return Err(Error::Stopped);
            }
            self.driver.filled.notified().await;
        }
    }

    /// Marks all received messages as processed. The background task commits them, usually within a second.
    pub fn mark_processed(&mut self) {
        let mut state = self.driver.state.lock();
        state.received = ReceivedOffsets::default();
        state.member.progress.finish();
    }

    /// Marks all received messages as processed, and waits until they are committed. Fails with
    /// [`Rebalanced`](crate::ErrorCode::Rebalanced) or [`NotAMember`](crate::ErrorCode::NotAMember) if the group has
    /// given them to another member. The consumer then rejoins automatically. Messages of a deleted topic need no
    /// commit.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.mark_processed();
        self.driver.commit_with_retries().await
    }

    /// Publishes a transaction's messages and commits all received messages, all or nothing. So each message is processed
    /// exactly once. Fails with [`CommitConflict`](crate::ErrorCode::CommitConflict) or
    /// [`Rebalanced`](crate::ErrorCode::Rebalanced) if another member has got them.
    ///
    /// After any error, or if the future is dropped, the consumer continues at the group's commits: discard the results,
    /// and continue to receive.
    pub async fn transact(&mut self, transaction: Transaction) -> Result<Transacted, Error> {
        let driver = &self.driver;
        let mut restart = RewindGuard(Some(&self.driver));
        // Commit the finished messages first, because the transaction's commit must begin at the group's stored position.
        driver.commit_with_retries().await?;
        let commit = driver
            .state
            .lock()
            .received
            .commit(&driver.membership.group)?;
        let transacted = driver
            .client
            .transact(transaction.committing(commit))
            .await?;
        restart.0 = None;
        let mut state = driver.state.lock();
        state.received = ReceivedOffsets::default();
        // Mark the positions as committed, so that no plain commit is sent for them. It could arrive after the next transaction,
        // and undo that transaction's commit.
        let progress = &mut state.member.progress;
        progress.finish();
        progress.committed(progress.uncommitted().cloned());
        Ok(transacted)
    }

    /// Returns the offset ranges skipped since the last call, because their messages were deleted or damaged.
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.driver.state.lock().gaps)
    }

    /// Commits the messages marked as processed, and leaves the group. Other members receive the remaining messages. Does not
    /// retry, so it returns soon during an outage.
    pub async fn close(mut self) -> Result<(), Error> {
        let result = self.driver.leave(self.task.take()).await;
        self.is_closed = true;
        Ok(result?)
    }
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        let driver = Arc::clone(&self.driver);
        let task = self.task.take();
        task.iter().for_each(JoinHandle::abort);
        if let (false, Ok(runtime)) = (self.is_closed, Handle::try_current()) {
            runtime.spawn(async move { driver.leave(task).await });
        }
    }
}

/// A guard that rewinds the consumer to the group's committed offsets when it is dropped, unless it was emptied.
struct RewindGuard<'a>(Option<&'a Driver>);

impl Drop for RewindGuard<'_> {
    fn drop(&mut self) {
        if let Some(driver) = self.0 {
            let mut state = driver.state.lock();
            state.member.rewind();
            state.received = ReceivedOffsets::default();
            state.restarts += 1;
            driver.drained.notify_one();
        }
    }
}

impl Driver {
    async fn run(&self) {
        let interval = self.membership.heartbeat_interval();
        loop {
            let has_undelivered = {
                let state = self.state.lock();
                state.error.is_some() || !state.member.buffered().is_empty()
            };
            if has_undelivered {
                if timeout(interval, self.drained.notified()).await.is_err() {
                    self.heartbeat().await;
                }
            } else {
                if let Err(error) = self.fetch().await {
                    self.state.lock().error = Some(error);
                }
                self.filled.notify_one();
            }
        }
    }

    /// Polls until the buffer is refilled or the long poll ends, retrying transient errors. Returns whether an assigned
    /// partition has no position yet.
    async fn fetch(&self) -> Result<bool, CallError> {
        let mut backoff = Backoff::lasting(self.retry_for);
        let mut is_retry = false;
        loop {
            let ((request, sent), restarts) = {
                let State {
                    member, restarts, ..
                } = &*self.state.lock();
                let is_idle = member.progress.fetched.is_some()
                    && member.progress.processing_since().is_none();
                let wait = if is_idle && !is_retry {
                    POLL_WAIT
                } else {
                    POLL_WAIT_BRIEF
                };
                (
                    member.poll(RECORDS_MAX, self.client.poll_wait(wait)),
                    *restarts,
                )
            };

            let error = match self.client.ask::<PollAnswer<'static>>(&request).await {
                Ok(mut response) => {
                    let has_only_duplicates = {
                        let mut state = self.state.lock();
                        if state.restarts != restarts {
                            continue;
                        }
                        record_gaps(&mut state.gaps, std::mem::take(&mut response.gaps));
                        state.member.on_records(sent, &mut response)?
                    };
                    if has_only_duplicates {
                        sleep(POLL_WAIT_BRIEF).await;
                    }

                    let assigned: usize = response
                        .assignment
                        .into_iter()
                        .flatten()
                        .map(|(_, partitions)| partitions.len())
                        .sum();
                    return Ok(parse_cursor(&response.cursor)?.positions().len() < assigned);
                }
                Err(error) => error,
            };

            if self.state.lock().recover(&sent, &error) {
                continue;
            }
            is_retry = true;
            if !(error.is_transient() && backoff.pause(&error).await) {
                return Err(error);
            }
        }
    }

    async fn heartbeat(&self) {
        let (request, sent) = self.state.lock().member.poll(1, Duration::ZERO);
        let response = self.client.ask::<PollAnswer<'static>>(&request).await;
        let mut state = self.state.lock();
        match &response {
            Ok(_) => state.member.on_heartbeat(sent, &response),
            Err(error) => drop(state.recover(&sent, error)),
        }
    }

    fn next_message(&self) -> Option<Result<ReceivedMessage, CallError>> {
        let mut state = self.state.lock();
        if let Some(error) = state.error.take() {
            self.drained.notify_one();
            return Some(Err(error));
        }
        let mut up_to = state.member.progress.last_offered()?;
        let record = state.member.pop(&mut up_to)?;
        if let Some(id) = state.member.topics.partition_of(&record) {
            state.received.add(id, record.offset);
        }
        state.member.progress.deliver(up_to);
        state.lost = None;
        if state.member.buffered().is_empty() {
            self.drained.notify_one();
        }
        Some(ReceivedMessage::from_json(record))
    }

    async fn commit_with_retries(&self) -> Result<(), Error> {
        let mut backoff = Backoff::lasting(self.retry_for.min(COMMIT_RETRY_MAX));
        loop {
            match self.commit().await {
                Err(error) if error.is_transient() && backoff.pause(&error).await => {}
                result => return Ok(result?),
            }
        }
    }

    async fn commit(&self) -> Result<(), CallError> {
        let (poll, positions, cursor) = {
            let mut state = self.state.lock();
            state.lost.take().map_or(Ok(()), Err)?;
            let (poll, sent) = state.member.poll(1, Duration::ZERO);
            let Some(positions) = sent.commit else {
                return Ok(());
            };
            let cursor = state.member.topics.commit_cursor(&positions);
            (poll, positions, cursor)
        };
        match self.membership.commit(&self.client, cursor).await {
            // The server rejects a commit request that names a revoked partition. A poll can still carry that commit.
            Err(error) if error.is_membership_lost() => drop(self.client.call_bytes(&poll).await?),
            Err(error) if error.is_stale_cursor() => {}
            result => result?,
        }
        self.state.lock().member.progress.committed(Some(positions));
        Ok(())
    }

    async fn leave(&self, task: Option<JoinHandle<()>>) -> Result<(), CallError> {
        // Stop the poll task first: a poll that arrived after the leave request would make the member rejoin.
        if let Some(task) = task {
            task.abort();
            let _ = task.await;
        }
        let (topics, positions) = {
            let member = &self.state.lock().member;
            (
                member.topics.clone(),
                member.progress.uncommitted().cloned(),
            )
        };
        let client = &self.client;
        let membership = &self.membership;
        let committed = match &positions {
            Some(positions) => membership.commit_last(client, &topics, positions).await,
            None => Ok(()),
        };
        // The offsets of a deleted topic need no commit.
        let committed = committed.or_else(|it| it.is_stale_cursor().then_some(()).ok_or(it));
        committed.and(membership.leave(client).await)
    }
}

impl State {
    fn recover(&mut self, sent: &PollCursors, error: &CallError) -> bool {
        let progress = &self.member.progress;
        if error.is_membership_lost()
            && (progress.processing_since().is_some() || progress.uncommitted().is_some())
        {
            self.lost = Some(error.clone());
        }
        self.member.recover(sent, error)
    }
}

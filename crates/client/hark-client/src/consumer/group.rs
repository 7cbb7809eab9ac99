//! The group consumer: a [`MemberDriver`] that a background task keeps fetching.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::membership::parse_cursor;
use super::received::ReceivedOffsets;
use super::{
    ConsumerBuilder, FetchResponse, GroupMember, MemberDriver, MemberEvent, Membership, POLL_WAIT,
    POLL_WAIT_BRIEF, PollPlan, Selection, Start, record_gaps,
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
    core: Arc<ConsumerCore>,
    task: Option<JoinHandle<()>>,
    is_closed: bool,
}

/// The part of a [`GroupConsumer`] that it shares with its task.
#[derive(Debug)]
struct ConsumerCore {
    client: Client,
    group: String,
    retry_for: Duration,
    state: Mutex<ConsumerState>,
    /// Wakes `recv` when there are records or an error.
    filled: Notify,
    /// Wakes the task when `recv` has taken the last record or the error.
    drained: Notify,
}

#[derive(Debug)]
struct ConsumerState {
    driver: MemberDriver,
    gaps: Vec<Gap>,
    /// The poll error for `recv` to return. Only heartbeats are sent until then.
    error: Option<CallError>,
    /// The poll error that showed that this member has lost its partitions while it had uncommitted messages. `commit`
    /// returns it, unless another message is received first.
    lost: Option<CallError>,
    received: ReceivedOffsets,
}

/// The result of one poll of the background task.
enum PollOutcome {
    /// A fetch has ended. `lacks_position` is true if an assigned partition has no position yet.
    Fetched { lacks_position: bool },
    /// The poll was a heartbeat, or the member must fetch again.
    NotFetched,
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
        let member = GroupMember::new(Selection::One(topic_name(&self.topic)?), membership);
        let state = ConsumerState {
            driver: MemberDriver::new(self.client.clone(), member),
            gaps: Vec::new(),
            error: None,
            lost: None,
            received: ReceivedOffsets::default(),
        };
        let core = Arc::new(ConsumerCore {
            client: self.client,
            group: group.to_owned(),
            retry_for: self.retry_for,
            state: Mutex::new(state),
            filled: Notify::new(),
            drained: Notify::new(),
        });

        // Created before the first poll, so that a cancelled join leaves the group.
        let mut consumer = GroupConsumer {
            core: Arc::clone(&core),
            task: None,
            is_closed: false,
        };

        while core.state.lock().driver.member.progress.fetched.is_none() {
            let lacks_position = core.fetch().await?;
            // If a partition has no commit and its leader is down, the coordinator cannot resolve `latest` yet.
            // Resolving it after `join` has returned would skip the messages published in between. So wait for all
            // leaders, which `subscribe` does, and then fetch again.
            if let Some(probe) = end_probe.take_if(|_| lacks_position) {
                probe.subscribe().await?;
                core.state.lock().driver.rewind();
            }
        }

        core.client.discover_servers().await;
        consumer.task = Some(tasks::spawn(async move { core.run().await }));
        Ok(consumer)
    }
}

impl GroupConsumer {
    /// Waits for the next message. Cancel safe: no message is lost if the future is dropped. May be called again after an
    /// error.
    pub async fn recv(&mut self) -> Result<ReceivedMessage, Error> {
        tokio::task::coop::consume_budget().await;
        loop {
            if let Some(result) = self.core.next_message() {
                return Ok(result?);
            }
            if self.task.as_ref().is_none_or(JoinHandle::is_finished) {
                return Err(Error::Stopped);
            }
            self.core.filled.notified().await;
        }
    }

    /// Marks all received messages as processed. The background task commits them, usually within a second.
    pub fn mark_processed(&mut self) {
        let mut state = self.core.state.lock();
        state.received = ReceivedOffsets::default();
        state.driver.member.progress.finish();
    }

    /// Marks all received messages as processed, and waits until they are committed. Fails with
    /// [`Rebalanced`](crate::ErrorCode::Rebalanced) or [`NotAMember`](crate::ErrorCode::NotAMember) if the group has
    /// given them to another member. The consumer then rejoins automatically. Messages of a deleted topic need no
    /// commit.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.mark_processed();
        self.core.commit_with_retries().await
    }

    /// Publishes a transaction's messages and commits all received messages, all or nothing.
    ///
    /// So each message is processed exactly once. Fails with [`CommitConflict`](crate::ErrorCode::CommitConflict) or
    /// [`Rebalanced`](crate::ErrorCode::Rebalanced) if the group has given the received messages to another member.
    ///
    /// After any error, or if the future is dropped, the consumer restarts from the group's committed offsets. Discard
    /// whatever was computed from the received messages, and continue to receive.
    pub async fn transact(&mut self, transaction: Transaction) -> Result<Transacted, Error> {
        let core = &self.core;
        let mut restart = RewindGuard(Some(&self.core));
        // Commit the finished messages first, because the transaction's commit must begin at the group's stored position.
        core.commit_with_retries().await?;
        let commit = core.state.lock().received.commit(&core.group)?;
        let transacted = core.client.transact(transaction.committing(commit)).await?;
        restart.0 = None;
        let mut state = core.state.lock();
        state.received = ReceivedOffsets::default();
        // Mark the positions as committed, so that no plain commit is sent for them. It could arrive after the next transaction,
        // and undo that transaction's commit.
        let progress = &mut state.driver.member.progress;
        progress.finish();
        progress.committed(progress.uncommitted().cloned());
        Ok(transacted)
    }

    /// Returns the offset ranges skipped since the last call, because their messages were deleted or damaged.
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.core.state.lock().gaps)
    }

    /// Commits the messages marked as processed, and leaves the group. Other members receive the remaining messages. Does not
    /// retry, so it returns soon during an outage.
    pub async fn close(mut self) -> Result<(), Error> {
        let result = self.core.leave(self.task.take()).await;
        self.is_closed = true;
        Ok(result?)
    }
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        let core = Arc::clone(&self.core);
        let task = self.task.take();
        task.iter().for_each(JoinHandle::abort);
        if let (false, Ok(runtime)) = (self.is_closed, Handle::try_current()) {
            runtime.spawn(async move { core.leave(task).await });
        }
    }
}

/// A guard that rewinds the consumer to the group's committed offsets when it is dropped. Setting its field to `None`
/// disarms it.
struct RewindGuard<'a>(Option<&'a ConsumerCore>);

impl Drop for RewindGuard<'_> {
    fn drop(&mut self) {
        if let Some(core) = self.0 {
            let mut state = core.state.lock();
            state.driver.rewind();
            state.received = ReceivedOffsets::default();
            core.drained.notify_one();
        }
    }
}

impl ConsumerCore {
    async fn run(&self) {
        loop {
            let has_undelivered = {
                let state = self.state.lock();
                state.error.is_some() || !state.driver.member.buffered().is_empty()
            };
            if has_undelivered {
                tokio::select! {
                    () = self.drained.notified() => {}
                    // No fetch was asked for, so the driver sends heartbeats.
                    _ = poll_fn(|context| self.state.lock().poll_event(context)) => {}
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
            self.state.lock().start_fetch(is_retry);
            match poll_fn(|context| self.state.lock().poll_event(context)).await {
                Ok(PollOutcome::Fetched { lacks_position }) => return Ok(lacks_position),
                Ok(PollOutcome::NotFetched) => {}
                Err(error) if error.is_transient() && backoff.pause(&error).await => {
                    is_retry = true;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn next_message(&self) -> Option<Result<ReceivedMessage, CallError>> {
        let mut state = self.state.lock();
        if let Some(error) = state.error.take() {
            self.drained.notify_one();
            return Some(Err(error));
        }
        let mut up_to = state.driver.member.progress.last_offered()?;
        let record = state.driver.member.pop(&mut up_to)?;
        if let Some(id) = state.driver.member.topics.partition_of(&record) {
            state.received.add(id, record.offset);
        }
        state.driver.member.progress.deliver(up_to);
        state.lost = None;
        if state.driver.member.buffered().is_empty() {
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
        let commit_result = || poll_fn(|context| self.state.lock().driver.poll_commit(context));
        // A cancelled call may have left its request in flight.
        commit_result().await;

        let (poll, sent) = {
            let mut state = self.state.lock();
            state.lost.take().map_or(Ok(()), Err)?;
            if !state.driver.start_commit() {
                return Ok(());
            }
            state.driver.member.poll(1, Duration::ZERO)
        };

        match commit_result().await.unwrap_or(Ok(())) {
            // The server rejects a commit request that names a revoked partition. A poll can still carry that commit.
            Err(error) if error.is_membership_lost() => drop(self.client.call_bytes(&poll).await?),
            Err(error) if error.is_stale_cursor() => {}
            result => return result,
        }
        let mut state = self.state.lock();
        state.driver.member.progress.committed(sent.commit);
        Ok(())
    }

    async fn leave(&self, task: Option<JoinHandle<()>>) -> Result<(), CallError> {
        // Stop the task first: a poll that arrived after the leave request would make the member rejoin.
        if let Some(task) = task {
            task.abort();
            let _ = task.await;
        }

        let commit = self.state.lock().driver.commit_last();
        let committed = commit.await;
        let leave = self.state.lock().driver.leave();
        committed.and(leave.await)
    }
}

impl ConsumerState {
    fn start_fetch(&mut self, is_retry: bool) {
        let progress = &self.driver.member.progress;
        let is_idle = progress.fetched.is_some() && progress.processing_since().is_none();
        let wait = if is_idle && !is_retry {
            POLL_WAIT
        } else {
            POLL_WAIT_BRIEF
        };
        self.driver.fetch(PollPlan::new(RECORDS_MAX, wait));
    }

    /// Waits for the end of a poll, and applies it under the same lock, so that `transact` cannot rewind the consumer
    /// between the two steps.
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Result<PollOutcome, CallError>> {
        let progress = &self.driver.member.progress;
        let has_uncommitted =
            progress.processing_since().is_some() || progress.uncommitted().is_some();

        Poll::Ready(match ready!(self.driver.poll_fetch_or_heartbeat(context)) {
            MemberEvent::Fetched(response) => self.accept(*response),
            MemberEvent::FetchFailed(error) => Err(error),
            MemberEvent::Discarded => Ok(PollOutcome::Fetched {
                lacks_position: false,
            }),
            MemberEvent::Recovered(error) if has_uncommitted && error.is_membership_lost() => {
                self.lost = Some(error);
                Ok(PollOutcome::NotFetched)
            }
            _ => Ok(PollOutcome::NotFetched),
        })
    }

    /// Buffers the records of a fetch.
    fn accept(&mut self, response: FetchResponse) -> Result<PollOutcome, CallError> {
        let answer = self.driver.accept(response)?;
        record_gaps(&mut self.gaps, answer.gaps);

        let assignment = answer.assignment.into_iter().flatten();
        let assigned: usize = assignment.map(|(_, partitions)| partitions.len()).sum();
        let lacks_position = parse_cursor(&answer.cursor)?.positions().len() < assigned;
        Ok(PollOutcome::Fetched { lacks_position })
    }
}

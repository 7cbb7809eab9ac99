//! Sends the requests of a [`GroupMember`]: fetches, heartbeats, commits, and the request to leave.
//!
//! Fetches and heartbeats are both *polls*, and a poll can also commit offsets. A *commit request* only commits. At
//! most one of each is in flight. A commit request can move the group's offsets backwards, so it must never arrive
//! after a later commit. Polls therefore carry no commit while a commit request is in flight.

#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use http_api::PollAnswer;
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::{
    GroupMember, OffsetTracker, POLL_WAIT_BRIEF, PollCursors, PollPlan, Positions, Progress,
    RewindCause,
};
use crate::{CallError, Client};

/// The timeout for each best-effort step of leaving the group, such as waiting for the heartbeat in flight.
const LEAVE_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// A group member with its requests in flight.
///
/// The owner asks for records with [`fetch`](Self::fetch), and keeps awaiting [`next`](Self::next). While the owner wants
/// no records, `next` sends heartbeats.
#[derive(Debug)]
pub struct MemberDriver<T = Progress> {
    /// The state machine, which holds the fetched records.
    pub member: GroupMember<T>,
    client: Client,
    /// The fetch that was asked for and is not sent yet.
    next_fetch: Option<PollPlan>,
    poll: Option<PollInFlight>,
    commit: Option<CommitInFlight>,
    contact: Contact,
    last_response: Instant,
    /// The shortest delay of the next fetch. Keeps the member from spinning if a server repeats uncommitted records.
    fetch_delay_min: Duration,
    timer: Pin<Box<Sleep>>,
}

/// The outcome of a member's fetch, heartbeat or commit request.
#[derive(Debug)]
pub enum MemberEvent {
    /// A fetch has succeeded. The owner must pass the response to [`MemberDriver::accept`].
    Fetched(Box<FetchResponse>),
    /// The server has responded to a fetch, but the response is unusable, because the group has rebalanced or the
    /// member has restarted from the group's committed offsets.
    Discarded,
    /// A fetch has failed. The owner decides whether and when to retry.
    FetchFailed(CallError),
    /// A fetch or a heartbeat has failed with this error, but the member has recovered and can fetch again at once.
    Recovered(CallError),
    /// A heartbeat has succeeded or failed. If it has failed and the cause persists, the next fetch reports the error.
    HeartbeatEnded,
    /// A commit request has completed with this result.
    Committed(Result<(), CallError>),
}

/// The response to a fetch, which the member has not applied yet.
#[derive(Debug)]
pub struct FetchResponse {
    /// The server's answer.
    pub answer: PollAnswer<'static>,
    sent: PollCursors,
}

#[derive(Debug)]
struct PollInFlight {
    purpose: PollPurpose,
    sent: PollCursors,
    response: RequestTask<PollAnswer<'static>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PollPurpose {
    Fetch,
    /// A fetch that was sent before [`MemberDriver::rewind`] was called, and so reads from the wrong positions.
    OutdatedFetch,
    Heartbeat,
}

#[derive(Debug)]
struct CommitInFlight {
    positions: Positions,
    response: RequestTask<()>,
}

/// The state of the member's contact with the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    None,
    /// A poll was sent, so the member may have joined.
    Attempted,
    Established,
}

/// A request in a task of its own, so that it continues while the owner awaits something else. Dropping cancels it.
#[derive(Debug)]
struct RequestTask<R>(JoinHandle<Result<R, CallError>>);

impl<T: OffsetTracker> MemberDriver<T> {
    /// Creates a driver that has sent nothing yet.
    pub fn new(client: Client, member: GroupMember<T>) -> Self {
        Self {
            member,
            client,
            next_fetch: None,
            poll: None,
            commit: None,
            contact: Contact::None,
            last_response: Instant::now(),
            fetch_delay_min: Duration::ZERO,
            timer: Box::pin(sleep(Duration::ZERO)),
        }
    }

    /// Asks for a fetch, which [`next`](Self::next) sends once no poll is in flight. Replaces a fetch that is not sent yet.
    pub fn fetch(&mut self, plan: PollPlan) {
        self.next_fetch = Some(plan);
    }

    /// Cancels the fetch, whether it is sent or not, so that heartbeats resume.
    pub fn cancel_fetch(&mut self) {
        self.next_fetch = None;
        self.poll.take_if(|it| it.purpose != PollPurpose::Heartbeat);
    }

    /// Returns whether a fetch or a heartbeat is in flight.
    pub const fn is_polling(&self) -> bool {
        self.poll.is_some()
    }

    /// Returns whether a poll was ever sent.
    pub fn may_have_joined(&self) -> bool {
        self.contact != Contact::None
    }

    /// Sends the polls that are due, and waits until a request ends. Cancel safe.
    pub async fn next(&mut self) -> MemberEvent {
        poll_fn(|context| match self.poll_commit(context) {
            Poll::Ready(Some(result)) => Poll::Ready(MemberEvent::Committed(result)),
            Poll::Ready(None) | Poll::Pending => self.poll_fetch_or_heartbeat(context),
        })
        .await
    }

    /// Passes the records of a fetch to the member's tracker. Returns the rest of the server's answer.
    pub fn accept(&mut self, response: FetchResponse) -> Result<PollAnswer<'static>, CallError> {
        let FetchResponse { mut answer, sent } = response;
        let has_only_duplicates = self.member.on_records(sent, &mut answer)?;
        self.fetch_delay_min = if has_only_duplicates {
            POLL_WAIT_BRIEF
        } else {
            Duration::ZERO
        };
        Ok(answer)
    }

    /// Drops the fetched records, and restarts from the group's committed offsets. The response to a fetch in flight is
    /// discarded.
    pub(super) fn rewind(&mut self) {
        self.member.progress.on_rewind(RewindCause::PositionsVoid);
        if let Some(poll) = &mut self.poll
            && poll.purpose == PollPurpose::Fetch
        {
            poll.purpose = PollPurpose::OutdatedFetch;
        }
    }

    /// Works like [`next`](Self::next), but ignores the commit request, so that another task can wait for its result.
    pub(super) fn poll_fetch_or_heartbeat(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<MemberEvent> {
        let mut poll = match self.poll.take() {
            Some(poll) => poll,
            None => {
                ready!(self.poll_timer(context));
                self.send_poll()
            }
        };

        let Poll::Ready(response) = poll.response.poll_unpin(context) else {
            self.poll = Some(poll);
            return Poll::Pending;
        };
        Poll::Ready(self.on_response(poll.purpose, poll.sent, response))
    }

    /// Waits until the next fetch or heartbeat is due.
    fn poll_timer(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let delay = match &self.next_fetch {
            Some(plan) => plan.delay.max(self.fetch_delay_min),
            None => self.member.membership.heartbeat_interval(),
        };
        if delay.is_zero() {
            return Poll::Ready(());
        }

        self.timer.as_mut().reset(self.last_response + delay);
        self.timer.poll_unpin(context)
    }

    fn send_poll(&mut self) -> PollInFlight {
        let (purpose, mut plan) = match self.next_fetch.take() {
            Some(plan) => (PollPurpose::Fetch, plan),
            None => (PollPurpose::Heartbeat, PollPlan::minimal()),
        };
        plan.wait = self.client.poll_wait(plan.wait);
        let commit = self.member.progress.to_commit();
        let commit = commit.filter(|_| !self.is_committing());
        let (request, sent) = self.member.planned_poll(Instant::now(), plan, commit);

        self.contact = self.contact.max(Contact::Attempted);
        let client = self.client.clone();
        PollInFlight {
            purpose,
            sent,
            response: RequestTask(tokio::spawn(async move { client.ask(&request).await })),
        }
    }

    fn on_response(
        &mut self,
        purpose: PollPurpose,
        mut sent: PollCursors,
        response: Result<PollAnswer<'static>, CallError>,
    ) -> MemberEvent {
        self.last_response = Instant::now();
        if response.is_ok() {
            self.contact = Contact::Established;
        }

        match (purpose, response) {
            (_, Err(error)) if self.member.recover(&sent, &error) => MemberEvent::Recovered(error),
            (PollPurpose::Heartbeat, response) => {
                self.member.on_heartbeat(sent, &response);
                MemberEvent::HeartbeatEnded
            }
            (_, Err(error)) => MemberEvent::FetchFailed(error),
            (PollPurpose::OutdatedFetch, Ok(_)) => MemberEvent::Discarded,
            (PollPurpose::Fetch, Ok(mut answer)) => {
                let now = self.last_response;
                match self.member.admit(now, &mut sent, &mut answer) {
                    Ok(true) => MemberEvent::Fetched(Box::new(FetchResponse { answer, sent })),
                    Ok(false) => MemberEvent::Discarded,
                    Err(error) => MemberEvent::FetchFailed(error),
                }
            }
        }
    }

    /// Returns whether a commit request is in flight.
    pub fn is_committing(&self) -> bool {
        let commit = self.commit.as_ref();
        commit.is_some_and(|it| !it.response.0.is_finished())
    }

    /// Sends a commit request for the processed records, instead of leaving the commit to the next poll.
    ///
    /// Returns false, and sends nothing, if all processed records are committed, or if the result of an earlier commit
    /// request has not been collected yet.
    pub fn start_commit(&mut self) -> bool {
        if self.commit.is_some() {
            return false;
        }
        let Some(positions) = self.member.progress.to_commit() else {
            return false;
        };

        let client = self.client.clone();
        let membership = self.member.membership.clone();
        let cursor = self.member.topics.commit_cursor(&positions);
        let task = tokio::spawn(async move { membership.commit(&client, cursor).await });
        self.commit = Some(CommitInFlight {
            positions,
            response: RequestTask(task),
        });
        true
    }

    /// Commits the processed records, without retries. Cancel safe.
    pub async fn commit(&mut self) -> Result<(), CallError> {
        // An earlier request may not cover all processed records, so its result does not count.
        poll_fn(|context| self.poll_commit(context)).await;

        self.start_commit();
        let result = poll_fn(|context| self.poll_commit(context)).await;
        result.unwrap_or(Ok(()))
    }

    /// Waits for the result of the commit request. Returns `None` if there is no such request.
    pub(super) fn poll_commit(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<(), CallError>>> {
        let Some(commit) = &mut self.commit else {
            return Poll::Ready(None);
        };
        let result = ready!(commit.response.poll_unpin(context));

        if let Some(commit) = self.commit.take().filter(|_| result.is_ok()) {
            self.member.progress.on_commit(commit.positions);
        }
        Poll::Ready(Some(result))
    }

    /// Stops fetching, and commits the processed records before the member leaves. Does not retry.
    pub fn commit_last(&mut self) -> impl Future<Output = Result<(), CallError>> + use<T> {
        self.cancel_fetch();
        let earlier = self.commit.take();
        let positions = self.member.progress.to_commit();
        let client = self.client.clone();
        let membership = self.member.membership.clone();
        let topics = self.member.topics.clone();

        async move {
            if let Some(earlier) = earlier {
                let _ = earlier.response.await;
            }
            let Some(positions) = positions else {
                return Ok(());
            };
            match membership.commit_last(&client, &topics, &positions).await {
                // The offsets of a deleted topic need no commit.
                Err(error) if error.is_stale_cursor() => Ok(()),
                result => result,
            }
        }
    }

    /// Leaves the group without waiting for the polls in flight, for an owner that must end at once.
    pub async fn leave_at_once(&mut self) -> Result<(), CallError> {
        self.cancel_fetch();
        self.member.membership.leave(&self.client).await
    }

    /// Leaves the group. A poll that reached the coordinator after the request to leave would make the member join again,
    /// so this first waits for such polls.
    pub fn leave(&mut self) -> impl Future<Output = Result<(), CallError>> + use<T> {
        self.cancel_fetch();
        let heartbeat = self.poll.take();
        let (second_poll, _) = self.member.poll(1, Duration::ZERO);
        let contact = self.contact;
        let client = self.client.clone();
        let membership = self.member.membership.clone();

        async move {
            if let Some(heartbeat) = heartbeat {
                let _ = timeout(LEAVE_GRACE_PERIOD, heartbeat.response).await;
            }
            match contact {
                Contact::None => Ok(()),
                // The first poll may still be on its way. The coordinator handles a member's polls in order, so the
                // response to a second poll shows that the first has arrived. The server may also be unreachable.
                Contact::Attempted => {
                    let _ = timeout(LEAVE_GRACE_PERIOD * 2, client.call_bytes(&second_poll)).await;
                    let _ = timeout(LEAVE_GRACE_PERIOD, membership.leave(&client)).await;
                    Ok(())
                }
                Contact::Established => membership.leave(&client).await,
            }
        }
    }
}

impl<R> Future for RequestTask<R> {
    type Output = Result<R, CallError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let joined = ready!(self.0.poll_unpin(context));
        Poll::Ready(joined.unwrap_or_else(|error| Err(CallError::Lost(error.to_string()))))
    }
}

impl<R> Drop for RequestTask<R> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

//! The requests of a consumer group member: join, poll, commit and leave.

use std::fmt::Display;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use http_api::{CommitAnswer, CommitRequest, NodeRef, SubscribeRequest, UnsubscribeRequest};
use model::TopicName;
use model::limits::SESSION_TIMEOUT_DEFAULT;
use sorted::SortedSet;
use wire::cursor::Cursor;

use super::{Positions, Topics};
use crate::{CallError, Client, Request};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest heartbeat interval. A rebalance waits up to this long for a busy member.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The identity and settings of a group member.
#[derive(Debug, Clone)]
pub struct Membership {
    /// The group's name.
    pub group: String,
    /// The member's name.
    pub consumer: String,
    /// The start position in partitions without a commit.
    pub from: String,
    /// The session timeout, or `None` for the server's default.
    pub session_timeout: Option<Duration>,
    /// The node whose replicas are read instead of the leaders.
    pub prefer: Option<NodeRef>,
    /// Whether the member leaves the group's commits unchanged. Every poll then needs an `after` cursor.
    pub never_commits: bool,
    /// Whether the readers of several topics poll as this one member. [`leave`](Self::leave) then does nothing, and the
    /// code that started the readers must leave the group after all of them have stopped.
    pub is_shared: bool,
}

impl Membership {
    /// Creates a membership with default settings.
    pub fn new(group: &str, consumer: String) -> Self {
        Self {
            group: group.to_owned(),
            consumer,
            from: "earliest".to_owned(),
            session_timeout: None,
            prefer: None,
            never_commits: false,
            is_shared: false,
        }
    }

    /// Generates a member name from the process id and a random number.
    pub fn unique_name() -> String {
        let random = RandomState::new().hash_one(()) as u32;
        format!("hark-{}-{random:x}", std::process::id())
    }

    /// Joins the group for exactly these topics.
    pub async fn join(
        &self,
        client: &Client,
        topics: &SortedSet<TopicName>,
    ) -> Result<(), CallError> {
        let request = Request::post(&["subscribe"]).json(&SubscribeRequest {
            group: Some(self.group.clone()),
            consumer: Some(self.consumer.clone()),
            topics: topics.iter().map(TopicName::to_string).collect(),
            session_timeout_ms: self
                .session_timeout
                .and_then(|it| it.as_millis().try_into().ok()),
            ..SubscribeRequest::default()
        });
        let request = request.waits(self.session());
        client.call_bytes(&request).await.map(drop)
    }

    /// Returns the effective session timeout.
    pub fn session(&self) -> Duration {
        self.session_timeout.unwrap_or(SESSION_TIMEOUT_DEFAULT)
    }

    /// Returns the interval between heartbeats.
    pub fn heartbeat_interval(&self) -> Duration {
        HEARTBEAT_INTERVAL_MAX.min(self.session() / 4)
    }

    /// Adds this member's parameters to a poll.
    pub fn identify(&self, poll: Request) -> Request {
        poll.query("group", &self.group)
            .query("consumer", &self.consumer)
            .query("from", &self.from)
            .query_opt("prefer", self.prefer.as_ref())
            .query_opt("commit", self.never_commits.then_some(false))
            .query_opt(
                "session_timeout_ms",
                self.session_timeout.map(|time| time.as_millis()),
            )
    }

    /// Commits all records before `cursor`, without retries.
    pub async fn commit(&self, client: &Client, cursor: String) -> Result<(), CallError> {
        if self.never_commits {
            return Ok(());
        }
        let request = Request::post(&["commit"]).json(&CommitRequest {
            group: self.group.clone(),
            consumer: Some(self.consumer.clone()),
            cursor,
        });
        send(client, request).await
    }

    /// Commits before leaving. If the commit is rejected because it names a revoked partition, a poll commits the rest.
    pub async fn commit_last(
        &self,
        client: &Client,
        topics: &Topics,
        positions: &Positions,
    ) -> Result<(), CallError> {
        match self.commit(client, topics.commit_cursor(positions)).await {
            Err(error) if error.is_membership_lost() => {}
            result => return result,
        }
        let poll = topics.member_poll((1, Duration::ZERO), Some(positions), None);
        let poll = self.identify(poll).with_timeout(REQUEST_TIMEOUT);
        client.call_bytes(&poll).await.map(drop)
    }

    /// Leaves the group, so that the other members need not wait for the session timeout. Does nothing if `is_shared`.
    pub async fn leave(&self, client: &Client) -> Result<(), CallError> {
        if self.is_shared {
            return Ok(());
        }
        let request = Request::post(&["unsubscribe"]).json(&UnsubscribeRequest {
            group: Some(self.group.clone()),
            consumer: Some(self.consumer.clone()),
            ..UnsubscribeRequest::default()
        });
        // The session may already have timed out, for example during a long download. That counts as having left.
        let left = send(client, request).await;
        left.or_else(|it| it.is_membership_lost().then_some(()).ok_or(it))
    }
}

async fn send(client: &Client, request: Request) -> Result<(), CallError> {
    let request = request.with_timeout(REQUEST_TIMEOUT);
    client.ask::<CommitAnswer>(&request).await.map(drop)
}

pub(super) fn parse_cursor(text: &str) -> Result<Cursor, CallError> {
    text.parse().map_err(broken_cursor)
}

pub(super) fn broken_cursor(why: impl Display) -> CallError {
    CallError::InvalidResponse(format!("broken cursor: {why}"))
}

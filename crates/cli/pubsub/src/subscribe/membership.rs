//! How `hark sub` speaks to a group as one of its members.

use std::collections::BTreeSet;
use std::time::Duration;

use hark_client::{CallError, Client, Request};
use http_api::{CommitAnswer, CommitRequest, NodeRef, SubscribeRequest, UnsubscribeRequest};
use model::TopicName;
use model::limits::SESSION_TIMEOUT_DEFAULT;
use terminal::exit::{Failure, Outcome};
use wire::cursor::Cursor;

use super::{Origin, Reading, SubscribeArgs};

/// How long a commit or a leave may take.
const LAST_WORD_MAX: Duration = Duration::from_secs(5);

/// A consumer of a group.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) group: String,
    consumer: String,
    from: String,
    session_timeout: Option<Duration>,
    prefer: Option<NodeRef>,
    /// Whether the group's commits stay where they are. Every poll then needs an `after`.
    pub(super) never_commits: bool,
    /// Whether the readings of other topics speak for the same member.
    is_shared: bool,
}

impl Membership {
    pub(super) fn new(group: &str, args: &SubscribeArgs) -> Self {
        Self {
            group: group.to_owned(),
            consumer: args.consumer.clone().unwrap_or_default(),
            from: "earliest".to_owned(),
            session_timeout: args.session_timeout.map(|span| span.0),
            prefer: None,
            never_commits: args.no_commit,
            is_shared: false,
        }
    }

    /// The same for the reading of one topic.
    pub(super) fn of(reading: &Reading, group: &str, args: &SubscribeArgs) -> Self {
        let member = Self::new(group, args);
        Self {
            from: reading.from.clone().unwrap_or(member.from),
            prefer: reading.prefer.clone(),
            is_shared: reading.origin != Origin::Alone,
            ..member
        }
    }

    /// Joins for exactly these topics.
    pub(super) async fn join(
        &self,
        client: &Client,
        topics: &BTreeSet<TopicName>,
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
        client
            .ask_bytes(&request.waits(self.session()))
            .await
            .map(drop)
    }

    /// How long it may be silent.
    pub(super) fn session(&self) -> Duration {
        self.session_timeout.unwrap_or(SESSION_TIMEOUT_DEFAULT)
    }

    /// A poll of this member.
    pub(super) fn introduce(&self, poll: Request) -> Request {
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

    /// Commits everything before this place.
    pub(super) async fn commit(&self, client: &Client, place: &Cursor) -> Result<(), CallError> {
        if self.never_commits {
            return Ok(());
        }
        let request = Request::post(&["commit"]).json(&CommitRequest {
            group: self.group.clone(),
            consumer: Some(self.consumer.clone()),
            cursor: place.encode(),
        });
        say(client, request).await
    }

    /// Commits before the member leaves. If the request is refused because it names a revoked partition, a poll commits the
    /// others.
    pub(super) async fn commit_last(
        &self,
        client: &Client,
        topic: &TopicName,
        place: &Cursor,
    ) -> Result<(), CallError> {
        match self.commit(client, place).await {
            Err(error) if is_out(&error) => {}
            result => return result,
        }
        let poll = Request::get(&["poll"])
            .or_post(&["poll"])
            .query("topic", topic)
            .query("max", 1)
            .query("timeout_ms", 0)
            .query("cursor", place);
        let poll = self.introduce(poll).answers_within(LAST_WORD_MAX);
        client.ask_bytes(&poll).await.map(drop)
    }

    /// Leaving spares the others the session timeout; without it they wait, and nothing is lost.
    pub(super) async fn leave(&self, client: &Client) -> Result<(), CallError> {
        if self.is_shared {
            // Other topics may still have something to commit. The command leaves when all have ended.
            return Ok(());
        }
        let request = Request::post(&["unsubscribe"]).json(&UnsubscribeRequest {
            group: Some(self.group.clone()),
            consumer: Some(self.consumer.clone()),
            ..UnsubscribeRequest::default()
        });
        say(client, request).await
    }
}

/// Tells the group, once: a command that ends waits for nobody.
async fn say(client: &Client, request: Request) -> Result<(), CallError> {
    let request = request.answers_within(LAST_WORD_MAX);
    client.ask::<CommitAnswer>(&request).await.map(drop)
}

/// Whether the group no longer counts on this member.
pub(super) fn is_out(error: &CallError) -> bool {
    matches!(error.code(), Some("rebalanced" | "not_a_member"))
}

/// Whether a commit was refused because its topic does not exist any more.
pub(super) fn is_of_deleted_topic(error: &CallError) -> bool {
    error.code() == Some("foreign_cursor")
}

/// Returns a cursor that commits nothing. The coordinator counts it as a sign that the member still works on the messages
/// before `after`, and so lets the new owners of its revoked partitions wait for any length of time.
pub(super) fn keep_alive(after: &Cursor) -> Cursor {
    Cursor::new(after.topic(), [])
}

pub(super) fn cursor(text: &str) -> Outcome<Cursor> {
    text.parse()
        .map_err(|error| Failure::failed(format!("the server sent a broken cursor: {error}")))
}

/// Moves the end of an answer on to the place that was asked for: a coordinator of an earlier release may have begun before
/// it.
pub(super) fn go_on(up_to: &mut Cursor, after: Option<&Cursor>) {
    let after = after.filter(|after| after.topic() == up_to.topic());
    for (index, next) in after.into_iter().flat_map(Cursor::positions) {
        if up_to.position(*index).is_some_and(|at| at < *next) {
            up_to.set(*index, *next);
        }
    }
}

/// A name that no other member has: the process and the moment.
pub(super) fn made_up_name() -> String {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let nanos = now.unwrap_or_default().as_nanos();
    format!("hark-{}-{:x}", std::process::id(), nanos & 0xffff_ffff)
}

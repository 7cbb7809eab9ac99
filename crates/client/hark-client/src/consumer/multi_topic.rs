//! The consumer of several topics and patterns, with or without a group. The server does the matching.

use std::time::Duration;

use http_api::{
    CommitAnswer, CommitRequest, GroupAnswer, PollAnswer, RecordAnswer, UnavailableAnswer,
};
use model::limits::POLL_RECORDS_DEFAULT;
use sorted::SortedSet;

use super::{
    ConsumerBuilder, KeyFilter, Membership, POLL_WAIT, POLL_WAIT_BRIEF, Start, record_gaps,
};
use crate::{Backoff, CallError, Client, Error, Gap, ReceivedMessage, Request};

/// A message with the name of its topic.
#[derive(Debug, Clone)]
pub struct TopicMessage {
    /// The topic that stores the message.
    pub topic: String,
    /// The message.
    pub message: ReceivedMessage,
}

/// A consumer that follows several topics over one connection, including matching topics that appear later.
///
/// In a group, each [`poll`](Self::poll) commits the messages of the previous poll, and serves as the member's
/// heartbeat. If processing a batch takes longer than the session timeout, the batch may be delivered to another member
/// too. Later batches are then smaller.
#[derive(Debug)]
pub struct MultiTopicConsumer {
    client: Client,
    /// Names and patterns, separated by commas.
    topics: String,
    from: String,
    filter: Option<KeyFilter>,
    retry_for: Duration,
    membership: Option<Membership>,
    /// The position after the last messages that `poll` has returned.
    cursor: Option<String>,
    /// A response with messages that `poll` has yet to return.
    fetched: Option<PollAnswer<'static>>,
    gaps: Vec<Gap>,
    /// The partitions that the last poll could not read.
    unavailable: Vec<UnavailableAnswer>,
}

impl ConsumerBuilder {
    /// Starts a consumer of several topics without a group. It receives every message that is published after this call
    /// returns, and reads topics that appear later from their first message.
    ///
    /// With [`Start::Latest`], this waits until every partition of the matching topics has a leader.
    pub async fn subscribe_many(self) -> Result<MultiTopicConsumer, Error> {
        let is_latest = self.start.as_ref().is_none_or(|it| *it == Start::Latest);
        let mut backoff = Backoff::lasting(self.retry_for);
        loop {
            let consumer = self.clone().many(&Start::Latest).begin().await?;
            match consumer.check_available() {
                Err(error) if is_latest && backoff.pause(&error).await => {}
                Err(error) if is_latest => return Err(error.into()),
                _ => return Ok(consumer),
            }
        }
    }

    /// Starts a consumer of several topics at a position that [`MultiTopicConsumer::cursor`] has returned.
    pub async fn resume_many(self, cursor: &str) -> Result<MultiTopicConsumer, Error> {
        let mut consumer = self.many(&Start::Latest);
        consumer.cursor = Some(cursor.to_owned());
        consumer.begin().await
    }

    /// Joins a consumer group for several topics, and waits for the rebalance. The members share the partitions of all
    /// topics. With [`Start::Latest`], this also waits until every partition without a committed offset has a leader.
    pub async fn join_many(mut self, group: &str) -> Result<MultiTopicConsumer, Error> {
        self.check_for_group()?;
        let is_latest = self.start == Some(Start::Latest);
        let name = self.member_name.take();
        let session_timeout = self.session_timeout;
        let mut consumer = self.many(&Start::Earliest);
        consumer.membership = Some(Membership {
            from: consumer.from.clone(),
            session_timeout,
            ..Membership::new(group, name.unwrap_or_else(Membership::unique_name))
        });
        let mut consumer = consumer.begin().await?;
        if is_latest && let Err(error) = consumer.until_started(group).await {
            let _ = consumer.close().await;
            return Err(error.into());
        }
        Ok(consumer)
    }

    fn many(self, default: &Start) -> MultiTopicConsumer {
        MultiTopicConsumer {
            from: self.start_query(default),
            filter: self.filter,
            client: self.client,
            topics: self.topic,
            retry_for: self.retry_for,
            membership: None,
            cursor: None,
            fetched: None,
            gaps: Vec::new(),
            unavailable: Vec::new(),
        }
    }
}

impl MultiTopicConsumer {
    /// Waits for the next messages, and returns at least one. Each partition's messages are in order. Cancel safe: no
    /// message is lost if the future is dropped. May be called again after an error.
    pub async fn poll(&mut self) -> Result<Vec<TopicMessage>, Error> {
        loop {
            let Some(answer) = self.fetched.take() else {
                self.fetch(POLL_WAIT).await?;
                continue;
            };
            let message = |mut record: RecordAnswer<'static>| {
                // If the poll named a single topic, the response omits the topic from its records.
                let topic = record
                    .topic
                    .take()
                    .map_or_else(|| self.topics.clone(), String::from);
                ReceivedMessage::from_json(record).map(|message| TopicMessage { topic, message })
            };
            let messages = answer.records.into_iter().map(message);
            let messages = messages.collect::<Result<_, _>>()?;
            self.cursor = Some(answer.cursor);
            return Ok(messages);
        }
    }

    /// Returns the position after the messages that were returned, for [`ConsumerBuilder::resume_many`]. It may be
    /// `None` before the first [`poll`](Self::poll).
    pub fn cursor(&self) -> Option<&str> {
        self.cursor.as_deref()
    }

    /// Commits the messages that `poll` has returned. Does nothing without a group. Fails with
    /// [`Rebalanced`](crate::ErrorCode::Rebalanced) or [`NotAMember`](crate::ErrorCode::NotAMember) if the group has
    /// reassigned their partitions to another member.
    pub async fn commit(&mut self) -> Result<(), Error> {
        let Some(member) = &self.membership else {
            return Ok(());
        };
        let Some(cursor) = &self.cursor else {
            return Ok(());
        };
        let request = Request::post(&["commit"]).harmless().json(&CommitRequest {
            group: member.group.clone(),
            consumer: Some(member.consumer.clone()),
            cursor: cursor.clone(),
        });
        self.client.call::<CommitAnswer>(&request).await?;
        Ok(())
    }

    /// Returns the offset ranges skipped since the last call, because their messages were deleted or damaged.
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }

    /// Leaves the group without committing, so that the other members need not wait for the session timeout.
    pub async fn close(self) -> Result<(), Error> {
        if let Some(member) = &self.membership {
            member.leave(&self.client).await?;
        }
        Ok(())
    }

    /// Sends the first poll, which resolves the start position or joins the group. Repeats it until the group's
    /// rebalance has finished.
    async fn begin(mut self) -> Result<Self, Error> {
        while self.fetch(Duration::ZERO).await? == Some(0) {}
        self.client.discover_servers().await;
        Ok(self)
    }

    /// Polls until the start position of each of this member's partitions is known: the partition either has a
    /// committed offset, or its leader is available.
    async fn until_started(&mut self, group: &str) -> Result<(), CallError> {
        let mut backoff = Backoff::lasting(self.retry_for);
        while let Err(error) = self.check_started(group).await {
            if !(error.is_transient() && backoff.pause(&error).await) {
                return Err(error);
            }
            // Discarding the fetched messages is safe: they are uncommitted, so the next poll returns them again.
            self.fetched = None;
            while self.fetch(Duration::ZERO).await? == Some(0) {}
        }
        Ok(())
    }

    /// Fails if a partition has no committed offset and its leader is down.
    async fn check_started(&mut self, group: &str) -> Result<(), CallError> {
        if self.unavailable.is_empty() {
            return Ok(());
        }
        let describe = Request::group(group, Request::get, &[]);
        let GroupAnswer { commits, .. } = self.client.ask(&describe).await?;
        let committed = SortedSet::from_iter(commits.iter().map(|it| (&it.topic, it.partition)));
        self.unavailable.retain(|it| {
            !committed.contains(&(it.topic.as_ref().unwrap_or(&self.topics), it.partition))
        });
        self.check_available()
    }

    /// Fails if the leader of a partition is down. Otherwise a later poll would start at the partition's end as of that
    /// later time, and skip the messages published in between.
    fn check_available(&self) -> Result<(), CallError> {
        let Some(away) = self.unavailable.first() else {
            return Ok(());
        };
        let topic = away.topic.as_ref().unwrap_or(&self.topics);
        Err(CallError::leader_unavailable(format!(
            "cannot find the end of partition {} of '{topic}': {}",
            away.partition, away.reason
        )))
    }

    /// Polls once, retrying transient errors. Returns the group's generation, which is 0 during a rebalance.
    async fn fetch(&mut self, mut wait: Duration) -> Result<Option<u32>, CallError> {
        let mut backoff = Backoff::lasting(self.retry_for);
        let mut answer: PollAnswer<'static> = loop {
            let error = match self.client.ask(&self.request(wait)).await {
                Ok(answer) => break answer,
                Err(error) => error,
            };

            // If the membership or the cursor is no longer valid, the member continues at the group's committed
            // offsets.
            let is_invalid = error.is_membership_lost() || error.is_stale_cursor();
            if is_invalid && self.membership.is_some() && self.cursor.take().is_some() {
                continue;
            }

            wait = wait.min(POLL_WAIT_BRIEF);
            if !(error.is_transient() && backoff.pause(&error).await) {
                return Err(error);
            }
        };

        record_gaps(&mut self.gaps, std::mem::take(&mut answer.gaps));
        self.unavailable = std::mem::take(&mut answer.unavailable);
        let generation = answer.generation;
        if answer.records.is_empty() {
            self.cursor = Some(answer.cursor);
        } else {
            self.fetched = Some(answer);
        }
        Ok(generation)
    }

    fn request(&self, wait: Duration) -> Request {
        let max = POLL_RECORDS_DEFAULT as u64;
        let poll = Request::poll(&self.topics, max, self.client.poll_wait(wait));
        let mut poll = poll.query_opt("cursor", self.cursor.as_ref());
        if let Some(filter) = &self.filter {
            poll = filter.apply(poll);
        }
        match &self.membership {
            Some(member) => member.identify(poll),
            None => poll.query_opt("from", self.cursor.is_none().then_some(&self.from)),
        }
    }
}

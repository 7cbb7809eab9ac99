//! Reading only the messages of a key or prefix. The server filters, so such a consumer polls instead of fetching batches.

use std::collections::VecDeque;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use model::{Offset, PartitionIndex};
use reqwest::StatusCode;

use super::membership::parse_cursor;
use super::{ConsumerBuilder, MultiTopicConsumer};
use crate::{CallError, Error, ErrorCode, Gap, ReceivedMessage, Request};

/// Selects messages by their key, for a reader without a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFilter {
    parameter: &'static str,
    bytes: Bytes,
}

/// A start position that the server resolves by searching backwards from the end of the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastMessages {
    Count(u32),
    PerKey,
}

/// Returns the messages of a filtered poll one by one.
#[derive(Debug)]
pub(super) struct FilteredConsumer {
    polls: MultiTopicConsumer,
    unread: VecDeque<ReceivedMessage>,
}

impl KeyFilter {
    /// Selects the messages with this key.
    pub fn exact(key: impl Into<Bytes>) -> Self {
        Self {
            parameter: "key",
            bytes: key.into(),
        }
    }

    /// Selects the messages whose key begins with these bytes.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self {
            parameter: "key_prefix",
            bytes: prefix.into(),
        }
    }

    /// Adds the filter to a poll. Release 0.3.0 refuses such a poll with `invalid_query`.
    pub fn apply(&self, poll: Request) -> Request {
        match str::from_utf8(&self.bytes) {
            Ok(text) => poll.query(self.parameter, text),
            Err(_) => poll
                .query(self.parameter, BASE64_STANDARD.encode(&self.bytes))
                .query("key_encoding", "base64"),
        }
    }
}

impl ConsumerBuilder {
    /// Receives only the messages with this key. Replaces an earlier filter. Not allowed in a group.
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.filter = Some(KeyFilter::exact(key));
        self
    }

    /// Receives only the messages whose key begins with these bytes, like [`key`](Self::key).
    pub fn key_prefix(mut self, prefix: impl Into<Bytes>) -> Self {
        self.filter = Some(KeyFilter::prefix(prefix));
        self
    }

    /// Starts with the newest `count` messages of each topic that match the filter, up to 10,000. Replaces
    /// [`start`](Self::start). Not allowed in a group.
    pub const fn last(mut self, count: u32) -> Self {
        self.last = Some(LastMessages::Count(count));
        self
    }

    /// Starts with the newest message of each key that matches the filter, and continues with all later messages. Replaces
    /// [`start`](Self::start). Needs one topic, and is not allowed in a group.
    pub const fn last_per_key(mut self) -> Self {
        self.last = Some(LastMessages::PerKey);
        self
    }

    /// Fails if an option cannot be used in a group.
    pub(super) fn check_for_group(&self) -> Result<(), CallError> {
        if self.filter.is_none() && self.last.is_none() {
            return Ok(());
        }
        Err(CallError::Refused {
            status: StatusCode::BAD_REQUEST,
            code: ErrorCode::InvalidQuery.as_str().to_owned(),
            message: "the members of a group share one position, so they cannot use `key`, `key_prefix`, `last` or `last_per_key`".to_owned(),
        })
    }
}

impl FilteredConsumer {
    pub(super) async fn new(polls: MultiTopicConsumer) -> Result<Self, Error> {
        let mut consumer = Self {
            polls,
            unread: VecDeque::new(),
        };
        // If the first response contains messages, `polls` has no cursor until it has returned them. Buffer them now,
        // so that `cursor` can be called at once.
        if consumer.polls.cursor().is_none() {
            consumer.fill().await?;
        }
        Ok(consumer)
    }

    pub(super) async fn recv(&mut self) -> Result<ReceivedMessage, Error> {
        loop {
            match self.unread.pop_front() {
                Some(message) => return Ok(message),
                None => self.fill().await?,
            }
        }
    }

    pub(super) fn cursor(&self) -> Result<String, Error> {
        let position =
            |it: &ReceivedMessage| Some((PartitionIndex(it.partition), Offset::new(it.offset)?));
        let end = parse_cursor(self.polls.cursor().unwrap_or_default())?;
        Ok(end.before(self.unread.iter().filter_map(position)).encode())
    }

    pub(super) fn take_gaps(&mut self) -> Vec<Gap> {
        self.polls.take_gaps()
    }

    async fn fill(&mut self) -> Result<(), Error> {
        let polled = self.polls.poll().await?;
        self.unread.extend(polled.into_iter().map(|it| it.message));
        Ok(())
    }
}

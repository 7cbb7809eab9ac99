//! The subscription of a streaming read, to one topic or to several.

use std::time::Duration;

use broker::{Assignment, GroupError, Selection};
use model::{TopicId, TopicName};

use crate::{Delivery, MultiSubscription, Subscription};

/// A subscription of either kind. The methods are those of [`Subscription`].
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "most streams follow one topic, and need no second allocation"
)]
pub enum Feed {
    One(Subscription),
    Several(Box<MultiSubscription>),
}

impl Feed {
    pub fn selection(&self) -> Selection {
        match self {
            Self::One(it) => Selection::One(it.topic().clone()),
            Self::Several(it) => Selection::Several(it.topics().clone()),
        }
    }

    /// Returns the topic of the last record or gap that was popped.
    pub fn source(&self) -> Option<(&TopicName, TopicId)> {
        match self {
            Self::One(it) => Some((it.topic(), it.cursor().topic())),
            Self::Several(it) => it.current(),
        }
    }

    /// Returns the topic of the last record or gap, if the client must be given it. With one topic it is implied.
    pub fn label(&self) -> Option<&TopicName> {
        match self {
            Self::One(_) => None,
            Self::Several(it) => it.current().map(|(name, _)| name),
        }
    }

    pub fn cursor_text(&self) -> String {
        match self {
            Self::One(it) => it.cursor().encode(),
            Self::Several(it) => it.cursor_text(),
        }
    }

    /// Returns the number of entries in the cursor, to which its length is roughly proportional.
    pub fn cursor_entries(&self) -> usize {
        match self {
            Self::One(it) => it.cursor().positions().len(),
            Self::Several(it) => it.cursor_entries(),
        }
    }

    pub fn cheap_cursor(&self) -> Option<String> {
        match self {
            Self::One(it) => it.cheap_cursor(),
            Self::Several(it) => it.cheap_cursor(),
        }
    }

    pub fn assignment(&self) -> Option<&Assignment> {
        match self {
            Self::One(it) => it.assignment(),
            Self::Several(it) => it.assignment(),
        }
    }

    pub async fn fill(&mut self, wait: Duration) -> Result<bool, GroupError> {
        match self {
            Self::One(it) => it.fill(wait).await,
            Self::Several(it) => Box::pin(it.fill(wait)).await,
        }
    }

    pub fn pop(&mut self) -> Option<Delivery> {
        match self {
            Self::One(it) => it.pop(),
            Self::Several(it) => it.pop(),
        }
    }

    pub fn pop_with_cursor(&mut self) -> Option<(Delivery, Option<String>)> {
        match self {
            Self::One(it) => it.pop_with_cursor(),
            Self::Several(it) => it.pop_with_cursor(),
        }
    }

    pub async fn keep_membership(&mut self) -> GroupError {
        match self {
            Self::One(it) => it.keep_membership().await,
            Self::Several(it) => Box::pin(it.keep_membership()).await,
        }
    }
}

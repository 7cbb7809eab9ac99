//! The source of the messages of `--exec`, which keeps the queue of jobs filled.

use hark_client::CallError;
use hark_client::consumer::{MemberEvent, PausedTopics, Topics};
use http_api::PollAnswer;
use terminal::exit::Outcome;

use super::group::GroupSource;
use super::queue::JobQueue;
use super::standalone::StandaloneSource;
use crate::subscribe::{SubscribeArgs, TopicReader};

/// The most messages in one poll response.
pub(super) const RECORDS_MAX: usize = 100;

#[derive(Debug)]
pub(super) enum MessageSource {
    Group(Box<GroupSource>),
    Standalone(Box<StandaloneSource>),
}

/// The outcome of a request that a [`MessageSource`] has sent.
#[derive(Debug)]
pub(super) enum SourceEvent {
    Group(MemberEvent),
    Standalone(Box<Result<PollAnswer<'static>, CallError>>),
}

/// The runner's need for more messages.
#[derive(Debug)]
pub(super) enum Demand {
    /// Enough messages are waiting.
    None,
    /// More messages are needed from all topics except these.
    AllExcept(PausedTopics),
}

impl MessageSource {
    pub(super) fn new(reader: &TopicReader, args: &SubscribeArgs, can_pause_topics: bool) -> Self {
        match &args.group {
            Some(group) => Self::Group(Box::new(GroupSource::new(reader, group, args))),
            None => Self::Standalone(Box::new(StandaloneSource::new(reader, can_pause_topics))),
        }
    }

    pub(super) fn queue(&self) -> &JobQueue {
        match self {
            Self::Group(source) => &source.driver.member.progress,
            Self::Standalone(source) => &source.queue,
        }
    }

    pub(super) fn queue_mut(&mut self) -> &mut JobQueue {
        match self {
            Self::Group(source) => &mut source.driver.member.progress,
            Self::Standalone(source) => &mut source.queue,
        }
    }

    /// Returns the topics of the last poll response.
    pub(super) fn topics(&self) -> &Topics {
        match self {
            Self::Group(source) => &source.driver.member.topics,
            Self::Standalone(source) => &source.topics,
        }
    }

    pub(super) fn group(&mut self) -> Option<&mut GroupSource> {
        match self {
            Self::Group(source) => Some(source),
            Self::Standalone(_) => None,
        }
    }

    pub(super) fn is_polling(&self) -> bool {
        match self {
            Self::Group(source) => source.driver.is_polling(),
            Self::Standalone(source) => source.is_polling(),
        }
    }

    /// Starts the next poll. No poll may be in flight.
    pub(super) fn fetch(&mut self, reader: &TopicReader, demand: Demand) {
        match self {
            Self::Group(source) => source.fetch(reader, demand),
            Self::Standalone(source) => source.fetch(reader, demand),
        }
    }

    pub(super) fn cancel_fetch(&mut self) {
        match self {
            Self::Group(source) => source.driver.cancel_fetch(),
            Self::Standalone(source) => source.cancel_fetch(),
        }
    }

    /// Waits until a request ends. Cancel safe.
    pub(super) async fn next(&mut self) -> SourceEvent {
        match self {
            Self::Group(source) => SourceEvent::Group(source.driver.next().await),
            Self::Standalone(source) => SourceEvent::Standalone(Box::new(source.next().await)),
        }
    }

    /// Handles an event that [`next`](Self::next) has returned.
    pub(super) async fn handle(&mut self, reader: &mut TopicReader, event: SourceEvent) -> Outcome {
        match (self, event) {
            (Self::Group(source), SourceEvent::Group(event)) => source.handle(reader, event).await,
            (Self::Standalone(source), SourceEvent::Standalone(response)) => {
                source.handle(reader, *response).await
            }
            _ => unreachable!("a source returns only events of its own kind"),
        }
    }

    /// Returns whether the reader has reached its end. No job may be waiting or running.
    pub(super) async fn is_complete(&mut self, reader: &mut TopicReader) -> Outcome<bool> {
        match self {
            Self::Group(source) => source.is_complete(reader).await,
            Self::Standalone(source) => source.is_complete(reader),
        }
    }
}

//! Prevents clients from using a queue's failed topic to bypass the right to write to the queue's topic.
//!
//! A queue copies the messages that have failed to its *failed topic* (dead-letter topic), and a *redrive* delivers
//! those copies again. The redrive recognises the copies by their headers alone. Publishing a record with those headers
//! to the failed topic therefore adds a message to the queue, and needs the right to write to the queue's topic. The
//! same right is needed to publish such a record to any other topic, because that topic may become the failed topic
//! while the record is in flight. The exception is a queue that already has a different failed topic, so that failed
//! messages can be archived.
//!
//! If the queue's topic stamps each record with its publisher, no client may add a message in this way, because a
//! forged copy could name any publisher.

use broker_api::error::{
    AccessDenied, COPY_SOURCES_MAX, GroupError, Outage, PermissionError, PublishError,
};
use broker_api::{DeadLetterSource, DeadLetterSources, STAMP};
use model::TopicName;

use super::Operation::Write;
use super::Resource::Topic;
use super::{Call, Client};
use crate::services::Services;

impl Client {
    /// Checks that the caller may publish these copies of failed messages to `target`. A door calls it before it
    /// appends a client's batch. Returns immediately if the caller may write to all topics that the copies name.
    pub async fn check_failed_copies(
        &self,
        target: &TopicName,
        copies: &DeadLetterSources,
    ) -> Result<(), PublishError> {
        for source in self.unwritable_sources(copies)? {
            let services = self.authorize(Write, Topic(target))?;
            if failed_topic_of(services, &source.queue)
                .await?
                .is_none_or(|it| it == *target)
            {
                return Err(self.denied(source).into());
            }
        }
        Ok(())
    }

    /// Checks copies of failed messages that are scheduled for later. Any topic may have become the failed topic by
    /// then, so the exception for a queue with a different failed topic does not apply.
    pub(super) fn check_delayed_copies(
        &self,
        copies: &DeadLetterSources,
    ) -> Result<(), AccessDenied> {
        let sources = self.unwritable_sources(copies)?;
        sources.first().map_or(Ok(()), |it| Err(self.denied(it)))
    }

    fn unwritable_sources<'a>(
        &self,
        copies: &'a DeadLetterSources,
    ) -> Result<Vec<&'a DeadLetterSource>, AccessDenied> {
        if copies.0.len() > COPY_SOURCES_MAX {
            let catalog = self.authorize_login()?.node.catalog();
            if !self.may_on_every_topic(Write)? || catalog.topics_with(STAMP).next().is_some() {
                return Err(PermissionError::TooManyFailedCopies.into());
            }
        }
        let sources = copies.0.iter();
        Ok(Vec::from_iter(sources.filter(|it| {
            self.check_all_keys(Write, &it.topic).is_err() || self.is_stamping(&it.topic)
        })))
    }

    /// Returns true if the caller may write to the topic, and the topic stamps its records with their publisher.
    fn is_stamping(&self, name: &TopicName) -> bool {
        self.authorize(Write, Topic(name)).is_ok_and(|services| {
            let topic = services.topics.by_name(name);
            topic.is_some_and(|it| services.topics.stamps_publisher(&it))
        })
    }

    fn denied(&self, source: &DeadLetterSource) -> AccessDenied {
        let topic = Box::new(source.topic.clone());
        if self.is_stamping(&topic) {
            PermissionError::StampedCopy(topic).into()
        } else {
            PermissionError::FailedCopy(topic).into()
        }
    }
}

fn failed_topic_of<'a>(
    services: &'a Services,
    queue: &'a str,
) -> Call<'a, Option<TopicName>, PublishError> {
    Box::pin(async move {
        match services.queues.describe(queue).await {
            Ok(queue) => Ok(queue.and_then(|it| it.settings.failed_topic)),
            Err(GroupError::Unknown { .. } | GroupError::InvalidName) => Ok(None),
            Err(GroupError::CoordinatorUnavailable(why)) => {
                Err(PublishError::LeaderUnavailable(why))
            }
            Err(_) => Err(PublishError::LeaderUnavailable(Outage::NoLeader)),
        }
    })
}

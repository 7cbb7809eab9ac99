//! Operations on scheduled messages.

use broker_access::Right;
use broker_api::error::ScheduleError;
use broker_api::{Acks, DeadLetterSources, DelayedMessage, ScheduleReceipt, ScheduledPage};
use model::TopicName;

use super::Operation::{Read, Write};
use super::Resource::Topic;
use super::{Call, Client, call};

impl<'a> Client {
    /// Stores messages until they are due. Returns one receipt per message in order, whatever `acks` is. Creates the
    /// topic as a publish would.
    pub fn schedule(
        &'a self,
        topic: &'a TopicName,
        messages: Vec<DelayedMessage>,
        acks: Acks,
    ) -> Call<'a, Vec<ScheduleReceipt>, ScheduleError> {
        call(self.authorize(Write, Topic(topic)), |services| async move {
            self.check_keys(topic, messages.iter().map(|it| &it.record))?;
            let copies = DeadLetterSources::among(messages.iter().map(|it| &it.record));
            self.check_delayed_copies(&copies)?;
            let permit = self.permit(Right::ToCreateByPublishing(topic));
            let scheduled = services.scheduler.schedule(topic, messages, acks, permit);
            let receipts = scheduled.await?;
            self.record_publish(services, topic, None, receipts.len() as u64);
            Ok(receipts)
        })
    }

    /// Returns at most `max` of a topic's scheduled messages. `after` is the `next` of the previous page.
    pub fn scheduled(
        &'a self,
        topic: &'a TopicName,
        after: Option<&'a str>,
        max: usize,
    ) -> Call<'a, ScheduledPage, ScheduleError> {
        call(self.authorize(Read, Topic(topic)), |services| {
            services.scheduler.list(topic, after, max)
        })
    }

    /// Cancels a scheduled message. If this succeeds, the message is never delivered.
    pub fn cancel_scheduled(
        &'a self,
        topic: &'a TopicName,
        id: &'a str,
    ) -> Call<'a, (), ScheduleError> {
        call(self.authorize(Write, Topic(topic)), |services| {
            services.scheduler.cancel(topic, id)
        })
    }
}

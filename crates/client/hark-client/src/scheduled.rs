//! Delayed messages: scheduling, listing and cancelling them.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use http_api::{BulkReceipt, DeletedAnswer, DeliverAt, PublishLine};
use model::PartitionIndex;
use serde::de::DeserializeOwned;

use crate::batcher::line_of;
use crate::error::topic_name;
use crate::response::decode;
use crate::worker::millis;
use crate::{Acks, Backoff, Client, Error, Message, Request, ScheduleReceipt, ScheduledPage};

/// The retry period, which covers a failover.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// The delivery time of scheduled messages, and the options for publishing them.
#[derive(Debug, Clone)]
#[must_use]
pub struct Schedule {
    delay_ms: Option<u64>,
    deliver_at: Option<DeliverAt>,
    partition: Option<u32>,
    acks: Option<Acks>,
    retry_for: Option<Duration>,
}

impl Schedule {
    /// Schedules each message for delivery `delay` after the cluster has accepted it.
    pub fn after(delay: Duration) -> Self {
        Self::new(Some(millis(delay)), None)
    }

    /// Delivers at this time, in milliseconds since 1970. A time in the past means now.
    pub const fn at_ms(millis: u64) -> Self {
        Self::new(None, Some(DeliverAt(millis)))
    }

    /// Sets the partition. By default the message's key selects the partition, or its id if it has no key.
    pub const fn partition(mut self, partition: u32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Sets the acknowledgement level. With `all`, the messages of a gossip topic are replicated while they wait.
    pub fn acks(mut self, acks: Acks) -> Self {
        self.acks = Some(acks);
        self
    }

    /// Sets the retry period. The default is 30 seconds.
    pub const fn retry_for(mut self, period: Duration) -> Self {
        self.retry_for = Some(period);
        self
    }

    const fn new(delay_ms: Option<u64>, deliver_at: Option<DeliverAt>) -> Self {
        Self {
            delay_ms,
            deliver_at,
            partition: None,
            acks: None,
            retry_for: None,
        }
    }

    /// Appends a message as a line of JSON. A message without an id is given one, which makes retries safe.
    fn write(&self, topic: &str, Message { record, id }: Message, to: &mut Vec<u8>) {
        let has_header = record.headers.iter().any(|it| it.name == "hark-id");
        let id = id.or_else(|| (!has_header).then(random_id));
        let line = PublishLine {
            topic: Some(topic.into()),
            id: id.map(Into::into),
            delay_ms: self.delay_ms,
            deliver_at: self.deliver_at,
            ..line_of(&record, self.partition.map(PartitionIndex))
        };
        // Serializing strings and numbers cannot fail.
        let _ = serde_json::to_writer(&mut *to, &line);
        to.push(b'\n');
    }
}

impl Client {
    /// Schedules a message for later delivery. Returns once the cluster has it on disk. The id in the receipt can be
    /// used to cancel the message.
    pub async fn schedule(
        &self,
        topic: &str,
        message: impl Into<Message>,
        schedule: &Schedule,
    ) -> Result<ScheduleReceipt, Error> {
        let mut body = Vec::new();
        schedule.write(topic_name(topic)?.as_str(), message.into(), &mut body);
        let request = Request::post(&["publish"]).body("application/json", body);
        self.send_scheduled(request, schedule).await
    }

    /// Schedules several messages for later delivery, in order and with one request. After an error, some of them may
    /// have been scheduled.
    pub async fn schedule_all(
        &self,
        topic: &str,
        messages: impl IntoIterator<Item = Message>,
        schedule: &Schedule,
    ) -> Result<(), Error> {
        let topic = topic_name(topic)?;
        let mut body = Vec::new();
        for message in messages {
            schedule.write(topic.as_str(), message, &mut body);
        }
        let request = Request::post(&["topics", topic.as_str(), "records"]);
        let request = request.body("application/x-ndjson", body);
        let sent = self.send_scheduled::<BulkReceipt>(request, schedule);
        sent.await.map(drop)
    }

    /// Returns up to `max` of a topic's scheduled messages, soonest first. `after` is the `next` of the previous page.
    pub async fn scheduled(
        &self,
        topic: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<ScheduledPage<'static>, Error> {
        let request = Request::get(&["topics", topic_name(topic)?.as_str(), "scheduled"]);
        let request = request.query("max", max).query_opt("after", after);
        Ok(self.call(&request).await?)
    }

    /// Cancels a scheduled message, so that it is never delivered. Fails with `unknown_message` if the message is no
    /// longer scheduled.
    pub async fn cancel_scheduled(&self, topic: &str, id: &str) -> Result<(), Error> {
        let request = Request::delete(&["topics", topic_name(topic)?.as_str(), "scheduled", "-"]);
        self.call::<DeletedAnswer>(&request.query("id", id)).await?;
        Ok(())
    }

    async fn send_scheduled<T: DeserializeOwned>(
        &self,
        request: Request,
        schedule: &Schedule,
    ) -> Result<T, Error> {
        let request = request.query_opt("acks", schedule.acks.as_ref().map(|Acks(acks)| acks));
        let backoff = Backoff::lasting(schedule.retry_for.unwrap_or(RETRY_FOR));
        let request = request.harmless();
        Ok(decode(&self.call_bytes_with(&request, backoff).await?)?)
    }
}

/// Returns a random 128-bit id in hexadecimal. It is the output of a hash whose random key differs for each call.
pub(crate) fn random_id() -> String {
    let key = RandomState::new();
    format!("{:016x}{:016x}", key.hash_one(0), key.hash_one(1))
}

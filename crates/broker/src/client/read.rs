//! Reading topics. Streams ask again for each read, so they end when the right does.

use bytes::Bytes;
use model::{NodeId, PartitionIndex, TopicName};
use wire::cursor::Cursor;

use super::Operation::Read;
use super::Resource::Topic;
use super::{Call, Client, call};
use crate::api::{Delivered, Fetch, FetchedPartition, Poll, Polled, PolledBatches, Portion, Start};
use crate::error::FetchError;

type Reading<'a, T> = Call<'a, T, FetchError>;

impl<'a> Client {
    /// Reads records, waiting for the first.
    pub fn poll(&'a self, mut poll: Poll) -> Reading<'a, Polled> {
        poll.wait = self.caller().limit(poll.wait);
        let granted = self.authorize(Read, Topic(&poll.topic));
        call(granted, |inner| inner.poll(poll))
    }

    /// The same of another size.
    pub fn poll_portion(&'a self, mut poll: Poll, portion: Portion) -> Reading<'a, Polled> {
        poll.wait = self.caller().limit(poll.wait);
        let granted = self.authorize(Read, Topic(&poll.topic));
        call(granted, |inner| inner.poll_portion(poll, portion))
    }

    /// The same in the order of their times, across partitions. The newest records wait a moment for earlier ones.
    pub fn poll_by_time(&'a self, mut poll: Poll) -> Reading<'a, Polled> {
        poll.wait = self.caller().limit(poll.wait);
        let granted = self.authorize(Read, Topic(&poll.topic));
        call(granted, |inner| inner.poll_by_time(poll))
    }

    /// Reads committed records from the copies of one node, and from the leaders where it has no copy.
    pub fn poll_from(&'a self, node: NodeId, mut poll: Poll) -> Reading<'a, Polled> {
        poll.wait = self.caller().limit(poll.wait);
        let granted = self.authorize(Read, Topic(&poll.topic));
        call(granted, |inner| inner.poll_from(node, poll))
    }

    /// Reads batches as they are stored, waiting for the first. The poll's limit of records does not apply.
    pub fn poll_batches_portion(
        &'a self,
        mut poll: Poll,
        portion: Portion,
    ) -> Reading<'a, PolledBatches> {
        poll.wait = self.caller().limit(poll.wait);
        let granted = self.authorize(Read, Topic(&poll.topic));
        call(granted, |inner| inner.poll_batches(poll, portion))
    }

    /// Reads whole batches.
    pub fn fetch(&'a self, mut fetch: Fetch) -> Reading<'a, Vec<FetchedPartition>> {
        fetch.wait = self.caller().limit(fetch.wait);
        let granted = self.authorize(Read, Topic(&fetch.topic));
        call(granted, |inner| inner.fetch(fetch))
    }

    /// Reads about as many stored batches as fit one answer.
    pub fn poll_batches(&'a self, poll: Poll) -> Reading<'a, PolledBatches> {
        self.poll_batches_portion(poll, Portion::default())
    }

    /// The newest of the last records of all partitions, by timestamp and then by offset.
    pub fn last(&'a self, topic: &'a TopicName) -> Reading<'a, Option<Delivered>> {
        let granted = self.authorize(Read, Topic(topic));
        call(granted, |inner| inner.last(topic))
    }

    /// The newest record with this key. A null value says that the key was deleted.
    pub fn last_of_key(
        &'a self,
        topic: &'a TopicName,
        key: &'a Bytes,
    ) -> Reading<'a, Option<Delivered>> {
        let granted = self.authorize(Read, Topic(topic));
        call(granted, |inner| inner.last_of_key(topic, key))
    }

    /// Whether a read that must [leave no trace](crate::quietly) finds the topic on this node.
    pub fn can_read_quietly(&self, topic: &TopicName) -> Result<bool, FetchError> {
        Ok(self.authorize(Read, Topic(topic))?.can_read_quietly(topic))
    }

    /// Refuses a topic that does not exist, unless a publish would create it.
    pub fn check_readable(&'a self, topic: &'a TopicName) -> Reading<'a, ()> {
        call(self.authorize(Read, Topic(topic)), |inner| async move {
            inner.find_expected(topic).await.map(drop)
        })
    }

    /// The position of each partition for this start. Before the topic exists, the cursor
    /// [awaits](Cursor::awaits_topic) it.
    pub fn resolve(&'a self, topic: &'a TopicName, start: &Start) -> Reading<'a, Cursor> {
        let mut start = start.clone();
        call(self.authorize(Read, Topic(topic)), |inner| async move {
            let now = tokio::time::Instant::now();
            if inner.expect(topic, &mut start, now).await?.is_none() {
                return Ok(Cursor::awaiting());
            }
            let topic = inner.topic_to_read_from(topic, &start).await?;
            let partitions: Vec<PartitionIndex> = topic.indexes().collect();
            let positions = inner.located(&topic, &partitions, &start).await?;
            Ok(Cursor::new(topic.id, positions))
        })
    }
}

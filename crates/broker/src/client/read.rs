//! Reading topics. A read that waits ends when the right does.

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _, join_all};
use model::TopicName;
use wire::cursor::Cursor;

use super::Operation::Read;
use super::Resource::Topic;
use super::{Call, Client, call};
use crate::api::{Batches, Delivered, Polled, ReadRequest, Start};
use crate::error::FetchError;
use crate::read::SharedResponse;

type Reading<'a, T> = Call<'a, T, FetchError>;

impl<'a> Client {
    /// Reads batches as they are stored, and answers the requests in their order. All topics are waited for at once: the
    /// first answer ends the wait. Byte limits count the batches of all requests together.
    pub fn read(
        &'a self,
        requests: Vec<ReadRequest>,
    ) -> BoxFuture<'a, Vec<Result<Batches, FetchError>>> {
        let shared = SharedResponse::default();
        let reads = requests.into_iter().map(|mut request| {
            request.wait = self.caller().limit(request.wait);
            let topic = request.topic.clone();
            let read = call(self.authorize(Read, Topic(&topic)), |services| {
                services.read.read(request, shared.clone())
            });
            let read = self.while_allowed(read, move || self.check(Read, Topic(&topic)));
            let shared = shared.clone();
            read.inspect(move |_| shared.end_waits())
        });
        Box::pin(join_all(reads))
    }

    /// Reads one topic, and decodes its batches into records.
    pub fn poll(&'a self, request: impl Into<ReadRequest>) -> Reading<'a, Polled> {
        // Not generic, so that the future is compiled in this crate.
        fn poll(client: &Client, mut request: ReadRequest) -> Reading<'_, Polled> {
            request.wait = client.caller().limit(request.wait);
            let topic = request.topic.clone();
            let granted = client.authorize(Read, Topic(&topic));
            let read = call(granted, |services| services.read.poll(request));
            Box::pin(client.while_allowed(read, move || client.check(Read, Topic(&topic))))
        }
        poll(self, request.into())
    }

    /// The newest of the last records of all partitions, by timestamp and then by offset.
    pub fn last(&'a self, topic: &'a TopicName) -> Reading<'a, Option<Delivered>> {
        let granted = self.authorize(Read, Topic(topic));
        call(granted, |services| services.read.last(topic, None))
    }

    /// The newest record with this key. A null value says that the key was deleted.
    pub fn last_of_key(
        &'a self,
        topic: &'a TopicName,
        key: &'a Bytes,
    ) -> Reading<'a, Option<Delivered>> {
        let granted = self.authorize(Read, Topic(topic));
        call(granted, |services| services.read.last(topic, Some(key)))
    }

    /// Whether a read that must [leave no trace](crate::quietly) finds the topic on this node.
    pub fn can_read_quietly(&self, topic: &TopicName) -> Result<bool, FetchError> {
        Ok(self
            .authorize(Read, Topic(topic))?
            .gossip
            .can_read_quietly(topic))
    }

    /// Refuses a topic that does not exist, unless a publish would create it.
    pub fn check_readable(&'a self, topic: &'a TopicName) -> Reading<'a, ()> {
        call(self.authorize(Read, Topic(topic)), |services| async move {
            services.topics.find_expected(topic).await.map(drop)
        })
    }

    /// The position of each partition for this start. Before the topic exists, the cursor
    /// [awaits](Cursor::awaits_topic) it.
    pub fn resolve(&'a self, topic: &'a TopicName, start: &Start) -> Reading<'a, Cursor> {
        let granted = self.authorize(Read, Topic(topic));
        call(granted, |services| {
            services.read.resolve(topic, start.clone())
        })
    }
}

//! Operations that read topics. A waiting read fails as soon as the caller loses the right to read.

use broker_api::error::{AccessDenied, FetchError};
use broker_api::{
    BatchesResponse, BrowsePage, BrowseRequest, DeliverySize, KeyFilter, Lookup, PollResponse,
    ReadMode, ReadRequest, ReadStart,
};
use broker_read::SharedResponse;
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use model::{NodeId, PartitionIndex, TopicName};
use tasks::join_all;
use wire::cursor::Cursor;

use super::Operation::Read;
use super::Resource::Topic;
use super::{Call, Client, call, call_boxed};

type ReadCall<'a, T> = Call<'a, T, FetchError>;

impl<'a> Client {
    /// Reads stored batches, and returns one result per request in order. The first request to complete ends the wait
    /// of all others. Byte limits apply to the batches of all requests together.
    pub fn read(
        &'a self,
        requests: Vec<ReadRequest>,
    ) -> BoxFuture<'a, Vec<Result<BatchesResponse, FetchError>>> {
        let shared = SharedResponse::default();
        let reads = requests.into_iter().map(|mut request| {
            self.caller().restrict(&mut request);
            let topic = request.topic.clone();
            let read = call_boxed(self.authorize(Read, Topic(&topic)), |services| {
                services.read.read_for_client(request, shared.clone())
            });
            let read = self.while_allowed(read, move || self.check(Read, Topic(&topic)));
            let shared = shared.clone();
            read.inspect(move |_| shared.end_waits())
        });
        Box::pin(join_all(reads))
    }

    pub fn poll(&'a self, request: impl Into<ReadRequest>) -> ReadCall<'a, PollResponse> {
        // Not generic, so that the future is compiled in this crate.
        fn poll(client: &Client, mut request: ReadRequest) -> ReadCall<'_, PollResponse> {
            client.caller().restrict(&mut request);
            let topic = request.topic.clone();
            let granted = client.authorize(Read, Topic(&topic));
            let read = call_boxed(granted, |services| services.read.poll_for_client(request));
            Box::pin(client.while_allowed(read, move || client.check(Read, Topic(&topic))))
        }
        poll(self, request.into())
    }

    /// Counts the caller as a waiting reader while it shares another caller's read. Completes only when the caller
    /// loses the right to read the topic.
    pub async fn wait_shared(&self, name: &TopicName) -> AccessDenied {
        let _waiting = match self.authorize(Read, Topic(name)) {
            Ok(services) => services.node.counts.count_waiting(),
            Err(denied) => return denied,
        };
        self.until_denied(|| self.check(Read, Topic(name))).await
    }

    /// Authorizes and counts the delivery of records that another caller's read has fetched for this caller too.
    pub fn deliver_shared(&self, name: &TopicName, size: DeliverySize) -> Result<(), AccessDenied> {
        let services = self.authorize(Read, Topic(name))?;
        services
            .read
            .count_delivery(services.topics.by_name(name).as_deref(), size);
        Ok(())
    }

    /// Returns true if a record after the cursor is stored in two origin logs, because it was retried on another node.
    /// Readers at different positions may then get different copies of it.
    pub fn has_duplicates(&self, name: &TopicName, cursor: &Cursor) -> Result<bool, AccessDenied> {
        let services = self.authorize(Read, Topic(name))?;
        let topic = services.topics.by_id(cursor.topic());
        Ok(topic.is_some_and(|it| it.has_copies_after(cursor)))
    }

    /// Returns a page of a topic, or waits for new records if the request has the `head` cursor of an earlier page.
    /// Never creates the topic.
    pub fn browse(&'a self, mut request: BrowseRequest) -> ReadCall<'a, BrowsePage> {
        request.wait = self.caller().limit(request.wait);
        if self.caller().read_mode == ReadMode::Passive {
            request.mode = ReadMode::Passive;
        }
        let topic = request.topic.clone();
        let granted = self.authorize(Read, Topic(&topic));
        let read = call_boxed(granted, |services| services.read.browse(request));
        Box::pin(self.while_allowed(read, move || self.check(Read, Topic(&topic))))
    }

    /// Returns the cursor before the newest `count` records that match `filter`.
    pub fn before_last(
        &'a self,
        topic: &'a TopicName,
        partitions: Option<Vec<PartitionIndex>>,
        count: usize,
        filter: Option<KeyFilter>,
    ) -> ReadCall<'a, Cursor> {
        let mode = self.caller().read_mode;
        call_boxed(self.authorize(Read, Topic(topic)), |services| {
            services
                .read
                .before_last(topic, partitions, count, filter, mode)
        })
    }

    /// Returns the cursor from which polls get the newest record of each key, and then all later records.
    pub fn begin_snapshot(&'a self, topic: &'a TopicName) -> ReadCall<'a, Cursor> {
        call_boxed(self.authorize(Read, Topic(topic)), |services| {
            services.read.begin_snapshot(topic, self.caller().read_mode)
        })
    }

    /// Returns the newest of the partitions' last records, by timestamp and then by offset.
    pub fn last(&'a self, topic: &'a TopicName) -> ReadCall<'a, Lookup> {
        let granted = self.authorize(Read, Topic(topic));
        call_boxed(granted, |services| {
            services.read.look_up(topic, None, self.caller().read_mode)
        })
    }

    /// Returns the newest record with this key. A null value is a tombstone.
    pub fn last_of_key(&'a self, topic: &'a TopicName, key: &'a Bytes) -> ReadCall<'a, Lookup> {
        let granted = self.authorize_key(topic, key);
        call_boxed(granted, |services| {
            services
                .read
                .look_up(topic, Some(key), self.caller().read_mode)
        })
    }

    /// Returns true if this node can serve the topic's records without first subscribing to it.
    pub fn can_read_passively(&self, topic: &TopicName) -> Result<bool, FetchError> {
        let services = self.authorize(Read, Topic(topic))?;
        Ok(services.gossip.can_read_passively(topic))
    }

    /// Fails if the topic does not exist and a publish would not create it.
    pub fn check_readable(&'a self, topic: &'a TopicName) -> ReadCall<'a, ()> {
        call(self.authorize(Read, Topic(topic)), |services| async move {
            services.topics.find_expected(topic).await.map(drop)
        })
    }

    /// Resolves `start` to an offset in each partition. If the topic does not exist yet, the cursor
    /// [awaits](Cursor::awaits_topic) it.
    pub fn resolve(&'a self, topic: &'a TopicName, start: &ReadStart) -> ReadCall<'a, Cursor> {
        self.resolve_for(topic, start, None)
    }

    /// Like [`Self::resolve`], for a reader that may prefer the replicas of a node.
    pub fn resolve_for(
        &'a self,
        topic: &'a TopicName,
        start: &ReadStart,
        prefer: Option<NodeId>,
    ) -> ReadCall<'a, Cursor> {
        let granted = self.authorize(Read, Topic(topic));
        call(granted, |services| {
            services
                .read
                .resolve(topic, start.clone(), self.caller().read_mode, prefer)
        })
    }
}

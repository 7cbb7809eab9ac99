//! Short forms of the calls that many tests make. Those that return no `Result` fail the test on an error.

use broker::{
    Acks, BatchesResponse, Client, CursorCommit, Delivered, FetchError, GroupDescription,
    GroupError, GroupPollRequest, GroupPollResponse, GroupReset, NewTopic, PartitionBatches,
    PartitionExtent, PollRequest, PollResponse, Publish, PublishError, ReadRequest, ReadStart,
    Receipt, Reconfiguration, ReplicationChanges, TopicDescription, TopicError, TopicSettings,
};
use model::{Mode, Offset, PartitionIndex, TopicName};
use test_broker::{Retry, eventually};
use tokio::task::JoinHandle;
use wire::Batch;
use wire::cursor::Cursor;

use crate::fixtures::{assigned, new_topic, peek, poll, publish_of};

pub(crate) trait Calls {
    fn api(&self) -> &Client;

    async fn create(&self, new: NewTopic) -> TopicDescription {
        self.api().create_topic(new).await.unwrap()
    }

    async fn add_topic(&self, name: &str, partitions: u32) -> TopicName {
        self.create(new_topic(name, partitions)).await.name
    }

    async fn add_topic_with(
        &self,
        name: &str,
        partitions: u32,
        settings: TopicSettings,
    ) -> TopicName {
        let mut new = new_topic(name, partitions);
        new.settings = settings;
        self.create(new).await.name
    }

    async fn switch(&self, name: &TopicName, mode: Mode, count: Option<u32>) -> TopicDescription {
        self.api().switch_mode(name, mode, count).await.unwrap()
    }

    async fn set_compaction(
        &self,
        name: &TopicName,
        is_on: bool,
    ) -> Result<TopicDescription, TopicError> {
        let changes = Reconfiguration {
            is_compacted: Some(is_on),
            ..Reconfiguration::default()
        };
        self.api().reconfigure(name, changes).await
    }

    async fn configure_copies(
        &self,
        name: &TopicName,
        copies: ReplicationChanges,
    ) -> Result<TopicDescription, TopicError> {
        let changes = Reconfiguration {
            copies,
            ..Reconfiguration::default()
        };
        self.api().reconfigure(name, changes).await
    }

    async fn reset_group(
        &self,
        group: &str,
        topic: &TopicName,
        start: &ReadStart,
    ) -> Result<GroupDescription, GroupError> {
        let reset = GroupReset::new(group, topic, start.clone());
        self.api().reset_group_with(reset).await
    }

    async fn delete_before(&self, name: &TopicName, index: PartitionIndex, before: Offset) {
        let deleted = self.api().delete_records(name, index, before);
        deleted.await.unwrap();
    }

    /// Returns the bounds of a partition that this node leads.
    fn extent(&self, name: &TopicName, partition: usize) -> PartitionExtent {
        let topic = self.api().topic(name).unwrap();
        topic.partitions[partition].held.unwrap()
    }

    /// Publishes with the usual acknowledgement.
    async fn submit(&self, publish: Publish) -> Vec<Receipt> {
        self.api().publish(publish, Acks::Usual).await.unwrap()
    }

    /// Publishes to the partitions that the broker chooses.
    async fn send_texts(&self, name: &TopicName, texts: &[impl AsRef<str>]) -> Vec<Receipt> {
        self.submit(publish_of(name, texts)).await
    }

    /// Publishes to partition 0.
    async fn send(&self, name: &TopicName, texts: &[&str]) -> Vec<Receipt> {
        self.send_to(name, 0, texts).await.unwrap()
    }

    async fn send_one(&self, name: &TopicName, partition: u32, text: &str) -> Receipt {
        let receipts = self.send_to(name, partition, &[text]).await;
        receipts.unwrap().remove(0)
    }

    async fn send_to(&self, name: &TopicName, partition: u32, texts: &[&str]) -> Sent {
        let publish = publish_of(name, texts).to(PartitionIndex(partition));
        self.api().publish(publish, Acks::Usual).await
    }

    fn spawn_send(&self, name: &TopicName, partition: u32, texts: &[&str]) -> JoinHandle<Sent> {
        let publish = publish_of(name, texts).to(PartitionIndex(partition));
        let client = self.api().clone();
        tokio::spawn(async move { client.publish(publish, Acks::Usual).await })
    }

    async fn append_to(&self, name: &TopicName, partition: u32, batch: Batch) -> Appended {
        let index = PartitionIndex(partition);
        let appended = self.api().append(name, None, index, batch, Acks::Usual);
        appended.await.map(Option::unwrap)
    }

    /// Appends to partition 0.
    async fn send_batch(&self, name: &TopicName, batch: Batch) -> Receipt {
        self.append_to(name, 0, batch).await.unwrap()
    }

    async fn poll_from(&self, name: &TopicName, start: ReadStart) -> PollResponse {
        self.api().poll(poll(name, start)).await.unwrap()
    }

    /// Polls without waiting.
    async fn peek(&self, name: &TopicName, start: ReadStart) -> Result<PollResponse, FetchError> {
        self.api().poll(peek(name, start)).await
    }

    fn spawn_poll(&self, poll: PollRequest) -> JoinHandle<Result<PollResponse, FetchError>> {
        let client = self.api().clone();
        tokio::spawn(async move { client.poll(poll).await })
    }

    async fn read_all(&self, name: &TopicName) -> Vec<Delivered> {
        let mut all = Vec::new();
        let mut start = ReadStart::Earliest;
        loop {
            let polled = self.peek(name, start).await.unwrap();
            if polled.records.is_empty() {
                return all;
            }
            all.extend(polled.records);
            start = ReadStart::Cursor(polled.cursor);
        }
    }

    async fn batches(
        &self,
        request: impl Into<ReadRequest>,
    ) -> Result<BatchesResponse, FetchError> {
        self.api().read(vec![request.into()]).await.remove(0)
    }

    async fn fetch(&self, request: ReadRequest) -> Vec<PartitionBatches> {
        self.batches(request).await.unwrap().parts
    }

    fn spawn_fetch(&self, request: ReadRequest) -> JoinHandle<Vec<PartitionBatches>> {
        let client = self.api().clone();
        let read = async move { client.read(vec![request]).await.remove(0).unwrap().parts };
        tokio::spawn(read)
    }

    fn polls_waiting(&self) -> u64 {
        let monitor = self.api().describe_cluster().unwrap();
        monitor.counters().polls_waiting
    }

    async fn until_waiting(&self, count: u64) {
        let what = format!("{count} reads wait");
        eventually(&what, || self.polls_waiting() == count).await;
    }

    async fn poll_group(&self, poll: GroupPollRequest) -> GroupPollResponse {
        self.api().group_poll(poll, None).await.unwrap()
    }

    fn spawn_group_poll(&self, poll: GroupPollRequest) -> JoinHandle<GroupPollResponse> {
        let client = self.api().clone();
        tokio::spawn(async move { client.group_poll(poll, None).await.unwrap() })
    }

    /// Polls until the member has this many partitions.
    async fn poll_until(&self, poll: GroupPollRequest, partitions: usize) -> GroupPollResponse {
        let retry = Retry::start();
        loop {
            let polled = self.poll_group(poll.clone()).await;
            if assigned(&polled).len() == partitions {
                return polled;
            }
            retry.pause(&polled.assignment).await;
        }
    }

    async fn try_commit(&self, group: &str, consumer: Option<&str>, cursor: Cursor) -> Committed {
        let commit = CursorCommit {
            group: group.to_owned(),
            consumer: consumer.map(str::to_owned),
            cursor,
        };
        self.api().commit(commit).await
    }

    /// Commits for a member of the group "g".
    async fn commit_as(&self, consumer: &str, cursor: Cursor) {
        self.try_commit("g", Some(consumer), cursor).await.unwrap();
    }

    /// Commits for a group without members.
    async fn commit_for(&self, group: &str, cursor: Cursor) {
        self.try_commit(group, None, cursor).await.unwrap();
    }
}

type Sent = Result<Vec<Receipt>, PublishError>;
type Appended = Result<Receipt, PublishError>;
type Committed = Result<(), GroupError>;

impl Calls for Client {
    fn api(&self) -> &Client {
        self
    }
}

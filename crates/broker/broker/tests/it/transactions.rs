//! Transactions that stay open, abort or pile up, and their effect on the other features.

mod backup;
mod compaction;
mod conditions;
mod counts;
mod failover;
mod limits;
mod reads;

use std::time::Duration;

use broker::{Acks, ChainAppend, Client, ReadStart, TransactionContext};
use model::{NodeId, Offset, PartitionIndex, Record, Sequence, TopicName};
use test_broker::until;
use tokio::sync::Notify;
use transactions::{EndProtocol, EndRequest};
use wire::BatchBuilder;
use wire::transaction::Outcome::{self, Abort, Commit};

use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{offset, record, replicated_topic, texts, time};

/// A Kafka producer of the second protocol, in which each transaction has an epoch of its own.
struct Producer {
    client: Client,
    transaction: TransactionContext,
    /// The topic of each record in the open transaction.
    sent: Vec<TopicName>,
}

impl Producer {
    async fn new(client: &Client, id: &str) -> Self {
        let id: broker::TransactionalId = id.parse().unwrap();
        client.prepare_transactions(&id).await.unwrap();
        let init = async || {
            client
                .init_transactions(id.clone(), Duration::from_secs(3600), None)
                .await
        };
        let producer = until(init, Result::is_ok).await.unwrap();
        Self {
            client: client.clone(),
            transaction: TransactionContext {
                id,
                producer,
                enrols: true,
            },
            sent: Vec::new(),
        }
    }

    /// Appends a batch to partition 0, and returns its offset.
    async fn send_records(&mut self, name: &TopicName, records: &[Record]) -> Offset {
        let sent = self.sent.iter().filter(|it| *it == name).count();
        let mut builder = BatchBuilder::new(time(7)).producer(wire::batch::Producer {
            id: self.transaction.producer.id,
            epoch: self.transaction.producer.epoch,
            base_sequence: Sequence::ZERO.wrapping_add(sent as u32),
        });
        for record in records {
            builder.push(record).unwrap();
            self.sent.push(name.clone());
        }
        let append = ChainAppend {
            partition: PartitionIndex(0),
            batch: builder.build().unwrap().in_transaction(),
            acks: Acks::Usual,
            replication_timeout: Duration::from_secs(10),
            placed: &Notify::new(),
        };
        let writer = self.client.writers(vec![name]).await.remove(0).unwrap();
        let appended = until(
            async || writer.append_in(&self.transaction, append.clone()).await,
            Result::is_ok,
        );
        appended.await.unwrap().unwrap().offset
    }

    async fn send(&mut self, name: &TopicName, text: &str) -> Offset {
        self.send_records(name, &[record(text)]).await
    }

    /// Returns once the outcome is on disk.
    async fn decide(&mut self, outcome: Outcome) {
        let end = EndRequest {
            id: self.transaction.id.clone(),
            producer: self.transaction.producer,
            outcome,
            protocol: EndProtocol::NextEpoch,
        };
        let ended = until(
            async || self.client.end_transaction(end.clone()).await,
            Result::is_ok,
        );
        self.transaction.producer = ended.await.unwrap();
        self.sent.clear();
    }

    /// Returns once all participants have their markers.
    async fn end(&mut self, outcome: Outcome) {
        self.decide(outcome).await;
        let described = async || self.client.transaction(&self.transaction.id).await;
        until(
            described,
            |it| matches!(it, Ok(Some(it)) if !it.phase.is_unfinished()),
        )
        .await
        .unwrap();
    }

    async fn run(&mut self, name: &TopicName, text: &str, outcome: Outcome) {
        self.send(name, text).await;
        self.end(outcome).await;
    }
}

fn leader_of(client: &Client, name: &TopicName) -> NodeId {
    client.topic(name).unwrap().partitions[0].leader.unwrap()
}

/// Starts two nodes with a topic of one replica. Returns its leader first.
async fn leader_and_other() -> (std::sync::Arc<Hub>, Vec<ClusterNode>, TopicName) {
    let (hub, mut nodes, name) = Hub::with_topic(2, replicated_topic("t", 1, 1)).await;
    let leader = leader_of(&nodes[0], &name);
    nodes.sort_by_key(|it| it.id != leader);
    (hub, nodes, name)
}

async fn all_texts(client: &Client, name: &TopicName) -> Vec<String> {
    texts(&client.read_all(name).await)
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_predecessor_hides_aborted_records_and_waits_for_open_ones() {
    let (hub, nodes) = Hub::of(2).await;
    let name = nodes[0].create(replicated_topic("t", 1, 1)).await.name;
    let leader = leader_of(&nodes[0], &name);
    let other = nodes.iter().find(|it| it.id != leader).unwrap();
    let mut producer = Producer::new(other, "p").await;
    producer.run(&name, "aborted", Abort).await;
    producer.send(&name, "late").await;
    other.switch(&name, model::Mode::Gossip, None).await;
    other
        .subscribe_node(std::slice::from_ref(&name), None, true)
        .await
        .unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    producer.end(Commit).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    hub.cut(leader, true);
    assert_eq!(all_texts(other, &name).await, ["late"]);
}

//! Producers that run a transaction in several requests, as Kafka's clients do. Each request goes through a random node.

use std::time::Duration;

use broker::{
    Acks, AddedPartitions, Broker, ChainAppend, PartitionSet, TransactionContext, TransactionError,
};
use model::{PartitionIndex, Sequence};
use tokio::sync::Notify;
use transactions::{EndProtocol, EndRequest, Error, Producer, TransactionalId};
use wire::transaction::{Outcome, Serial};
use wire::{Batch, BatchBuilder};

use super::Workload;
use super::ledger::Stage;

const TIMEOUT: Duration = Duration::from_secs(4);
const ATTEMPTS: u32 = 8;

/// A producer's state from the initialisation of its transactional id until it is fenced or gives up.
struct Session {
    transaction: TransactionContext,
    sequences: Vec<Sequence>,
}

impl Workload {
    /// Runs transactions forever. With `renews_epoch`, the producer uses version 2 of the protocol (KIP-890), in which
    /// each transaction gets a new epoch.
    pub(super) async fn produce(self, id: &'static str, renews_epoch: bool) {
        let id: TransactionalId = id.parse().unwrap_or_else(|error| panic!("{error}"));
        loop {
            self.world.think(600).await;
            let Some(producer) = self.init(&id).await else {
                continue;
            };
            let mut session = Session {
                transaction: TransactionContext {
                    id: id.clone(),
                    producer,
                    enrols: renews_epoch,
                },
                sequences: vec![Sequence::ZERO; self.input.partitions as usize],
            };
            while self.run(&mut session).await.is_some() {
                self.world.think(100).await;
            }
        }
    }

    async fn init(&self, id: &TransactionalId) -> Option<Producer> {
        let init = async |broker: Broker| {
            broker.prepare_transactions(id).await?;
            broker.init_transactions(id.clone(), TIMEOUT, None).await
        };
        self.world.request(init).await?.ok()
    }

    /// Runs one transaction. Returns `None` if the producer must start again.
    async fn run(&self, session: &mut Session) -> Option<()> {
        let number = self.world.next_batch();
        let mut serial = None;
        for _ in 0..=self.world.below(4) {
            let partition = PartitionIndex(self.world.below(self.input.partitions.into()) as u32);
            if !session.transaction.enrols {
                serial = Some(self.enrol(&session.transaction, partition).await?);
            }
            self.append(session, number, partition).await?;
            self.ledger.lock().reach(number, Stage::Stored);
        }
        let outcome = match self.world.below(100) {
            0..70 => Outcome::Commit,
            70..96 => Outcome::Abort,
            _ => {
                self.world.think(4_000).await;
                return None;
            }
        };
        let TransactionContext {
            id,
            producer,
            enrols,
        } = session.transaction.clone();
        let protocol = if enrols {
            EndProtocol::NextEpoch
        } else {
            EndProtocol::SameEpoch(serial)
        };
        let end = EndRequest {
            id,
            producer,
            outcome,
            protocol,
        };
        if outcome == Outcome::Commit {
            self.ledger.lock().reach(number, Stage::CommitSent);
        }
        let send = move |broker: Broker| {
            let end = end.clone();
            async move { broker.end_transaction(end).await }
        };
        session.transaction.producer = self.send(number, send).await?;
        if outcome == Outcome::Commit {
            self.ledger.lock().reach(number, Stage::Committed);
            self.world.lock().history.acknowledged += 1;
        }
        if enrols {
            session.sequences.fill(Sequence::ZERO);
        }
        Some(())
    }

    async fn enrol(
        &self,
        transaction: &TransactionContext,
        partition: PartitionIndex,
    ) -> Option<Serial> {
        for _ in 0..ATTEMPTS {
            let mut partitions = PartitionSet::default();
            partitions.insert(&self.input.name, partition, ());
            let id = transaction.id.clone();
            let producer = transaction.producer;
            match self
                .world
                .request(|it| async move { it.enrol_partitions(id, producer, partitions).await })
                .await
            {
                Some(Ok(AddedPartitions::All(serial))) => return Some(serial),
                Some(Err(error)) if is_final(&error) => break,
                _ => self.world.think(100).await,
            }
        }
        None
    }

    async fn append(
        &self,
        session: &mut Session,
        number: u64,
        partition: PartitionIndex,
    ) -> Option<()> {
        let sequence = &mut session.sequences[partition.0 as usize];
        let batch = self.batch(number, session.transaction.producer, *sequence)?;
        *sequence = sequence.wrapping_add(1);
        let name = self.input.name.clone();
        let transaction = session.transaction.clone();
        let send = move |broker: Broker| {
            let name = name.clone();
            let transaction = transaction.clone();
            let batch = batch.clone();
            async move {
                let Some(Ok(writer)) = broker.writers(vec![&name]).await.pop() else {
                    return Err(TransactionError::CoordinatorUnavailable(
                        broker::Outage::TopicNotOpen,
                    ));
                };
                let append = ChainAppend {
                    partition,
                    batch,
                    acks: Acks::Usual,
                    replication_timeout: TIMEOUT,
                    placed: &Notify::new(),
                };
                writer.append_in(&transaction, append).await
            }
        };
        self.send(number, send).await.map(drop)
    }

    fn batch(
        &self,
        number: u64,
        Producer { id, epoch }: Producer,
        base_sequence: Sequence,
    ) -> Option<Batch> {
        let mut builder = BatchBuilder::new(self.world.wall()).producer(wire::batch::Producer {
            id,
            epoch,
            base_sequence,
        });
        builder.push(&self.ledger.lock().new_message(number)).ok()?;
        Some(builder.build()?.in_transaction())
    }

    /// Repeats a request until it succeeds or fails permanently. Sometimes a copy of it arrives later.
    async fn send<T, F>(
        &self,
        number: u64,
        send: impl Fn(Broker) -> F + Clone + Send + 'static,
    ) -> Option<T>
    where
        T: std::fmt::Debug + Send,
        F: Future<Output = Result<T, TransactionError>> + Send,
    {
        if self.world.chance(15) {
            let world = self.world.clone();
            let send = send.clone();
            tokio::spawn(async move {
                world.think(150).await;
                let outcome = world.request(send).await;
                world.note(format_args!(
                    "transaction {number}, a late copy: {outcome:?}"
                ));
            });
        }
        for _ in 0..ATTEMPTS {
            let outcome = self.world.request(send.clone()).await;
            self.world
                .note(format_args!("transaction {number}: {outcome:?}"));
            match outcome {
                Some(Ok(value)) => return Some(value),
                Some(Err(error)) if is_final(&error) => break,
                _ => {}
            }
            self.world.think(100).await;
        }
        None
    }
}

const fn is_final(error: &TransactionError) -> bool {
    matches!(error, TransactionError::Refused(refusal) if !matches!(refusal, Error::Concurrent(_)))
}

//! The messages that forward batches to other nodes, and list their publishers.

mod calls;

use std::sync::Arc;

use broker_api::error::PublishError;
use broker_api::{Acks, NodeSet, Publisher, Receipt};
use broker_partitions::node::budget::ResponseMemory;
use broker_partitions::replica::AppendOutcome;
use broker_remote::codec::RpcFormat;
use broker_remote::message::batches_size;
use broker_remote::{Destination, PartitionEpoch, Rejection, Reply, RpcHandler, RpcRequest};
use model::{LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, Timestamp, TopicId};
use wire::Batch;

pub(crate) use self::calls::{append, append_for_drained, find_messages, publishers, stored_runs};
use crate::PublishService;
use crate::ids::find_locally;
use crate::retried::{LateProducers, StoredRun, local_runs};

#[derive(Debug)]
pub enum Request {
    /// Appends batches to one partition, in order. Each batch has its own outcome.
    Append {
        topic: TopicId,
        partition: PartitionEpoch,
        batches: Vec<Batch>,
        acks: Acks,
    },
    /// Appends a batch to the receiver's origin log on behalf of a drained caller.
    AppendForDrained {
        topic: TopicId,
        batch: Batch,
        acks: Acks,
    },
    /// Lists the clients that published to a topic through the receiver.
    Publishers { topic: TopicId },
    /// Asks which of these messages a partition has, by their fingerprints.
    FindMessages {
        topic: TopicId,
        partition: PartitionEpoch,
        messages: Vec<[u8; 16]>,
    },
    /// Asks which sequence numbers of a predecessor's producers these partitions have.
    StoredRuns {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
        late: LateProducers,
    },
    /// The form of `Append` with [`Acks::All`] before version 12.
    LegacyAppend {
        topic: TopicId,
        partition: PartitionEpoch,
        batches: Vec<Batch>,
    },
    /// The form of `Append` with [`Acks::Leader`] before version 12.
    LegacyAppendLeaderAck {
        topic: TopicId,
        partition: PartitionEpoch,
        batches: Vec<Batch>,
    },
    LegacyAppendForDrained {
        topic: TopicId,
        batch: Batch,
        acks: Acks,
    },
}

#[derive(Debug)]
pub enum Response {
    Receipts(Vec<AppendOutcome>),
    Receipt(AppendOutcome),
    Publishers(Vec<Publisher>),
    FoundMessages(Vec<bool>),
    StoredRuns(Vec<StoredRun>),
    /// The outcomes of a legacy append in cluster version 0.
    LegacyReceipts(Vec<Result<LegacyReceipt, PublishError>>),
    /// The same in later versions, with the number of disks that have each batch.
    LegacyReceiptsWithCopies {
        outcomes: Vec<Result<LegacyReceipt, PublishError>>,
        copies: Vec<u16>,
    },
    /// The origin log and receipt of a batch appended for a drained node.
    LegacyReceiptForDrained {
        outcome: Result<(PartitionIndex, LegacyReceipt), PublishError>,
        copies: u16,
    },
}

/// A [`Receipt`] in the messages of earlier releases. The caller knows mode and partition, and gets the number of copies
/// separately.
#[derive(Debug, Clone, Copy)]
pub struct LegacyReceipt {
    offset: Offset,
    /// The leader epoch in which the batch was accepted; for a duplicate, the current epoch.
    leader_epoch: LeaderEpoch,
    timestamp: Timestamp,
    duplicate: bool,
}

wire::coded! { RpcFormat:
    enum Request {
        80 => Append { topic, partition, batches, acks },
        81 => AppendForDrained { topic, batch, acks },
        32 => Publishers { topic },
        160 => FindMessages { topic, partition, messages },
        161 => StoredRuns { topic, partitions, late },
        1 => LegacyAppend { topic, partition, batches },
        11 => LegacyAppendLeaderAck { topic, partition, batches },
        25 => LegacyAppendForDrained { topic, batch, acks },
    }
    enum Response {
        80 => Receipts(outcomes),
        81 => Receipt(outcome),
        32 => Publishers(publishers),
        160 => FoundMessages(found),
        161 => StoredRuns(runs),
        3 => LegacyReceipts(outcomes),
        13 => LegacyReceiptsWithCopies { outcomes, copies },
        25 => LegacyReceiptForDrained { outcome, copies },
    }
    struct LateProducers { log, ids }
    struct StoredRun { producer, first, next }
    struct LegacyReceipt { offset, leader_epoch, timestamp, duplicate }
}

impl RpcRequest for Request {
    type Response = Response;

    /// The caller repeats an append itself, and only under a producer id or a message id.
    fn is_repeatable(&self) -> bool {
        matches!(
            self,
            Self::Publishers { .. } | Self::FindMessages { .. } | Self::StoredRuns { .. }
        )
    }

    fn destination(&self) -> Destination {
        match self {
            Self::Append {
                topic, partition, ..
            }
            | Self::FindMessages {
                topic, partition, ..
            }
            | Self::LegacyAppend {
                topic, partition, ..
            }
            | Self::LegacyAppendLeaderAck {
                topic, partition, ..
            } => Destination::Leader(*topic, vec![*partition]),
            Self::StoredRuns {
                topic, partitions, ..
            } => Destination::Leader(*topic, partitions.clone()),
            _ => Destination::Node,
        }
    }

    /// Outcomes are smaller than their batches.
    fn covers_response(&self) -> bool {
        !matches!(self, Self::Publishers { .. } | Self::StoredRuns { .. })
    }

    fn size_hint(&self) -> usize {
        match self {
            Self::Append { batches, .. }
            | Self::LegacyAppend { batches, .. }
            | Self::LegacyAppendLeaderAck { batches, .. } => batches_size(batches),
            Self::AppendForDrained { batch, .. } | Self::LegacyAppendForDrained { batch, .. } => {
                batch.bytes().len()
            }
            Self::FindMessages { messages, .. } => size_of_val(messages.as_slice()),
            Self::StoredRuns { late, .. } => size_of_val(late.ids.as_slice()),
            Self::Publishers { .. } => 0,
        }
    }
}

impl RpcHandler for PublishService {
    type Request = Request;

    fn handle<'a>(
        self: &'a Arc<Self>,
        _: NodeId,
        request: Request,
        _: &'a mut ResponseMemory,
    ) -> Reply<'a, Request> {
        Box::pin(async move {
            let append =
                |topic, led, batches, acks| Box::pin(self.serve_append(topic, led, batches, acks));
            let for_drained =
                |topic, batch, acks| Box::pin(self.append_for_drained(topic, batch, acks));
            Ok(match request {
                Request::Append {
                    topic,
                    partition,
                    batches,
                    acks,
                } => Response::Receipts(append(topic, partition, batches, acks).await?),
                Request::AppendForDrained { topic, batch, acks } => {
                    Response::Receipt(for_drained(topic, batch, acks).await)
                }
                Request::Publishers { topic } => Response::Publishers(self.local_publishers(topic)),
                Request::FindMessages {
                    topic,
                    partition,
                    messages,
                } => {
                    let topic = self.topics.led_topic(topic, &[partition])?;
                    Response::FoundMessages(find_locally(&topic, partition.index, &messages))
                }
                Request::StoredRuns {
                    topic,
                    partitions,
                    late,
                } => {
                    let topic = self.topics.led_topic(topic, &partitions)?;
                    Response::StoredRuns(local_runs(
                        &topic,
                        &PartitionEpoch::indexes(&partitions),
                        &late,
                    ))
                }
                Request::LegacyAppend {
                    topic,
                    partition,
                    batches,
                } => self.legacy_receipts(append(topic, partition, batches, Acks::All).await?),
                Request::LegacyAppendLeaderAck {
                    topic,
                    partition,
                    batches,
                } => self.legacy_receipts(append(topic, partition, batches, Acks::Leader).await?),
                Request::LegacyAppendForDrained { topic, batch, acks } => {
                    let outcome = for_drained(topic, batch, acks).await;
                    let copies = copies_of(&outcome);
                    let outcome = outcome.map(|it| (it.partition, it.into()));
                    Response::LegacyReceiptForDrained { outcome, copies }
                }
            })
        })
    }
}

impl PublishService {
    async fn serve_append(
        &self,
        topic: TopicId,
        led: PartitionEpoch,
        batches: Vec<Batch>,
        acks: Acks,
    ) -> Result<Vec<AppendOutcome>, Rejection> {
        let topic = self.topics.led_topic(topic, &[led])?;
        let partition = topic.partition(led.index);
        let partition = partition.ok_or_else(|| Rejection::not_leader(&self.node, None))?;
        let outcomes = self.append_forwarded(&topic, partition, batches, acks);
        Ok(outcomes.await)
    }

    /// Builds the response for a caller of an earlier release, in a form that the cluster version supports.
    fn legacy_receipts(&self, outcomes: Vec<AppendOutcome>) -> Response {
        let copies = outcomes.iter().map(copies_of).collect();
        let outcomes = outcomes.into_iter().map(|it| it.map(Into::into)).collect();
        match self.node.catalog().version() {
            0 => Response::LegacyReceipts(outcomes),
            _ => Response::LegacyReceiptsWithCopies { outcomes, copies },
        }
    }
}

impl LegacyReceipt {
    const fn receipt(self, mode: Mode, partition: PartitionIndex, copies: u16) -> Receipt {
        Receipt {
            mode,
            partition,
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            copies,
            nodes: NodeSet::EMPTY,
            timestamp: self.timestamp,
            duplicate: self.duplicate,
        }
    }
}

impl From<Receipt> for LegacyReceipt {
    fn from(receipt: Receipt) -> Self {
        Self {
            offset: receipt.offset,
            leader_epoch: receipt.leader_epoch,
            timestamp: receipt.timestamp,
            duplicate: receipt.duplicate,
        }
    }
}

fn copies_of(outcome: &AppendOutcome) -> u16 {
    outcome.as_ref().map_or(0, |receipt| receipt.copies)
}

//! The forms of a receipt in messages between nodes.

use broker_api::{NodeSet, Receipt};
use model::{LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, Timestamp};
use wire::codec::{Coded, DecodeError};

use crate::codec::{Reader, Rpc, Writer};

/// A [`Receipt`] in the messages of earlier releases: without its nodes, and without mode and partition, which the
/// caller knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerReceipt {
    pub(crate) offset: Offset,
    /// The leader epoch in which the batch was accepted; for a duplicate, the current epoch.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) timestamp: Timestamp,
    pub(crate) duplicate: bool,
    pub copies: u16,
}

impl PeerReceipt {
    pub(crate) const fn receipt(self, mode: Mode, partition: PartitionIndex) -> Receipt {
        Receipt {
            mode,
            partition,
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            copies: self.copies,
            nodes: NodeSet::EMPTY,
            timestamp: self.timestamp,
            duplicate: self.duplicate,
        }
    }
}

impl From<Receipt> for PeerReceipt {
    fn from(receipt: Receipt) -> Self {
        Self {
            offset: receipt.offset,
            leader_epoch: receipt.leader_epoch,
            timestamp: receipt.timestamp,
            duplicate: receipt.duplicate,
            copies: receipt.copies,
        }
    }
}

wire::coded! { Rpc:
    enum Mode { 0 => Leader, 1 => Gossip }
    struct Receipt {
        mode, partition, offset, leader_epoch, copies, nodes, timestamp, duplicate
        => |it| it.copies == it.nodes.copies()
    }
}

/// Encoded as a 16-bit count and the ids in ascending order.
impl Coded<Rpc> for NodeSet {
    fn write(&self, to: &mut Writer) {
        to.put(&self.copies()).items(self.iter());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (count, mut previous) = (from.get::<u16>()?, None);
        let ids = (0..count).map(|_| {
            let id: NodeId = from.get()?;
            from.check(previous.replace(id) < Some(id), "nodes")?;
            Ok(id)
        });
        ids.collect()
    }
}

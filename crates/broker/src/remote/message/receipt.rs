//! The form of a receipt in messages between nodes.

use model::{LeaderEpoch, Mode, Offset, PartitionIndex, Timestamp};

use crate::api::Receipt;

/// A [`Receipt`] without mode and partition, which the caller knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerReceipt {
    pub(crate) offset: Offset,
    /// The leader epoch in which the batch was accepted; for a duplicate, the current epoch.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) timestamp: Timestamp,
    pub(crate) duplicate: bool,
    pub(crate) copies: u16,
}

impl PeerReceipt {
    pub(crate) const fn receipt(self, mode: Mode, partition: PartitionIndex) -> Receipt {
        Receipt {
            mode,
            partition,
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            copies: self.copies,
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

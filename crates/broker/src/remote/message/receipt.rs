//! A receipt between nodes.

use model::{LeaderEpoch, Mode, Offset, PartitionIndex, Timestamp};

use crate::api::Receipt;

/// A [`Receipt`] without mode and partition, which the caller knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerReceipt {
    pub(crate) offset: Offset,
    /// The leader epoch under which it was accepted; of a batch that was there before, the present one.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) timestamp: Timestamp,
    pub(crate) duplicate: bool,
    /// On how many disks it is.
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

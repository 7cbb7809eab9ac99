//! Sends a consumer with `client.rack` to a replica in its rack (KIP-392).
//!
//! If a consumer comes back soon after it was referred to a replica, it probably cannot reach that replica, so this
//! node serves it for a while.

use std::collections::HashMap;
use std::time::Duration;

use model::{PartitionIndex, TopicId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The minimum time between two referrals for a partition. It is shorter than the five minutes after which clients return to
/// the leader by themselves.
const REFERRAL_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of partitions whose referrals a connection remembers. Further partitions are served without a
/// referral.
const PARTITIONS_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct ReadReplicaReferrals(Mutex<HashMap<(TopicId, PartitionIndex), Instant>>);

impl ReadReplicaReferrals {
    /// Returns true if this connection has not recently been referred for the partition. In that case, records the
    /// current time as that of a new referral.
    pub(crate) fn is_due(&self, partition: (TopicId, PartitionIndex), now: Instant) -> bool {
        let mut referred = self.0.lock();
        let is_due = match referred.get(&partition) {
            Some(last) => now.duration_since(*last) >= REFERRAL_INTERVAL,
            None => referred.len() < PARTITIONS_MAX,
        };
        if is_due {
            referred.insert(partition, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consumer_that_returns_is_served_before_it_is_referred_again() {
        let referrals = ReadReplicaReferrals::default();
        let start = Instant::now();
        let is_due = |(index, seconds)| {
            let partition = (TopicId::from_bytes([1; 16]), PartitionIndex(index));
            referrals.is_due(partition, start + Duration::from_secs(seconds))
        };
        let fetches = [(0, 0), (0, 1), (1, 1), (0, 29), (0, 30), (0, 31)];
        assert_eq!(fetches.map(is_due), [true, false, true, false, true, false]);
    }
}

//! Timing and fan-out parameters of the membership protocol.

use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use foca::{Config, PeriodicParams};

use crate::datagram::MESSAGE_BYTES_MAX;

/// The number of indirect probes that are sent after a missed ack. It is also the number of targets per gossip round.
const FANOUT: NonZeroUsize = NonZeroUsize::new(3).unwrap();
const TWO: NonZeroUsize = NonZeroUsize::new(2).unwrap();
const MESSAGE_BYTES: NonZeroUsize = NonZeroUsize::new(MESSAGE_BYTES_MAX).unwrap();

/// The timing parameters. All nodes of a cluster use the same values, except for `failure_grace`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SwimTimings {
    /// The interval between probes. A member that has not acked by the next probe becomes suspected.
    pub probe_period: Duration,
    /// The timeout for a direct ack, after which indirect probes are sent.
    pub probe_rtt: Duration,
    /// The time that a suspected member has to refute the suspicion.
    pub suspicion: Duration,
    /// Extra time that is added to `suspicion`, unless the member's process is known to have exited. Nodes may use
    /// different values.
    pub failure_grace: Duration,
    /// The interval between gossip rounds while there are updates to spread.
    pub gossip_period: Duration,
    /// The interval for contacting members that are down, to detect a healed partition.
    pub reconnect_period: Duration,
    /// The interval for contacting members while this node knows of no live member.
    pub seek_period: Duration,
    /// The minimum and maximum interval between full state exchanges with a random node.
    pub exchange_period: (Duration, Duration),
    /// If a timer fires later than this after its deadline, this process assumes that it was stalled.
    pub lateness: Duration,
}

impl SwimTimings {
    /// The profile for one data centre: all nodes detect a failure within 2.5 to 5 seconds.
    pub const LAN: Self = Self::scaled(10);

    /// Five times as fast as [`Self::LAN`], for tests and single-machine clusters.
    pub const FAST: Self = Self::scaled(2);

    const fn scaled(tenths: u64) -> Self {
        Self {
            probe_period: Duration::from_millis(50 * tenths),
            probe_rtt: Duration::from_millis(15 * tenths),
            suspicion: Duration::from_millis(200 * tenths),
            failure_grace: Duration::ZERO,
            gossip_period: Duration::from_millis(10 * tenths),
            reconnect_period: Duration::from_millis(500 * tenths),
            seek_period: Duration::from_millis(100 * tenths),
            exchange_period: (
                Duration::from_millis(1_000 * tenths),
                Duration::from_millis(3_000 * tenths),
            ),
            lateness: Duration::from_millis(25 * tenths),
        }
    }

    /// Returns foca's configuration for a cluster of `nodes` nodes.
    pub(super) fn config(&self, nodes: usize) -> Config {
        let every = |frequency, num_members| {
            Some(PeriodicParams {
                frequency,
                num_members,
            })
        };
        Config {
            probe_period: self.probe_period,
            probe_rtt: self.probe_rtt,
            num_indirect_probes: FANOUT,
            max_transmissions: transmissions(nodes),
            suspect_to_down_after: self.suspicion,
            remove_down_after: None,
            max_packet_size: MESSAGE_BYTES,
            notify_down_members: true,
            periodic_announce: every(6 * self.reconnect_period, NonZeroUsize::MIN),
            periodic_announce_to_down_members: every(self.reconnect_period, TWO),
            periodic_gossip: every(self.gossip_period, FANOUT),
        }
    }
}

impl Default for SwimTimings {
    fn default() -> Self {
        Self::LAN
    }
}

/// Returns how often each update is retransmitted. Epidemic dissemination needs O(log n) transmissions.
fn transmissions(nodes: usize) -> NonZeroU8 {
    let bits = usize::BITS - nodes.leading_zeros();
    let times = u8::try_from(bits + 4).unwrap_or(u8::MAX);
    NonZeroU8::new(times).unwrap_or(NonZeroU8::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_profile_is_valid_for_foca() {
        for profile in [SwimTimings::LAN, SwimTimings::FAST] {
            assert!(profile.probe_rtt * 3 < profile.probe_period + profile.probe_rtt);
            assert!(profile.lateness < profile.probe_period);
            let small = profile.config(1);
            assert_eq!(small.max_transmissions.get(), 5);
            assert_eq!(profile.config(1000).max_transmissions.get(), 14);
        }
        assert_eq!(SwimTimings::LAN.probe_period, Duration::from_millis(500));
        assert_eq!(SwimTimings::LAN.probe_rtt, Duration::from_millis(150));
        assert_eq!(SwimTimings::LAN.suspicion, Duration::from_secs(2));
        assert_eq!(SwimTimings::LAN.reconnect_period, Duration::from_secs(5));
    }
}

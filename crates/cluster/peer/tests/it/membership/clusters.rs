//! Cluster fixtures.

use std::ops::Range;
use std::time::Duration;

use peer::membership::SwimTimings;

use super::net::Net;

pub(crate) const SEEDS: Range<u64> = 0..8;

pub(crate) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns a cluster that has converged and then run for ten seconds.
pub(crate) fn formed(nodes: u16, seed: u64) -> Net {
    let mut net = Net::new(nodes, SwimTimings::LAN, seed);
    net.run_until("all see all", secs(15), Net::all_see_all);
    net.run(secs(10));
    net
}

pub(crate) fn clusters_of_five() -> impl Iterator<Item = Net> {
    SEEDS.map(|seed| formed(5, seed))
}

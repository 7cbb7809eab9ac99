//! A machine's slow link to all others, on which messages queue in each direction.

use std::time::Duration;

use broker::environment::LinkSpeed;
use sorted::SortedMap;
use tokio::time::Instant;

use crate::links::Machine;
use crate::state::ClusterState;

/// The time after its last packet for which a bulk transfer still counts as in progress.
const PROGRESS_AGE_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct SlowLink {
    machine: Machine,
    bytes_per_second: usize,
    /// The times at which the link becomes free: first for messages from the machine, then for messages to it.
    free_at: [Instant; 2],
    /// The last time that a bulk transfer advanced, by sender and receiver.
    progress: SortedMap<(Machine, Machine), Instant>,
    is_bulk_stalled: bool,
}

impl ClusterState {
    pub fn throttle(&mut self, machine: Machine, bytes_per_second: usize) {
        self.slow_links.push(SlowLink {
            machine,
            bytes_per_second,
            free_at: [Instant::now(); 2],
            progress: SortedMap::new(),
            is_bulk_stalled: false,
        });
    }

    pub fn remove_throttles(&mut self) {
        self.slow_links.clear();
    }

    /// Stops the bulk transfers on the slow links for good. Other messages still pass.
    pub fn stall_bulk(&mut self) {
        for link in &mut self.slow_links {
            link.is_bulk_stalled = true;
        }
    }

    /// Queues bytes behind the earlier ones, and returns the time until they have crossed. `None` on a fast link.
    pub(crate) fn enqueue(&mut self, from: Machine, to: Machine, bytes: usize) -> Option<Duration> {
        let place = self.slow_link_between(from, to)?;
        let link = &mut self.slow_links[place];
        let micros = (bytes * 1_000_000).div_ceil(link.bytes_per_second);
        let crossing = Duration::from_micros(micros as u64);

        let now = Instant::now();
        let free_at = &mut link.free_at[usize::from(to == link.machine)];
        *free_at = now.max(*free_at) + crossing;
        Some(*free_at - now)
    }

    /// Notes that a bulk transfer sends another packet. Returns false if it is stalled.
    pub(crate) fn advance_bulk(&mut self, from: Machine, to: Machine) -> bool {
        let Some(place) = self.slow_link_between(from, to) else {
            return true;
        };
        let link = &mut self.slow_links[place];
        if link.is_bulk_stalled {
            return false;
        }
        link.progress.insert((from, to), Instant::now());
        true
    }

    pub(crate) fn is_transferring(&self, from: Machine, to: Machine) -> bool {
        let place = self.slow_link_between(from, to);
        let last = place.and_then(|it| self.slow_links[it].progress.get(&(from, to)));
        last.is_some_and(|it| it.elapsed() < PROGRESS_AGE_MAX)
    }

    pub(crate) fn link_speed(&self, from: Machine, to: Machine) -> LinkSpeed {
        let Some(place) = self.slow_link_between(from, to) else {
            return self.nodes[from].link_speed.unwrap_or(LinkSpeed::UNLIMITED);
        };
        let bytes = self.slow_links[place].bytes_per_second / 2;
        LinkSpeed {
            send_bytes: bytes,
            receive_bytes: bytes,
            is_slow: true,
        }
    }

    /// Returns the index in `slow_links` of the link between two machines. If both machines are throttled, only the one
    /// that was throttled later counts.
    fn slow_link_between(&self, one: Machine, other: Machine) -> Option<usize> {
        let is_between = |it: &SlowLink| [one, other].contains(&it.machine);
        self.slow_links.iter().rposition(is_between)
    }
}

//! A machine's slow link to all others, on which messages queue in each direction.

use std::time::Duration;

use broker::environment::LinkSpeed;
use model::{Instant, Mode};

use super::super::links::Machine;
use super::world::State;

/// The limit of one machine's responses, so that some of its simulated batches are replicated as bulk.
const SMALL_RESPONSE_BYTES: usize = 512;

#[derive(Debug, Clone, Copy)]
pub(super) struct Uplink {
    pub(super) machine: Machine,
    pub(super) bytes_per_second: usize,
    /// The times at which the messages from and to the machine will have crossed.
    pub(super) free_at: [Instant; 2],
}

impl State {
    /// Queues a message, and returns the time until it has crossed.
    pub(super) fn cross_uplink(
        &mut self,
        now: Instant,
        from: Machine,
        to: Machine,
        bytes: usize,
    ) -> Duration {
        // Between two slow machines, only the later link counts.
        let mut uplinks = self.uplinks.iter_mut();
        let Some(uplink) = uplinks.rfind(|it| [from, to].contains(&it.machine)) else {
            return Duration::ZERO;
        };
        let free_at = &mut uplink.free_at[usize::from(to == uplink.machine)];
        let time = Duration::from_micros((bytes * 1_000_000 / uplink.bytes_per_second) as u64);
        *free_at = now.max(*free_at).after(time);
        free_at.since(now)
    }

    pub(super) fn link_speed(&self, one: Machine, other: Machine) -> LinkSpeed {
        let mut uplinks = self.uplinks.iter();
        let uplink = uplinks.rfind(|it| [one, other].contains(&it.machine));
        let fast = match (self.mode, one) {
            (Mode::Leader, 1) => LinkSpeed {
                receive_bytes: SMALL_RESPONSE_BYTES,
                ..LinkSpeed::UNLIMITED
            },
            _ => LinkSpeed::UNLIMITED,
        };
        uplink.map_or(fast, |it| LinkSpeed {
            send_bytes: it.bytes_per_second / 2,
            receive_bytes: it.bytes_per_second / 2,
            is_slow: true,
        })
    }
}

//! Estimates the speed of the network link to a node. Callers use the estimate to choose the size of their transfers
//! (requests and responses).
//!
//! The transfer size starts small, and grows with each transfer that arrives without delay. After a delayed transfer, it
//! follows the rate that the receiver has measured. Only time on the wire counts, so a slow disk or handler does not shrink
//! it.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Lane;
use crate::handshake::Session;
use crate::protocol::Rate;

const TRANSFER_BYTES_INITIAL: usize = 32 * 1024;
const TRANSFER_BYTES_MIN: usize = 4 * 1024;
/// After a transfer has arrived without delay, the next transfers may be this many times as large.
const GROWTH: usize = 4;
/// The time that a transfer should take. Small messages wait behind it for about that long.
const TRANSFER_TIME: Duration = Duration::from_millis(500);
/// On a high-latency link, a transfer should take this many round trips instead, because the link is idle for one round
/// trip between two transfers.
const TRANSFER_ROUND_TRIPS: u32 = 5;
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(5);
/// The rate below which a link counts as slow. Such a link needs more than [`TRANSFER_TIME`] for 4 MiB, the largest
/// transfer that callers send.
const SLOW_BYTES_PER_SECOND: f64 = 8e6;
/// Below this rate, compression costs far less time than it saves.
const NARROW_BYTES_PER_SECOND: f64 = 2e6;
/// The time for which a link keeps counting as slow after a slow transfer. It covers repeated retransmissions on a
/// lossy link.
const SLOW_FOR: Duration = Duration::from_secs(10);
/// This multiple of a link's [`retransmission_time`] is added to [`SLOW_FOR`], because transfers on a high-latency link
/// are far apart.
const SLOW_FOR_RETRANSMISSIONS: u32 = 25;
const LOSSES_IN_A_ROW: u32 = 3;

/// Returns the additional silence that is normal on a high-latency link, such as a satellite link. Such links lose packets,
/// and TCP needs several round trips to repair each loss.
pub fn retransmission_time(round_trip: Duration) -> Duration {
    let excess = round_trip.saturating_sub(Duration::from_millis(200));
    // Capped, because a round trip of seconds more likely comes from a stalled process.
    excess.saturating_mul(12).min(Duration::from_secs(8))
}

/// The current estimates for the link to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkSpeed {
    /// The size that a request should not exceed.
    pub send_bytes: usize,
    /// The size that a response should not exceed.
    pub receive_bytes: usize,
    /// The time since a transfer in either direction was last seen to advance slowly.
    pub since_slow_progress: Option<Duration>,
    round_trip: Duration,
}

impl LinkSpeed {
    /// Returns whether a transfer on this link has recently been slow, although it was making progress.
    pub fn is_slow(&self) -> bool {
        let slow_for = SLOW_FOR + retransmission_time(self.round_trip) * SLOW_FOR_RETRANSMISSIONS;
        self.since_slow_progress.is_some_and(|it| it < slow_for)
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Direction {
    Send,
    Receive,
}

/// The measurements of all connections to and from one node.
#[derive(Debug)]
pub(crate) struct LinkMeter {
    send_bytes: AtomicUsize,
    receive_bytes: AtomicUsize,
    /// True if the last measured sending rate is low enough for compression to pay off.
    is_narrow: AtomicBool,
    /// True if one end is an edge node, whose link is often metered.
    has_edge: AtomicBool,
    times: Mutex<LinkTimes>,
}

#[derive(Debug, Default)]
struct LinkTimes {
    /// The minimum round-trip time since the last handshake. The minimum is used because other samples include the
    /// queueing delay that the transfers themselves cause.
    round_trip: Option<Duration>,
    slow_progress: Option<Instant>,
}

impl Default for LinkMeter {
    fn default() -> Self {
        Self {
            send_bytes: TRANSFER_BYTES_INITIAL.into(),
            receive_bytes: TRANSFER_BYTES_INITIAL.into(),
            is_narrow: false.into(),
            has_edge: false.into(),
            times: Mutex::default(),
        }
    }
}

impl LinkMeter {
    pub(crate) fn speed(&self) -> LinkSpeed {
        let times = self.times.lock();
        LinkSpeed {
            send_bytes: self.send_bytes.load(Relaxed),
            receive_bytes: self.receive_bytes.load(Relaxed),
            since_slow_progress: times.slow_progress.map(|it| it.elapsed()),
            round_trip: times.round_trip.unwrap_or_default(),
        }
    }

    /// Returns whether even a transfer of the initial size has recently taken too long.
    pub(crate) fn is_very_slow(&self) -> bool {
        self.send_bytes.load(Relaxed) < TRANSFER_BYTES_INITIAL && self.speed().is_slow()
    }

    pub(crate) fn should_compress(&self) -> bool {
        if self.is_narrow.load(Relaxed) && !self.speed().is_slow() {
            self.is_narrow.store(false, Relaxed);
        }
        self.is_narrow.load(Relaxed) || self.has_edge.load(Relaxed)
    }

    /// Lowers the transfer sizes to at most their initial value, because a node may reconnect over a worse link.
    pub(crate) fn on_handshake(&self, session: &Session) {
        self.has_edge.store(session.has_edge(), Relaxed);
        self.send_bytes.fetch_min(TRANSFER_BYTES_INITIAL, Relaxed);
        self.receive_bytes
            .fetch_min(TRANSFER_BYTES_INITIAL, Relaxed);
        // Reset the round-trip time only if this connection will measure it again. On a link with an edge node, only
        // the callback connection pings often enough for that.
        if !session.has_edge() || session.lane == Lane::Callback {
            self.times.lock().round_trip = None;
        }
    }

    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.times.lock().round_trip
    }

    /// Returns the time to add to a silence timeout, so that the timeout outlasts repeated losses of one packet.
    pub(crate) fn time_for_losses(&self) -> Duration {
        retransmission_time(self.round_trip().unwrap_or_default()) * LOSSES_IN_A_ROW
    }

    pub(crate) fn on_round_trip(&self, took: Duration) {
        let least = &mut self.times.lock().round_trip;
        *least = Some(least.map_or(took, |it| it.min(took)));
    }

    pub(crate) fn on_prompt_transfer(&self, direction: Direction, bytes: usize) {
        let size = self.size(direction);
        let proven = bytes.saturating_mul(GROWTH);
        if proven > size.load(Relaxed) {
            size.store(proven, Relaxed);
        }
    }

    pub(crate) fn on_rate(&self, direction: Direction, rate: Rate) {
        let mut times = self.times.lock();
        if rate.bytes_per_second() < SLOW_BYTES_PER_SECOND {
            times.slow_progress = Some(Instant::now());
        }
        if matches!(direction, Direction::Send) {
            self.is_narrow
                .store(rate.bytes_per_second() < NARROW_BYTES_PER_SECOND, Relaxed);
        }
        let time = times.round_trip.unwrap_or_default() * TRANSFER_ROUND_TRIPS;
        let time = time.clamp(TRANSFER_TIME, TRANSFER_TIME_MAX);
        let bytes = (rate.bytes_per_second() * time.as_secs_f64()) as usize;
        self.size(direction)
            .store(bytes.max(TRANSFER_BYTES_MIN), Relaxed);
    }

    const fn size(&self, direction: Direction) -> &AtomicUsize {
        match direction {
            Direction::Send => &self.send_bytes,
            Direction::Receive => &self.receive_bytes,
        }
    }
}

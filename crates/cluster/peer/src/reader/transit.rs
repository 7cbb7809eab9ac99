//! Measures frames that take long to arrive, and reports their progress to the sender.

use std::sync::Arc;
use std::time::Duration;

use crate::activity::ConnectionActivity;
use crate::link_meter::Direction;
use crate::outbox::Outbox;
use crate::protocol::{Frame, Rate, Role};

/// The interval between progress reports while the reader waits for the rest of a frame.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// Once a burst has been measured for this long, the weight of its earlier measurements is halved, so that the rate
/// follows changes in the link's speed.
const MEASURED_TIME_MAX: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(crate) struct TransitMeter {
    activity: Arc<ConnectionActivity>,
    outbox: Outbox,
    role: Role,
    burst: ReadBurst,
}

/// The bytes that have arrived since the stream last paused between two frames.
#[derive(Debug, Default)]
struct ReadBurst {
    bytes: usize,
    /// The time spent waiting for these bytes, not counting the wait for the first read.
    waited: Duration,
    /// The part of `waited` that has not been included in a progress report yet.
    unreported: Duration,
    /// The bytes that compression has saved.
    saved: usize,
}

impl TransitMeter {
    pub(crate) fn new(activity: Arc<ConnectionActivity>, outbox: Outbox, role: Role) -> Self {
        Self {
            activity,
            outbox,
            role,
            burst: ReadBurst::default(),
        }
    }

    /// Records a read. `waited` is its duration if it continued a frame, and zero otherwise.
    pub(super) fn on_read(&mut self, bytes: usize, waited: Duration) {
        self.burst.bytes += bytes;
        self.burst.waited += waited;
        self.burst.unreported += waited;
        if self.burst.unreported >= REPORT_INTERVAL {
            self.report();
        }
    }

    pub(super) const fn on_compressed(&mut self, saved_bytes: usize) {
        self.burst.saved += saved_bytes;
    }

    /// Records that the stream is between two frames: all bytes received so far belong to complete frames.
    pub(super) fn on_drained(&mut self) {
        if self.burst.waited >= REPORT_INTERVAL {
            self.report();
        } else {
            let link = &self.activity.link;
            link.on_prompt_transfer(Direction::Receive, self.burst.bytes + self.burst.saved);
        }
        self.burst = ReadBurst::default();
    }

    fn report(&mut self) {
        let burst = &mut self.burst;
        let rate = Rate::of(burst.bytes, burst.waited);
        burst.unreported = Duration::ZERO;
        if burst.waited > MEASURED_TIME_MAX {
            burst.bytes /= 2;
            burst.waited /= 2;
        }
        self.activity.on_progress(Direction::Receive, rate);
        self.outbox.push(Frame::Receiving(self.role, rate));
    }
}

//! Detects dead clients with pings at a fixed interval. Used by WebSocket and HTTP/2.
//!
//! Time is counted in ping intervals, so a stall of the node never makes a client time out. A ping is queued behind the
//! data that was sent before it, so data that the client has not read yet extends the timeout.

/// Bytes that the slowest supported client reads per ping interval.
const BYTES_PER_PING: u64 = 4096;
/// Maximum number of extra intervals granted for unread data: an hour at the default interval.
const EXTRA_PINGS_MAX: u64 = 240;

/// The liveness state of one connection. Positions are byte counts since the start of the connection.
#[derive(Debug)]
pub struct Keepalive {
    /// Number of intervals without input after which a client with no unread data counts as dead.
    intervals_max: u64,
    intervals_left: u64,
    /// The number of bytes that had been received at the last tick. `None` before the first tick and after a restart.
    received: Option<u64>,
    /// The number of sent bytes that the client is known to have read, because it has answered a ping that followed
    /// them.
    confirmed: u64,
}

impl Keepalive {
    pub const fn new(intervals_max: u64) -> Self {
        Self {
            intervals_max,
            intervals_left: intervals_max,
            received: None,
            confirmed: 0,
        }
    }

    /// Ends a ping interval, and returns whether the client counts as alive. If it does, the caller must send a ping.
    pub fn tick(&mut self, received: u64, sent: u64) -> bool {
        if self.received.replace(received) == Some(received) {
            self.intervals_left = self.intervals_left.saturating_sub(1);
        } else {
            let unread = sent.saturating_sub(self.confirmed);
            let extra = (unread / BYTES_PER_PING).min(EXTRA_PINGS_MAX);
            self.intervals_left = self.intervals_max + extra;
        }
        self.intervals_left > 0
    }

    /// Records a pong. `sent` is the number of bytes that had been sent before its ping.
    pub const fn confirm(&mut self, sent: u64) {
        self.confirmed = sent;
    }

    /// Restarts the timeout at the next tick, as if input had arrived.
    pub const fn restart(&mut self) {
        self.received = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the pings that a silent client receives before it counts as dead.
    fn pings(keepalive: &mut Keepalive, received: u64, sent: u64) -> usize {
        (0..1000)
            .take_while(|_| keepalive.tick(received, sent))
            .count()
    }

    #[test]
    fn unread_data_extends_the_timeout() {
        let rows = [
            (0, 0, 3),
            (10 * BYTES_PER_PING, 0, 13),
            (10 * BYTES_PER_PING, 8 * BYTES_PER_PING, 5),
            (u64::MAX, 0, 243),
            (0, u64::MAX, 3),
        ];
        for (sent, confirmed, expected) in rows {
            let mut keepalive = Keepalive::new(3);
            keepalive.confirm(confirmed);
            assert_eq!(pings(&mut keepalive, 0, sent), expected);
        }
    }

    #[test]
    fn any_input_restarts_the_timeout() {
        let mut keepalive = Keepalive::new(3);
        assert!((0..100).all(|tick| keepalive.tick(tick / 3, 0)));
        assert_eq!(pings(&mut keepalive, 1000, 0), 3);
        keepalive.restart();
        assert_eq!(pings(&mut keepalive, 1000, 0), 3);
    }
}

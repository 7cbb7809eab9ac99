//! The client whose latency is measured.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use terminal::exit::Outcome;
use tokio::time::Instant;
use traffic::bench::connection::{Connection, request};
use traffic::histogram::LatencyHistogram;
use traffic::progress::count_bar;

use super::RATE_MIN;
use super::schedule::Schedule;
use crate::bench::local::RECORD_BYTES;

#[derive(Debug)]
pub(super) struct Publisher {
    connection: Connection,
    request: Bytes,
    every: Duration,
}

impl Publisher {
    pub(super) async fn connect(
        address: SocketAddr,
        topic: &str,
        every: Duration,
    ) -> Outcome<Self> {
        let message = "m".repeat(RECORD_BYTES);
        let body = format!(r#"{{"topic":"{topic}","message":"{message}"}}"#);
        Ok(Self {
            connection: Connection::open(address).await?,
            request: request("POST", "/publish", "application/json", body.as_bytes()),
            every,
        })
    }

    /// Publishes `count` messages. Returns their start times and latencies.
    pub(super) async fn publish(
        &mut self,
        count: u32,
    ) -> Outcome<(Vec<Instant>, LatencyHistogram)> {
        let bar = count_bar("latency", u64::from(count));
        let mut published = Vec::with_capacity(count as usize);
        let mut times = LatencyHistogram::default();
        let mut schedule = Schedule::new(self.every);
        for _ in 0..count {
            let due = schedule.next().await;
            self.connection.exchange(&self.request).await?;
            times.note(due.elapsed());
            published.push(due);
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok((published, times))
    }
}

/// Returns a warning if the achieved interval between messages, `reached`, is well above the target interval `due`. The
/// latencies then include queueing in the client.
pub(super) fn lateness(due: Duration, reached: Duration) -> Option<String> {
    let is_late = !due.is_zero() && due < reached.mul_f64(RATE_MIN);
    is_late.then(|| {
        format!(
            "warning: a message was due every {due:?}, and one was published every {reached:.1?}: the latencies are those \
             of messages that waited for earlier ones"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_when_the_target_rate_is_missed() {
        let ms = Duration::from_millis;
        assert_eq!(lateness(ms(5), ms(5)), None);
        assert_eq!(lateness(ms(0), ms(5)), None);
        let warning = lateness(ms(1), Duration::from_micros(2345)).unwrap();
        assert!(
            warning.contains("every 1ms, and one was published every 2.3ms"),
            "{warning}"
        );
    }
}

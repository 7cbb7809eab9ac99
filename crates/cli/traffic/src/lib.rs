//! Sending, receiving and logging of numbered messages, shared by `hark load` and `hark verify`. All tasks of a run
//! share one thread. [`mod@bench`] has the timed loops of `hark bench`.
//!
//! The commands themselves are in the crate `measure`, which is compiled without optimisation. An `async fn` is
//! compiled in the crate that awaits it, so it would not be optimised either. The hot loops here return boxed futures
//! instead, which are compiled and optimised in this crate.

pub mod bench;
pub mod histogram;
pub mod load;
pub mod log;
pub mod message;
pub mod nodes;
pub mod progress;
pub mod receive;
pub mod sender;
pub mod verify;

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use analysis::event::{Event, FORMAT, StartEvent};
use hark_client::producer::Acks;
use model::{Entropy as _, TopicName};
use system::OsEntropy;
use terminal::output::note;
use terminal::stop::StopSignal;
use tokio::time::Instant;

use self::message::MessageTemplate;

pub const SENDERS_MAX: u32 = 1_000;
/// The duration of an unlimited run.
const DURATION_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

#[derive(Debug)]
pub struct TrafficSettings {
    pub topic: TopicName,
    pub shape: Rc<MessageTemplate>,
    pub acks: Option<Acks>,
    /// Interval between one sender's messages. Zero means no rate limit.
    pub interval: Duration,
    pub began: Instant,
    /// `began` in microseconds since the Unix epoch.
    began_at: u64,
    /// The time at which the senders stop generating messages. An interrupt moves it to the current time.
    pub ends: Cell<Instant>,
    pub is_interrupted: Cell<bool>,
    /// The time at which the last sender finished.
    pub written_at: Cell<Option<Instant>>,
}

impl TrafficSettings {
    pub fn new(
        topic: TopicName,
        shape: MessageTemplate,
        interval: Duration,
        duration: Option<Duration>,
    ) -> Self {
        let began = Instant::now();
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        Self {
            topic,
            shape: Rc::new(shape),
            acks: None,
            interval,
            began,
            began_at: micros(since.unwrap_or_default()),
            ends: Cell::new(began + duration.unwrap_or(DURATION_MAX).min(DURATION_MAX)),
            is_interrupted: Cell::new(false),
            written_at: Cell::new(None),
        }
    }

    /// Returns microseconds since the Unix epoch. Monotonic, so wall-clock changes during the run have no effect.
    pub fn now(&self) -> u64 {
        self.began_at + micros(self.began.elapsed())
    }

    /// Converts a timestamp from [`Self::now`] to the time since the start of the run.
    pub const fn after(&self, time: u64) -> Duration {
        Duration::from_micros(time.saturating_sub(self.began_at))
    }

    pub fn start(&self, command: &str, setup: String, nodes: &[nodes::Node]) -> Event {
        Event::Start(StartEvent {
            format: FORMAT,
            at: self.began_at,
            run: self.shape.run,
            command: command.to_owned(),
            topic: self.topic.to_string(),
            setup,
            node_names: nodes::names(nodes),
        })
    }

    /// Stops the senders on the first signal, so that the run can still be checked. Returns on the second signal.
    pub async fn interrupts(&self, stop: &mut StopSignal) {
        stop.next().await;
        self.ends.set(self.ends.get().min(Instant::now()));
        self.is_interrupted.set(true);
        note("hark: checking what was written; interrupt again to exit without a report");
        stop.again().await;
    }
}

pub fn random() -> u32 {
    let mut bytes = [0; 4];
    OsEntropy.fill(&mut bytes);
    u32::from_le_bytes(bytes)
}

pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

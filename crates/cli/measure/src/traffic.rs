//! Numbered messages, as `hark load` and `hark verify` send, receive and log them. All of a run are tasks of one thread.

pub(crate) mod log;
pub(crate) mod message;
pub(crate) mod nodes;
pub(crate) mod progress;
pub(crate) mod receive;
pub(crate) mod sender;

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use ::broker::seams::{Entropy as _, OsEntropy};
use analysis::event::{Event, FORMAT, Start};
use hark_client::producer::Acks;
use model::TopicName;
use terminal::output::note;
use terminal::stop::StopSignal;
use tokio::time::Instant;

use self::message::Shape;

/// Senders of one run.
pub(crate) const SENDERS_MAX: u32 = 1_000;
/// A run without an end has this one.
const DURATION_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);

/// What the senders and receivers of one run share.
#[derive(Debug)]
pub(crate) struct Traffic {
    pub topic: TopicName,
    pub shape: Rc<Shape>,
    pub acks: Option<Acks>,
    /// Between two messages of one sender; zero for as many as the cluster takes.
    pub interval: Duration,
    pub began: Instant,
    /// The same in microseconds since 1970.
    began_at: u64,
    /// When the senders stop. An interrupt brings it forward.
    pub ends: Cell<Instant>,
    /// Whether an interrupt did.
    pub is_interrupted: Cell<bool>,
    /// When all senders had finished.
    pub written_at: Cell<Option<Instant>>,
}

impl Traffic {
    /// Begins now.
    pub(crate) fn new(
        topic: TopicName,
        shape: Shape,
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

    /// Microseconds since 1970. A clock that is set during the run changes nothing.
    pub(crate) fn now(&self) -> u64 {
        self.began_at + micros(self.began.elapsed())
    }

    /// How long after the beginning such a time is.
    pub(crate) const fn after(&self, time: u64) -> Duration {
        Duration::from_micros(time.saturating_sub(self.began_at))
    }

    /// The first event of its log.
    pub(crate) fn start(&self, command: &str, setup: String) -> Event {
        Event::Start(Start {
            format: FORMAT,
            at: self.began_at,
            run: self.shape.run,
            command: command.to_owned(),
            topic: self.topic.to_string(),
            setup,
        })
    }

    /// The first signal ends the sending, and what was sent is still checked. Returns at the next one.
    pub(crate) async fn interrupts(&self, stop: &mut StopSignal) {
        stop.next().await;
        self.ends.set(self.ends.get().min(Instant::now()));
        self.is_interrupted.set(true);
        note("hark: checking what was written; once more to end without a report");
        stop.again().await;
    }
}

/// A number that no other run has.
pub(crate) fn random() -> u32 {
    let mut bytes = [0; 4];
    OsEntropy.fill(&mut bytes);
    u32::from_le_bytes(bytes)
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

//! Tracks how long the peer on a connection has been silent, and whether queued data is still making progress.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::link_meter::{Direction, LinkMeter};
use crate::protocol::Rate;

#[derive(Debug)]
pub(crate) struct ConnectionActivity {
    state: Mutex<State>,
    pub(crate) link: Arc<LinkMeter>,
}

#[derive(Debug)]
struct State {
    /// The time at which the peer last sent data or unblocked a write.
    last: Instant,
    /// The time of the first request that was sent after `last`. Used on connections that send no pings while they are
    /// idle.
    first_unanswered: Option<Instant>,
    pauses: usize,
    /// True while the reader waits for the rest of a frame.
    is_in_frame: bool,
    /// The last time at which a frame in slow transit made progress. This field is for sent frames, and the next one
    /// for received frames.
    send_progress: Option<Instant>,
    receive_progress: Option<Instant>,
}

impl ConnectionActivity {
    pub(crate) fn new(link: Arc<LinkMeter>) -> Arc<Self> {
        let state = Mutex::new(State {
            last: Instant::now(),
            first_unanswered: None,
            pauses: 0,
            is_in_frame: false,
            send_progress: None,
            receive_progress: None,
        });
        Arc::new(Self { state, link })
    }

    pub(crate) fn touch(&self) {
        let mut state = self.state.lock();
        state.last = Instant::now();
        state.first_unanswered = None;
    }

    pub(crate) fn on_request(&self) {
        self.state
            .lock()
            .first_unanswered
            .get_or_insert_with(Instant::now);
    }

    /// Returns how long the peer has stayed silent since it was sent a request.
    pub(crate) fn unanswered_for(&self) -> Duration {
        let since = self.state.lock().first_unanswered;
        since.map_or(Duration::ZERO, |it| it.elapsed())
    }

    pub(crate) fn on_read(&self) {
        let mut state = self.state.lock();
        state.last = Instant::now();
        state.is_in_frame = false;
        state.first_unanswered = None;
    }

    pub(crate) fn on_partial_frame(&self) {
        self.state.lock().is_in_frame = true;
    }

    pub(crate) fn on_progress(&self, direction: Direction, rate: Rate) {
        self.link.on_rate(direction, rate);
        let mut state = self.state.lock();
        let now = Some(Instant::now());
        match direction {
            Direction::Send => state.send_progress = now,
            Direction::Receive => state.receive_progress = now,
        }
    }

    /// Returns whether the peer has reported, after `time`, that frames from this node are arriving slowly.
    pub(crate) fn had_send_backlog(&self, time: Instant) -> bool {
        self.state.lock().send_progress > Some(time)
    }

    /// Returns whether a slow transfer in either direction may have delayed other frames after `time`.
    pub(crate) fn had_backlog(&self, time: Instant) -> bool {
        let state = self.state.lock();
        state.is_in_frame || state.send_progress.max(state.receive_progress) > Some(time)
    }

    /// Stops counting silence until the guard is dropped. Used while this node deliberately does not read.
    pub(crate) fn pause(&self) -> PauseGuard<'_> {
        self.state.lock().pauses += 1;
        PauseGuard(self)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state.lock().pauses > 0
    }

    /// Returns the time since the last activity, or zero while paused.
    pub(crate) fn silence(&self) -> Duration {
        let state = self.state.lock();
        match state.pauses {
            0 => state.last.elapsed(),
            _ => Duration::ZERO,
        }
    }
}

pub(crate) struct PauseGuard<'a>(&'a ConnectionActivity);

impl Drop for PauseGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.pauses -= 1;
        state.last = Instant::now();
    }
}

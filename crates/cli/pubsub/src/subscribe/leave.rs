//! The shutdown of a group member: wait for the worker (the program that reads the output), commit, and leave the
//! group.

use std::time::Duration;

use terminal::output::note;
use tokio::time::{Instant, sleep};

use super::member::Member;
use super::reader_probe::ReaderActivity;
use super::stdout::CloseWatcher;
use super::topic_reader::FLUSH_TIMEOUT;
use super::{DRAIN_TIMEOUT, StopReason};

/// The time to wait for the program that reads the output, if probes do not show that it is busy.
pub(super) const WORKER_GRACE_PERIOD: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

impl Member {
    /// Commits and leaves the group. If `end` is `None`, reading has failed and nothing more is committed.
    pub(super) async fn shut_down(
        &mut self,
        end: Option<&StopReason>,
        close_watcher: &CloseWatcher,
    ) {
        self.driver.cancel_fetch();
        if !self.reader.context.out.kept().is_empty() {
            self.progress_mut().withdraw();
        }

        let Some(end) = end else {
            // The user gets the error that has stopped the reader, so a second one is not reported.
            let _ = self.driver.leave().await;
            return;
        };
        if self.has_reader_finished(*end, close_watcher).await {
            self.progress_mut().finish();
        }
        self.reader.commit_and_leave(&mut self.driver).await;
    }

    /// Waits for the worker, and returns whether it finished its last messages. A worker that exits before reading
    /// again may have failed.
    async fn has_reader_finished(&mut self, end: StopReason, close_watcher: &CloseWatcher) -> bool {
        let is_stopped = matches!(end, StopReason::Interrupt | StopReason::Terminate);
        let grace_period = if is_stopped {
            WORKER_GRACE_PERIOD
        } else {
            FLUSH_TIMEOUT
        };
        let begun = Instant::now();
        let mut until = Instant::now() + grace_period;
        let mut has_taken = false;
        let mut is_announced = false;

        loop {
            // A worker that leaves new lines unread is still busy with the previous ones.
            let mut is_working = self.progress().processing_since().is_some();
            if self.reader.stdout.is_taken() {
                self.note_taken();
                if self.progress().processing_since().is_none() {
                    return true;
                }
                match self.reader.stdout.reader_activity().await {
                    ReaderActivity::Waiting | ReaderActivity::Capturing => return true,
                    // After a normal end there is no hurry, so a busy worker gets unlimited time.
                    ReaderActivity::Busy if end == StopReason::Complete => {
                        until = Instant::now() + WORKER_GRACE_PERIOD;
                    }
                    ReaderActivity::Busy => {}
                    ReaderActivity::Unknown => is_working = false,
                }
                if !std::mem::replace(&mut has_taken, true) {
                    until = until.max(begun + WORKER_GRACE_PERIOD);
                }
            }

            if is_working {
                // Leaving now would let another worker process the same message concurrently.
                until =
                    until.max((Instant::now() + WORKER_GRACE_PERIOD).min(begun + DRAIN_TIMEOUT));
                let is_delaying_stop = is_stopped && begun.elapsed() > WORKER_GRACE_PERIOD;
                if is_delaying_stop && !std::mem::replace(&mut is_announced, true) {
                    note("hark: waiting for the worker to finish; a second signal ends the wait");
                }
            }

            if Instant::now() >= until || self.reader.stdout.failure().is_err() {
                if has_taken {
                    note(
                        "hark: the last message will be delivered again: cannot detect whether the worker finished it",
                    );
                }
                return false;
            }

            tokio::select! {
                biased;
                () = close_watcher.gone() => return false,
                _heartbeat = self.driver.next() => {}
                () = sleep(PROBE_INTERVAL.max(begun.elapsed() / 50)) => {}
            }
        }
    }
}

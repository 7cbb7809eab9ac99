//! The shutdown of a group member: wait for the worker, commit, and leave the group.

use std::time::Duration;

use hark_client::consumer::{Membership, Selection};
use hark_client::{CallError, Client, Request};
use http_api::PollAnswer;
use terminal::output::note;
use terminal::stop::HURRY;
use tokio::time::{Instant, sleep, timeout};

use super::member::Member;
use super::reader_probe::ReaderActivity;
use super::stdout::CloseWatcher;
use super::topic_reader::FLUSH_TIMEOUT;
use super::{DRAIN_TIMEOUT, StopReason};

/// The grace period for a worker that is not visibly busy.
pub(super) const WORKER_GRACE_PERIOD: Duration = Duration::from_secs(5);
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

impl Member {
    /// Commits and leaves the group. If `end` is `None`, reading has failed and nothing more is committed.
    pub(super) async fn shut_down(
        &mut self,
        end: Option<&StopReason>,
        close_watcher: &CloseWatcher,
    ) {
        if !self.reader.context.out.kept().is_empty() {
            self.group.progress.withdraw();
        }

        if let Some(end) = end {
            if self.has_reader_finished(*end, close_watcher).await {
                self.group.progress.finish();
            }

            let client = &self.reader.context.client;
            let group = &self.group;
            let membership = &group.membership;
            if let Some(place) = group.progress.uncommitted()
                && let Err(error) = membership.commit_last(client, &group.topics, place).await
                && !error.is_stale_cursor()
            {
                let of_topic = match &self.reader.topic {
                    Selection::One(topic) => format!(" of '{topic}'"),
                    Selection::Several(_) => String::new(),
                };
                note(&format!(
                    "hark: the last messages{of_topic} were not committed, and will be delivered again: {error}"
                ));
            }
        }

        // Await the heartbeat in flight: if it arrived after the leave request, the member would rejoin.
        let _ = timeout(HURRY, self.heartbeat.answer()).await;
        let client = &self.reader.context.client;
        if !self.reader.retry.has_reached() {
            let (poll, _) = self.group.poll(1, Duration::ZERO);
            leave_during_first_poll(client, &self.group.membership, &poll).await;
        } else if let Err(error) = self.group.membership.leave(client).await
            && end.is_some()
        {
            note(&format!("hark: the group was not left: {error}"));
        }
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
            let mut is_working = self.group.progress.processing_since().is_some();
            if self.reader.stdout.is_taken() {
                self.note_taken();
                if self.group.progress.processing_since().is_none() {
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
                beat = self.heartbeat.next() => self.beat(beat),
                () = sleep(PROBE_INTERVAL.max(begun.elapsed() / 50)) => {}
            }
        }
    }

    pub(super) async fn commit(&mut self) -> Result<(), CallError> {
        let Some(uncommitted) = self.group.progress.uncommitted().cloned() else {
            return Ok(());
        };
        let client = &self.reader.context.client;
        let cursor = self.group.topics.commit_cursor(&uncommitted);
        self.group.membership.commit(client, cursor).await?;
        self.group.progress.committed(Some(uncommitted));
        Ok(())
    }
}

/// Leaves the group while the first poll is still unanswered. That poll could arrive after the leave request, and make
/// the member join again. To rule that out, this first waits for the response to a `second` poll, because the
/// coordinator handles a member's polls in order.
pub(super) async fn leave_during_first_poll(
    client: &Client,
    member: &Membership,
    second: &Request,
) {
    let _ = timeout(HURRY * 2, client.ask::<PollAnswer<'_>>(second)).await;
    let _ = timeout(HURRY, member.leave(client)).await;
}

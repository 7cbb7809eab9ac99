//! How a member ends: its reader gets a moment, what is finished is committed, and the group is left.

use std::time::Duration;

use hark_client::CallError;
use http_api::PollAnswer;
use terminal::output::note;
use terminal::stop::HURRY;
use tokio::time::{Instant, sleep, timeout};

use super::member::Member;
use super::outlet::Reader;
use super::pipe_reader::Doing;
use super::reading::LAST_LINES_MAX;
use super::{DRAIN_TIMEOUT, End};

/// How long a reader may take for what it has when it is not seen working.
pub(super) const READER_PATIENCE: Duration = Duration::from_secs(5);
/// How often it is looked whether it has finished.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

impl Member {
    /// Commits and leaves. Without an `end` the reading has failed, and the group is only left.
    pub(super) async fn say_goodbye(&mut self, end: Option<&End>, reader: &Reader) {
        if !self.reading.context.out.kept().is_empty() {
            self.group.progress.withdraw();
        }
        if let Some(end) = end {
            if self.has_reader_finished(*end, reader).await {
                self.group.progress.finish();
            }
            let (client, topic) = (&self.reading.context.client, &self.reading.topic);
            if let Some(place) = self.group.progress.news()
                && let Err(error) = self
                    .group
                    .membership
                    .commit_last(client, topic, place)
                    .await
                && !error.is_stale_cursor()
            {
                note(&format!(
                    "hark: the last messages of '{topic}' were not committed, and will be delivered again: {error}"
                ));
            }
        }
        // A poll that arrives after the farewell would join again.
        let _ = timeout(HURRY, self.heartbeat.answer()).await;
        let client = &self.reading.context.client;
        if !self.reading.retry.has_reached() {
            // The first one may not have come that far yet. Polls of one consumer join one after the other, so it has when
            // another one is answered.
            let (poll, _) = self.group.poll(1, Duration::ZERO);
            let _ = timeout(HURRY * 2, client.ask::<PollAnswer<'_>>(&poll)).await;
        }
        let leave = self.group.membership.leave(client);
        if !self.reading.retry.has_reached() {
            let _ = timeout(HURRY, leave).await;
        } else if let Err(error) = leave.await
            && end.is_some()
        {
            note(&format!("hark: the group was not left: {error}"));
        }
    }

    /// Gives the reader time for what it has. Whether it has finished that: one that ends before it asks for more may have
    /// failed.
    async fn has_reader_finished(&mut self, end: End, reader: &Reader) -> bool {
        let is_stopped = matches!(end, End::Interrupt | End::Terminate);
        let patience = if is_stopped {
            READER_PATIENCE
        } else {
            LAST_LINES_MAX
        };
        let (begun, mut until) = (Instant::now(), Instant::now() + patience);
        let (mut has_taken, mut is_announced) = (false, false);
        loop {
            // A worker that leaves offered lines in the pipe is busy with those before.
            let mut is_working = self.group.progress.in_hand_since().is_some();
            if self.reading.outlet.is_taken() {
                self.note_taken();
                if self.group.progress.in_hand_since().is_none() {
                    return true;
                }
                match self.reading.outlet.doing().await {
                    Doing::Asks | Doing::Collects => return true,
                    // Nothing else is to be done, however long it takes.
                    Doing::Works if end == End::Complete => {
                        until = Instant::now() + READER_PATIENCE;
                    }
                    Doing::Works => {}
                    Doing::Unknown => is_working = false,
                }
                if !std::mem::replace(&mut has_taken, true) {
                    until = until.max(begun + READER_PATIENCE);
                }
            }
            if is_working {
                // Leaving now would give its message to another worker at the same time.
                until = until.max((Instant::now() + READER_PATIENCE).min(begun + DRAIN_TIMEOUT));
                if is_stopped
                    && begun.elapsed() > READER_PATIENCE
                    && !std::mem::replace(&mut is_announced, true)
                {
                    note("hark: waiting for the worker to finish; a second signal ends the wait");
                }
            }
            if Instant::now() >= until || self.reading.outlet.failure().is_err() {
                if has_taken {
                    note(
                        "hark: the last message comes again: nobody can tell whether it was finished",
                    );
                }
                return false;
            }
            tokio::select! {
                biased;
                () = reader.gone() => return false,
                beat = self.heartbeat.next() => self.beat(beat),
                () = sleep(LOOK_INTERVAL.max(begun.elapsed() / 50)) => {}
            }
        }
    }

    /// Commits what is finished and was not committed yet.
    pub(super) async fn commit(&mut self) -> Result<(), CallError> {
        let Some(news) = self.group.progress.news().cloned() else {
            return Ok(());
        };
        let client = &self.reading.context.client;
        self.group.membership.commit(client, &news).await?;
        self.group.progress.committed(Some(news));
        Ok(())
    }
}

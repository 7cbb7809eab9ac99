//! The requests of `--exec`: polls, which also serve as heartbeats, and commits.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::{POLL_WAIT, POLL_WAIT_BRIEF, Positions, Topics};
use hark_client::{CallError, ErrorCode, Request};
use http_api::PollAnswer;
use terminal::exit::Outcome;
use tokio::time::{Instant, sleep};

use super::{Event, PausedTopics, Runner};
use crate::subscribe::held_back::StalledCursor;

const RECORDS_MAX: usize = 100;

/// The commit in flight. There is at most one, because reordered `POST /commit` requests could rewind the offsets.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CommitState {
    Idle,
    ByRequest,
    /// The commit request was rejected, because of a revoked partition or a lost membership. The next poll
    /// distinguishes the two.
    Refused,
    /// The commit is sent as a poll's `cursor`, which never rewinds offsets and is accepted for a revoked partition.
    ByPoll(Positions),
}

impl Runner {
    pub(super) fn start_commit(&mut self) {
        let Some(member) = &self.member else {
            return;
        };
        let Some(place) = self.queue.uncommitted() else {
            return;
        };
        if self.committing != CommitState::Idle
            || self.queue.has_handover_commit()
            || !std::mem::take(&mut self.may_commit)
        {
            return;
        }
        self.committing = CommitState::ByRequest;
        let client = self.reader.context.client.clone();
        let member = Arc::clone(member);
        let cursor = self.topics.commit_cursor(&place);
        self.tasks.spawn(async move {
            let result = member.commit(&client, cursor).await;
            Event::Committed(place, result)
        });
    }

    pub(super) fn on_committed(&mut self, place: &Positions, result: Result<(), CallError>) {
        self.committing = CommitState::Idle;
        match result {
            Ok(()) => {
                self.queue.committed(place);
                self.may_commit = true;
            }
            Err(error) if error.is_membership_lost() => self.committing = CommitState::Refused,
            // The commit is sent again after the next successful poll or command.
            Err(_) => {}
        }
    }

    pub(super) fn start_poll(&mut self) {
        if self.is_polling || self.denied.is_some() {
            return;
        }

        let paused = self.topics_to_pause();
        let is_full =
            self.is_stopping() || (self.queue.waiting() >= self.ahead_max() && paused.is_none());
        // A group member polls even when it needs no messages, because its polls are its heartbeats.
        if is_full && self.member.is_none() {
            return;
        }

        self.paused = paused.unwrap_or_default();
        // A poll of all topics is sent periodically, because only such a poll hands over revoked partitions of paused topics.
        let is_full_poll_due = !self.paused.is_empty() && self.is_full_poll_due();
        if is_full_poll_due {
            self.paused = PausedTopics::default();
        }

        let commit = self.commit_for_poll();
        // Poll briefly until a server responds: only a response pins the start offset and enables unlimited retries.
        let is_brief = !self.reader.retry.is_connected()
            || self.reader.until.is_some()
            || !self.paused.is_empty()
            || self.queue.is_handing_over();
        let idle_wait = self.idle.due_in().unwrap_or(POLL_WAIT);
        let (pause, most, wait) = match &self.member {
            Some(member) if is_full => (member.heartbeat_interval(), 1, Duration::ZERO),
            _ if is_full_poll_due => (self.pause, 1, Duration::ZERO),
            _ if commit.is_some() => (self.pause, RECORDS_MAX, Duration::ZERO),
            _ if is_brief => (self.pause, RECORDS_MAX, POLL_WAIT_BRIEF),
            _ => (self.pause, RECORDS_MAX, idle_wait),
        };

        let never_commits = self.member.as_ref().is_some_and(|it| it.never_commits);
        let fetched = || self.fetched.clone().filter(|_| never_commits);
        let after = self.queue.after().or_else(fetched);
        self.after = after.filter(|_| !self.reads_at_commits);
        let keep_alive = (self.after.is_some() && self.running > 0).then(Positions::default);
        let request = self.poll(most, wait, commit.or(keep_alive).as_ref());

        let client = self.reader.context.client.clone();
        self.is_polling = true;
        self.tasks.spawn(async move {
            sleep(pause).await;
            Event::Polled(Box::new(client.ask(&request).await))
        });
    }

    fn ahead_max(&self) -> usize {
        RECORDS_MAX.max(self.jobs)
    }

    /// Returns true if pausing topics can help: a slow key in one topic may leave a job slot idle that another topic
    /// could use.
    const fn can_pause_topics(&self) -> bool {
        self.jobs > 1 && self.reader.topic.is_several()
    }

    /// Returns the topics to leave out of the next poll. Topics are paused if a job slot is idle although enough
    /// messages are fetched. Each topic with waiting messages then has a running command, so `--jobs` bounds the memory
    /// use.
    fn topics_to_pause(&self) -> Option<PausedTopics> {
        let is_starved = self.running < self.jobs && self.queue.waiting() >= self.ahead_max();
        if !is_starved || !self.can_pause_topics() || self.is_stopping() {
            return None;
        }
        let after = self.queue.after();
        let position = |name: &str| {
            let cursor = self.topics.cursor(name)?;
            let own = after.as_ref().map(|it| it.of_topic(cursor.topic()));
            Some((name.to_owned(), own.unwrap_or_else(|| cursor.clone())))
        };
        let blocked = self.queue.blocked_topics(self.ahead_max())?;
        let paused = PausedTopics(blocked.into_iter().filter_map(position).collect());
        paused.narrow(&self.reader.topic).map(|_| paused)
    }

    fn is_full_poll_due(&self) -> bool {
        self.member.as_ref().is_some_and(|member| {
            let last = self.last_full_poll;
            last.is_none_or(|(at, _)| at.elapsed() >= member.heartbeat_interval())
        })
    }

    /// Returns the positions that the next poll is to commit.
    fn commit_for_poll(&mut self) -> Option<Positions> {
        let is_due = match self.committing {
            CommitState::Refused => true,
            CommitState::Idle => self.queue.has_handover_commit(),
            CommitState::ByRequest | CommitState::ByPoll(_) => false,
        };
        if !is_due {
            return None;
        }
        let place = self.queue.uncommitted();
        self.committing = place.clone().map_or(CommitState::Idle, CommitState::ByPoll);
        place
    }

    pub(super) fn poll(&self, most: usize, wait: Duration, commit: Option<&Positions>) -> Request {
        let max = most as u64;
        let wait = self.reader.context.client.poll_wait(wait);
        let paused = Some(&self.paused).filter(|it| !it.is_empty());
        let narrowed = paused.and_then(|it| it.narrow(&self.reader.topic));
        let Some(member) = &self.member else {
            let cursor = self.cursor.as_deref();
            if !self.can_pause_topics() {
                return self.reader.standalone_poll(max, wait, cursor);
            }
            let selection = narrowed.as_ref().unwrap_or(&self.reader.topic);
            return self.reader.positioned(selection.poll(max, wait), cursor);
        };
        let mut topics = Cow::Borrowed(&self.topics);
        if let Some(narrowed) = narrowed {
            topics.to_mut().selection = narrowed;
        }
        member.identify(topics.member_poll((max, wait), commit, self.after.as_ref()))
    }

    pub(super) async fn on_polled(
        &mut self,
        answer: Result<PollAnswer<'static>, CallError>,
    ) -> Outcome {
        self.is_polling = false;
        if let CommitState::ByPoll(place) = &self.committing {
            if answer.is_ok() {
                self.queue.committed(place);
            }
            self.committing = CommitState::Idle;
        }
        match answer {
            _ if self.is_stopping() => Ok(()),
            Ok(answer) => self.accept(answer).await,
            Err(error) => self.recover(error).await,
        }
    }

    async fn accept(&mut self, mut answer: PollAnswer<'static>) -> Outcome {
        self.reader.reached().await;
        self.reader.retry.succeeded();
        self.may_commit = true;
        if answer.generation == Some(0) {
            // Generation 0 means that the group's rebalance is still waiting for other members.
            return Ok(());
        }

        let last_generation = self.last_full_poll.and_then(|(_, generation)| generation);
        if self.paused.is_empty() {
            self.last_full_poll = Some((Instant::now(), answer.generation));
        } else if answer.generation == last_generation {
            self.paused.complete(&mut answer)?;
            // The cursor is held back by a slow key, so the notice about an open transaction must not be printed.
            self.reader.held_back = StalledCursor::default();
        } else {
            // A rebalance also affects the paused topics, so this response is dropped. The next poll reads its messages
            // again.
            self.last_full_poll = None;
            return Ok(());
        }

        self.reader.on_poll(&mut answer)?;
        if self.member.is_none() {
            if self.can_pause_topics() {
                self.topics = Topics::parse(&self.reader.topic, &answer)?;
            }
            self.queue.extend(answer.records);
            self.cursor = Some(answer.cursor);
            return Ok(());
        }

        self.idle
            .update(&answer, self.reader.missing_topic.is_missing());
        let topics = Topics::parse(&self.topics.selection, &answer)?;
        let after = self.after.as_ref();
        let up_to = self.revocations.owned(&topics, answer.generation, after);
        let obsolete = self.topics.update(topics).into_iter().collect();
        self.queue.drop_topics(&obsolete);

        let received = answer.records.len();
        let messages = answer
            .records
            .into_iter()
            .filter_map(|record| Some((self.topics.partition_of(&record)?, record)));
        // A server of an earlier release redelivers uncommitted messages at once, so the next poll must wait.
        let has_repeats = self.queue.fetch(messages.collect(), &up_to) < received;
        self.pause = if has_repeats {
            POLL_WAIT_BRIEF
        } else {
            Duration::ZERO
        };
        self.fetched = Some(up_to);
        Ok(())
    }

    async fn recover(&mut self, error: CallError) -> Outcome {
        match (&self.member, &self.fetched) {
            (Some(_), Some(_)) if error.is_membership_lost() => self.queue.rewind(),
            (Some(_), Some(_)) if error.is_stale_cursor() => self.queue.clear(),
            (Some(_), _)
                if error.code() == Some(ErrorCode::InvalidQuery)
                    && self.after.is_some()
                    && !self.reader.topic.is_several() =>
            {
                self.reads_at_commits = true;
                return Ok(());
            }
            (None, _)
                if self.cursor.is_some()
                    && error.is_about_login()
                    && self.reader.origin.is_matched() =>
            {
                self.reader.bookmark.set(self.cursor.clone());
                self.denied = Some(error.into());
                return Ok(());
            }
            _ => {
                self.reader.recover(error).await?;
                self.topics.selection.clone_from(&self.reader.topic);
                return Ok(());
            }
        }

        self.fetched = None;
        Ok(())
    }
}

//! The state of a reader of `hark sub`, and its exit status.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::{KeyFilter, Membership, Positions, Selection, Topics};
use hark_client::{CallError, Request};
use http_api::{NodeRef, PollAnswer};
use pubsub_records::end_offsets::{EndOffsets, EndsByTopic};
use pubsub_records::printer::Printer;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::text::{counted, joined};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use wire::cursor::Cursor;

use super::SubscribeArgs;
use super::combined::{is_unsupported, selection_of};
use super::denied::{Bookmark, left_out};
use super::held_back::StallDetector;
use super::missing_topic::MissingTopicState;
use super::retry::RetryState;
use super::stdout::{StdoutWriter, is_reader_gone};
use super::stop::{StopEvents, StopReason};
use super::survey::TopicSurvey;
use crate::group_request;
use crate::unavailable::UnavailableTopics;

pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// The minimum interval between two checks of which topics the group has finished.
const OVERRUN_DELAY: Duration = Duration::from_secs(1);

/// The state for reading one topic, or several topics with one poll. It is common to the standalone, group and `--exec`
/// modes.
#[derive(Debug)]
pub(super) struct TopicReader {
    pub context: Context,
    pub topic: Selection,
    pub origin: TopicSource,
    /// The start position, or `None` for the mode's default.
    pub from: Option<String>,
    /// The cursor at which an earlier reader of this topic stopped, if any. It overrides `from`.
    pub bookmark: Bookmark,
    /// The partitions to read. Empty means all.
    pub partitions: Vec<u32>,
    pub filter: Option<KeyFilter>,
    /// The node whose replicas are read.
    pub prefer: Option<NodeRef>,
    /// Whether messages are ordered by timestamp (`--order hlc`).
    pub is_by_time: bool,
    pub printer: Printer,
    pub stdout: StdoutWriter,
    pub until: Option<EndsByTopic>,
    pub is_at_end: bool,
    /// True if `--until end` stops after a snapshot: the retained MQTT messages, or the newest value of each key.
    pub ends_after_snapshot: bool,
    /// True if `--until end` reads one topic, which is in gossip mode.
    pub ends_in_gossip: bool,
    /// True if the command fails unless it has read all that was published before it began.
    pub requires_current: bool,
    pub held_back: StallDetector,
    /// The time at which a member that reads several topics received a record beyond the end offsets. Cleared when the
    /// member checks which topics the group has finished.
    pub overrun: Option<Instant>,
    pub retry: RetryState,
    pub unavailable: UnavailableTopics,
    pub missing_topic: MissingTopicState,
    /// Limits the number of large responses that all topics hold in memory.
    pub backlogs: Arc<Semaphore>,
    /// `None` unless the reader has several topics.
    pub survey: Option<Rc<TopicSurvey>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicSource {
    /// The only topic argument.
    Alone,
    /// All topic arguments, in one poll.
    Combined,
    /// One of several topic arguments.
    Named,
    /// Matched by a pattern at the start.
    Matched,
    /// Matched by a pattern, and read from its first message because it appeared after the start. In a group, this also
    /// applies to a topic that was created shortly before the start.
    New,
}

impl TopicSource {
    pub(super) const fn is_matched(self) -> bool {
        matches!(self, Self::Matched | Self::New)
    }
}

impl TopicReader {
    /// Records that a server has responded. Discovers the other nodes before anything is printed, because that server
    /// may fail at any time.
    pub(super) async fn reached(&mut self) {
        if self.retry.reached() {
            self.context.client.discover_servers().await;
        }
    }

    pub(super) fn membership(&self, group: &str, args: &SubscribeArgs) -> Membership {
        let member = args.membership(group);
        Membership {
            from: self.from.clone().unwrap_or(member.from),
            prefer: self.prefer.clone(),
            is_shared: !matches!(self.origin, TopicSource::Alone | TopicSource::Combined),
            ..member
        }
    }

    pub(super) fn partition_list(&self) -> Option<String> {
        (!self.partitions.is_empty()).then(|| joined(&self.partitions, ","))
    }

    /// Returns whether a poll must return soon: to check for `--until end`, or because the last request did not
    /// succeed.
    ///
    /// The start position is resolved, and retries become unlimited, only once a response has arrived.
    pub(super) const fn needs_brief_polls(&self) -> bool {
        !self.retry.is_connected() || self.until.is_some()
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_at_end || self.printer.is_done() || self.is_gone()
    }

    /// Returns whether a topic that matched a pattern was deleted. If it is created again, it gets a new reader.
    pub(super) fn is_gone(&self) -> bool {
        self.origin.is_matched() && self.missing_topic.is_missing()
    }

    /// Records which topic id the following messages belong to, taking it from a single-topic cursor. `--until end`
    /// needs it, because its end offsets apply to only one id of the topic.
    pub(super) fn enter(&mut self, cursor: &str) {
        if let (Some(ends), Ok(cursor)) = (self.ends(), cursor.parse::<Cursor>()) {
            ends.enter(cursor.topic());
        }
    }

    /// Records that all messages before a single-topic cursor were printed.
    pub(super) fn advance_to(&mut self, cursor: &str) {
        self.check_topic_exists(cursor);
        if let (Some(ends), Ok(cursor)) = (self.ends(), cursor.parse::<Cursor>()) {
            self.is_at_end = ends.is_reached(&cursor);
        }
    }

    fn ends(&mut self) -> Option<&mut EndOffsets> {
        self.until.as_mut()?.0.get_mut(self.topic.as_str())
    }

    /// Builds a poll without a group.
    pub(super) fn standalone_poll(
        &self,
        max: u64,
        wait: Duration,
        cursor: Option<&str>,
    ) -> Request {
        let wait = self.context.client.poll_wait(wait);
        let request = match self.until {
            Some(_) => self.topic.poll(max, wait),
            None => Request::poll(&self.topic, max, wait),
        };
        self.positioned(request, cursor)
    }

    /// Adds the position and the options of a poll without a group.
    pub(super) fn positioned(&self, poll: Request, cursor: Option<&str>) -> Request {
        let request = poll
            .query_opt("partition", self.partition_list())
            .query_opt("prefer", self.prefer.as_ref())
            .query_opt("order", self.is_by_time.then_some("hlc"));
        let request = match &self.filter {
            Some(filter) => filter.apply(request),
            None => request,
        };
        match cursor {
            Some(cursor) => request.query("cursor", cursor),
            None => request.query_opt("from", self.from.as_ref()),
        }
    }

    /// Prints the warnings about a poll response. Without a group, also drops its records beyond `--until end`.
    pub(super) fn on_poll(&mut self, answer: &mut PollAnswer<'_>) -> Outcome {
        let is_member = answer.generation.is_some();
        if let Some(ends) = &mut self.until {
            let topics = Topics::parse(&self.topic, answer)?;
            ends.enter(&topics, &answer.unavailable);
            if !is_member {
                ends.drop_beyond(&self.topic, &mut answer.records);
                self.is_at_end = ends.is_reached(&topics);
            } else if ends.is_any_beyond(&self.topic, &answer.records) {
                self.overrun.get_or_insert_with(Instant::now);
            }
        }
        self.is_at_end |= self.ends_after_snapshot && !answer.snapshot;
        match &self.survey {
            Some(survey) => {
                survey.note_readable(answer.records.iter().filter_map(|it| it.topic.as_deref()));
            }
            None => self.check_topic_exists(&answer.cursor),
        }
        self.printer.gaps(&answer.gaps);

        // A member's cursor also stands still while it waits for its worker, or for the other members.
        if is_member && answer.unavailable.is_empty() {
            self.held_back.reset();
        }
        self.unavailable
            .update(std::mem::take(&mut answer.unavailable));
        self.check_progress(&answer.cursor)
    }

    /// Explains why `--until end` waits at a cursor. Fails if the last messages of a gossip topic do not reach the node
    /// in time, because an origin may stay unreachable indefinitely.
    pub(super) fn check_progress(&mut self, cursor: &str) -> Outcome {
        let missing = self.unavailable.missing();
        let awaits_gossip = match &self.until {
            _ if self.is_at_end => return Ok(()),
            Some(ends) => ends.awaits_gossip(),
            // A snapshot and a queue have no end offsets, so only the node can tell that messages are missing.
            None if self.ends_in_gossip && missing.is_some() => true,
            None => {
                self.held_back.reset();
                return Ok(());
            }
        };
        self.held_back.update(cursor);

        if !awaits_gossip {
            if missing.is_some() {
                self.held_back.reset();
            } else if self.held_back.is_notice_due() {
                note(
                    "hark: waiting for the last messages, which an open transaction may hold back; see `hark transaction list`",
                );
            }
            return Ok(());
        }
        if !self.held_back.has_gossip_timed_out() {
            return Ok(());
        }

        let cause = missing.as_deref();
        let cause = cause.unwrap_or("the last messages have not reached this node");
        let advice = "read through another node, or wait longer with --retry-for";
        Err(Failure::new(Exit::Busy, format!("{cause}; {advice}")))
    }

    /// Prepares the retry of a failed poll, or fails. May remove topics from the selection.
    pub(super) async fn recover(&mut self, error: CallError) -> Outcome {
        if self.filter.is_some() && error.to_string().contains("unknown field `key") {
            let why = "this server runs an earlier release, which cannot filter by key";
            if !self.retry.has_reached() {
                return Err(Failure::failed(why));
            }
            self.context.client.prefer_another_server();
            return self.retry.pause(CallError::Lost(why.to_owned())).await;
        }

        let Some(survey) = &self.survey else {
            return self.retry.pause(error).await;
        };
        if is_unsupported(&error) {
            let why = "this server runs an earlier release, which cannot continue a read of several topics";
            self.context.client.prefer_another_server();
            return self.retry.pause(CallError::Lost(why.to_owned())).await;
        }

        // With `--until end` the poll lists the matching topics by name, so it fails when the permission for one of
        // them is revoked. The denied topics are then dropped.
        if let Some(ends) = self.until.as_mut().filter(|_| error.is_about_login()) {
            if let Err(error) = survey.run_to_end().await {
                return self.retry.pause(error).await;
            }
            let before = ends.0.len();
            ends.0.retain(|topic, _| !survey.is_denied(topic));
            if ends.0.len() < before {
                self.topic = selection_of(ends).ok_or_else(left_out)?;
                return Ok(());
            }
        }

        self.retry.pause(error).await
    }

    fn check_topic_exists(&mut self, cursor: &str) {
        let warning = self.missing_topic.update(cursor, self.topic.as_str());
        if let Some(warning) = warning.filter(|_| !self.origin.is_matched()) {
            note(&warning);
        }
    }

    /// Returns whether all members have committed up to `--until end`. A member that never commits does not wait for
    /// the group to finish.
    pub(super) async fn is_group_finished(&self, member: &Membership) -> Outcome<bool> {
        if member.never_commits {
            return Ok(true);
        }
        let request = group_request(&member.group, Request::get, &[])?;
        let group = self.context.client.call(&request).await?;
        let ends = self.until.as_ref();
        Ok(ends.is_some_and(|ends| ends.is_finished(&group)))
    }

    /// Stops reading the topics that the group has committed up to `--until end`. A member exits only when it is idle,
    /// and new messages in many finished topics could otherwise keep it busy forever.
    pub(super) async fn drop_finished_topics(
        &mut self,
        group: &str,
        topics: &mut Topics,
        committed: impl FnOnce() -> Option<Positions>,
    ) {
        let due = self.overrun.take_if(|it| it.elapsed() >= OVERRUN_DELAY);
        let Some(ends) = due.and(self.until.as_mut()).filter(|it| it.0.len() > 1) else {
            return;
        };
        let request = Request::group(group, Request::get, &[]).with_timeout(OVERRUN_DELAY * 3);
        if let (Ok(group), Some(own)) = (self.context.client.ask(&request).await, committed()) {
            ends.drop_finished(topics, &own, &group);
            if let Some(selection) = selection_of(ends) {
                topics.selection.clone_from(&selection);
                self.topic = selection;
            }
        }
    }

    pub(super) fn is_beyond_end(&self, partition: u32, offset: u64) -> bool {
        let ends = self.until.as_ref();
        ends.is_some_and(|ends| ends.is_beyond(self.topic.as_str(), partition, offset))
    }

    pub(super) async fn queue_output(&mut self) -> Outcome {
        self.stdout.queue_output(&mut self.context.out).await
    }

    /// Flushes the output, and returns the reader's result.
    pub(super) async fn finish(mut self, end: StopReason, stop_events: &mut StopEvents) -> Outcome {
        let last_lines = async {
            self.queue_output().await?;
            self.stdout.written().await
        };
        // A blocked output is abandoned after the timeout.
        if let Ok(Err(failure)) = timeout(FLUSH_TIMEOUT, last_lines).await
            && !is_reader_gone(&failure)
        {
            return Err(failure);
        }

        self.printer.refusal()?;
        if stop_events.is_interrupt(end) {
            return Err(Failure::new(Exit::Interrupted, ""));
        }

        let missing = self
            .unavailable
            .missing()
            .or_else(|| self.retry.explanation());
        let awaited_topics = match &self.survey {
            Some(survey) => survey.explanation(),
            None => self.missing_topic.explanation(self.topic.as_str()),
        };
        match (end, self.printer.quota().left()) {
            (StopReason::Timeout, _) if !self.retry.has_reached() => Err(self.retry.timed_out()),
            (StopReason::Timeout, Some(left)) => {
                let cause = missing
                    .or(awaited_topics)
                    .map_or_else(String::new, |it| format!("; {it}"));
                let message = format!("{} did not come in time{cause}", counted(left, "message"));
                Err(Failure::timeout(message))
            }
            (StopReason::Timeout, None) if let Some(missing) = &missing => {
                Err(Failure::new(Exit::Busy, missing.as_str()))
            }
            (StopReason::Complete, _) if let Some(missing) = &missing => {
                if self.requires_current {
                    return Err(Failure::new(Exit::Busy, missing.as_str()));
                }
                note(&format!("hark: {missing}"));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

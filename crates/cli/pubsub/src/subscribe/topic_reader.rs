//! The per-topic state of `hark sub`, and its exit status.

use std::sync::Arc;
use std::time::Duration;

use hark_client::Request;
use hark_client::consumer::Membership;
use http_api::NodeRef;
use model::TopicName;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::text::counted;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use wire::cursor::Cursor;

use super::SubscribeArgs;
use super::denied::Bookmark;
use super::end_offsets::Ends;
use super::missing_topic::MissingTopic;
use super::printer::Printer;
use super::retry::Retry;
use super::stdout::{StdoutWriter, is_reader_gone};
use super::stop::{StopEvents, StopReason};
use crate::group_request;
use crate::unavailable::UnavailablePartitions;

pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// The state for reading one topic, common to the standalone, group and `--exec` modes.
#[derive(Debug)]
pub(super) struct TopicReader {
    pub context: Context,
    pub topic: TopicName,
    pub origin: TopicSource,
    /// The start position, or `None` for the mode's default.
    pub from: Option<String>,
    /// Overrides `from` when a topic is resumed.
    pub bookmark: Bookmark,
    /// The partitions to read. Empty means all.
    pub partitions: Vec<u32>,
    /// The node whose replicas are read.
    pub prefer: Option<NodeRef>,
    /// Whether messages are ordered by timestamp (`--order hlc`).
    pub is_by_time: bool,
    pub printer: Printer,
    pub stdout: StdoutWriter,
    pub until: Option<Ends>,
    pub is_at_end: bool,
    pub retry: Retry,
    pub unavailable: UnavailablePartitions,
    pub missing_topic: MissingTopic,
    /// Limits the number of large responses that all topics hold in memory.
    pub backlogs: Arc<Semaphore>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicSource {
    /// The only topic argument.
    Alone,
    /// One of several topic arguments.
    Named,
    /// Matched by a pattern at the start.
    Matched,
    /// Matched by a pattern, and created after the start.
    New,
}

impl TopicSource {
    pub(super) const fn is_matched(self) -> bool {
        matches!(self, Self::Matched | Self::New)
    }
}

impl TopicReader {
    /// Records that a server has responded. Discovers the other nodes before anything is printed, because this one may
    /// fail at any time.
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
            is_shared: self.origin != TopicSource::Alone,
            ..member
        }
    }

    pub(super) fn partition_list(&self) -> Option<String> {
        let numbers: Vec<String> = self.partitions.iter().map(u32::to_string).collect();
        (!numbers.is_empty()).then(|| numbers.join(","))
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_at_end || self.printer.is_done() || self.is_gone()
    }

    /// Returns whether a topic that matched a pattern was deleted. If it is created again, it gets a new reader.
    pub(super) fn is_gone(&self) -> bool {
        self.origin.is_matched() && self.missing_topic.is_missing()
    }

    /// Records the topic id of the messages that follow, from their response's cursor.
    pub(super) fn enter(&mut self, cursor: &str) {
        if let (Some(ends), Ok(cursor)) = (&mut self.until, cursor.parse::<Cursor>()) {
            ends.enter(cursor.topic());
        }
    }

    /// Records that all messages before this cursor were printed.
    pub(super) fn advance_to(&mut self, cursor: &str) {
        self.check_topic_exists(cursor);
        if let (Some(ends), Ok(cursor)) = (&mut self.until, cursor.parse::<Cursor>()) {
            self.is_at_end = ends.is_reached(&cursor);
        }
    }

    pub(super) fn check_topic_exists(&mut self, cursor: &str) {
        let warning = self.missing_topic.update(cursor, &self.topic);
        if let Some(warning) = warning.filter(|_| !self.origin.is_matched()) {
            note(&warning);
        }
    }

    /// Returns whether all members have committed up to `--until end`. A member that never commits does not wait for that.
    pub(super) async fn is_group_finished(&self, member: &Membership) -> Outcome<bool> {
        if member.never_commits {
            return Ok(true);
        }
        let request = group_request(&member.group, Request::get, &[])?;
        let group = self.context.client.call(&request).await?;
        let ends = self.until.as_ref();
        Ok(ends.is_some_and(|ends| ends.is_finished(&self.topic, &group)))
    }

    pub(super) fn is_beyond_end(&self, partition: u32, offset: u64) -> bool {
        let ends = self.until.as_ref();
        ends.is_some_and(|ends| ends.is_beyond(partition, offset))
    }

    pub(super) async fn queue_output(&mut self) -> Outcome {
        self.stdout.queue_output(&mut self.context.out).await
    }

    /// Flushes the output, and returns the command's result for this topic.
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
        let to_come = self.missing_topic.explanation(&self.topic);
        match (end, self.printer.quota().left()) {
            (StopReason::Timeout, _) if !self.retry.has_reached() => Err(self.retry.timed_out()),
            (StopReason::Timeout, Some(left)) => {
                let cause = missing
                    .or(to_come)
                    .map_or_else(String::new, |it| format!("; {it}"));
                let message = format!("{} did not come in time{cause}", counted(left, "message"));
                Err(Failure::new(Exit::Timeout, message))
            }
            (StopReason::Timeout, None) if let Some(missing) = &missing => {
                Err(Failure::new(Exit::Busy, missing.as_str()))
            }
            (StopReason::Complete, _) if let Some(missing) = &missing => {
                note(&format!("hark: {missing}"));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

//! The reading of one topic: where it is, when it is done, and how it ends.

use std::sync::Arc;
use std::time::Duration;

use hark_client::consumer::Membership;
use http_api::NodeRef;
use model::TopicName;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use wire::cursor::Cursor;

use super::SubscribeArgs;
use super::denied::Bookmark;
use super::ending::{End, Ending};
use super::ends::Ends;
use super::missing_topic::MissingTopic;
use super::outlet::{Outlet, is_reader_gone};
use super::retry::Retry;
use super::show::Printer;
use crate::unavailable::Unavailable;

/// How long the last lines may take when the command is ended.
pub(super) const LAST_LINES_MAX: Duration = Duration::from_millis(500);

/// What all ways of reading a topic work with.
#[derive(Debug)]
pub(super) struct Reading {
    pub context: Context,
    pub topic: TopicName,
    pub origin: Origin,
    /// Where it begins, unless that is the default.
    pub from: Option<String>,
    /// Overrides `from` when a reading is resumed.
    pub bookmark: Bookmark,
    /// Those that are read; all, if it names none.
    pub partitions: Vec<u32>,
    /// The node whose copies are read.
    pub prefer: Option<NodeRef>,
    /// Whether messages come in the order of their times.
    pub is_by_time: bool,
    pub printer: Printer,
    pub outlet: Outlet,
    /// Where to end, and whether all before that was read.
    pub until: Option<Ends>,
    pub is_at_end: bool,
    pub retry: Retry,
    /// Partitions that cannot be read for now.
    pub unavailable: Unavailable,
    pub missing_topic: MissingTopic,
    /// Limits the large answers that all readings hold at once.
    pub backlogs: Arc<Semaphore>,
}

/// Why a topic is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// It is the only one.
    Alone,
    /// It is named beside others.
    Named,
    /// It matched a pattern when the command began.
    Matched,
    /// It matches a pattern, and was created later.
    New,
}

impl Origin {
    pub(super) const fn is_matched(self) -> bool {
        matches!(self, Self::Matched | Self::New)
    }
}

impl Reading {
    /// There is a server. Before anything is shown, it tells of the others: it may die at any time.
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
            is_shared: self.origin != Origin::Alone,
            ..member
        }
    }

    /// The partitions that are read, as a server wants them named.
    pub(super) fn partition_list(&self) -> Option<String> {
        let numbers: Vec<String> = self.partitions.iter().map(u32::to_string).collect();
        (!numbers.is_empty()).then(|| numbers.join(","))
    }

    /// Whether everything that was asked for has been shown.
    pub(super) fn is_done(&self) -> bool {
        self.is_at_end || self.printer.is_done() || self.is_gone()
    }

    /// Whether a topic that only matched a pattern was deleted. If it returns, it is found again.
    pub(super) fn is_gone(&self) -> bool {
        self.origin.is_matched() && self.missing_topic.is_awaited()
    }

    /// The next messages are of the topic that this cursor names.
    pub(super) fn enter(&mut self, cursor: &str) {
        if let (Some(ends), Ok(cursor)) = (&mut self.until, cursor.parse::<Cursor>()) {
            ends.enter(cursor.topic());
        }
    }

    /// Everything before this cursor was shown.
    pub(super) fn came_to(&mut self, cursor: &str) {
        self.hear_of_topic(cursor);
        if let (Some(ends), Ok(cursor)) = (&mut self.until, cursor.parse::<Cursor>()) {
            self.is_at_end = ends.is_reached(&cursor);
        }
    }

    /// A cursor says whether the topic exists.
    pub(super) fn hear_of_topic(&mut self, cursor: &str) {
        let news = self.missing_topic.hear(cursor, &self.topic);
        if let Some(news) = news.filter(|_| !self.origin.is_matched()) {
            note(&news);
        }
    }

    /// Whether a message came too late to be shown.
    pub(super) fn is_beyond_end(&self, partition: u32, offset: u64) -> bool {
        let ends = self.until.as_ref();
        ends.is_some_and(|ends| ends.is_beyond(partition, offset))
    }

    /// Hands on what was shown.
    pub(super) async fn pass_on(&mut self) -> Outcome {
        self.outlet.pass_on(&mut self.context.out).await
    }

    /// What the command answers.
    pub(super) async fn finish(mut self, end: End, ending: &mut Ending) -> Outcome {
        let last_lines = async {
            self.pass_on().await?;
            self.outlet.written().await
        };
        // A reader that takes nothing now is not waited for.
        if let Ok(Err(failure)) = timeout(LAST_LINES_MAX, last_lines).await
            && !is_reader_gone(&failure)
        {
            return Err(failure);
        }
        self.printer.refusal()?;
        if ending.is_interrupt(end) {
            return Err(Failure::new(Exit::Interrupted, ""));
        }
        let missing = self.unavailable.missing().or_else(|| self.retry.trouble());
        let to_come = self.missing_topic.trouble(&self.topic);
        match (end, self.printer.quota().left()) {
            (End::Timeout, _) if !self.retry.has_reached() => Err(Failure::new(
                Exit::Timeout,
                match self.retry.last_error {
                    Some(why) => format!("nothing could be read in time: {why}"),
                    None => "no answer came in time".to_owned(),
                },
            )),
            (End::Timeout, Some(left)) => Err(Failure::new(
                Exit::Timeout,
                match missing.or(to_come) {
                    Some(missing) => format!("{left} messages did not come in time; {missing}"),
                    None => format!("{left} messages did not come in time"),
                },
            )),
            (End::Timeout, None) if let Some(missing) = &missing => {
                Err(Failure::new(Exit::Busy, missing.as_str()))
            }
            (End::Complete, _) if let Some(missing) = &missing => {
                note(&format!("hark: {missing}"));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

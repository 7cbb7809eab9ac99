//! Fetches the messages of `--exec` without a group.

use std::future::pending;

use hark_client::consumer::{POLL_WAIT, POLL_WAIT_BRIEF, PausedTopics, Topics};
use hark_client::{CallError, Request};
use http_api::PollAnswer;
use terminal::exit::{Failure, Outcome};
use tokio::task::JoinSet;

use super::queue::JobQueue;
use super::source::{Demand, RECORDS_MAX};
use crate::subscribe::TopicReader;

type PollResult = Result<PollAnswer<'static>, CallError>;

#[derive(Debug)]
pub(super) struct StandaloneSource {
    pub(super) queue: JobQueue,
    /// The topics of the last response. They are parsed only if `can_pause_topics` is true.
    pub(super) topics: Topics,
    can_pause_topics: bool,
    /// The cursor of the last response.
    cursor: Option<String>,
    /// The poll in flight, if there is one.
    poll: JoinSet<PollResult>,
    /// The topics that the poll in flight leaves out.
    paused: PausedTopics,
    /// The authorization error that stops the reader once its fetched messages are done.
    denied: Option<Failure>,
}

impl StandaloneSource {
    pub(super) fn new(reader: &TopicReader, can_pause_topics: bool) -> Self {
        Self {
            queue: JobQueue::default(),
            topics: Topics::new(reader.topic.clone()),
            can_pause_topics,
            cursor: reader.bookmark.get(),
            poll: JoinSet::new(),
            paused: PausedTopics::default(),
            denied: None,
        }
    }

    pub(super) fn is_polling(&self) -> bool {
        !self.poll.is_empty()
    }

    pub(super) fn fetch(&mut self, reader: &TopicReader, demand: Demand) {
        let Demand::AllExcept(paused) = demand else {
            return;
        };
        if self.denied.is_some() {
            return;
        }

        self.paused = paused;
        let request = self.request(reader);
        let client = reader.context.client.clone();
        self.poll.spawn(async move { client.ask(&request).await });
    }

    fn request(&self, reader: &TopicReader) -> Request {
        let max = RECORDS_MAX as u64;
        let wait = if reader.needs_brief_polls() || !self.paused.is_empty() {
            POLL_WAIT_BRIEF
        } else {
            POLL_WAIT
        };
        let cursor = self.cursor.as_deref();
        if !self.can_pause_topics {
            return reader.standalone_poll(max, wait, cursor);
        }

        let narrowed = self.paused.narrow(&reader.topic);
        let selection = narrowed.as_ref().unwrap_or(&reader.topic);
        let wait = reader.context.client.poll_wait(wait);
        reader.positioned(selection.poll(max, wait), cursor)
    }

    pub(super) fn cancel_fetch(&mut self) {
        self.poll = JoinSet::new();
    }

    /// Waits for the response to the poll in flight, or forever if there is none. Cancel safe.
    pub(super) async fn next(&mut self) -> PollResult {
        match self.poll.join_next().await {
            Some(Ok(response)) => response,
            Some(Err(error)) => Err(CallError::Lost(error.to_string())),
            None => pending().await,
        }
    }

    pub(super) async fn handle(
        &mut self,
        reader: &mut TopicReader,
        response: PollResult,
    ) -> Outcome {
        let mut answer = match response {
            Ok(answer) => answer,
            Err(error) => return self.recover(reader, error).await,
        };
        reader.reached().await;
        reader.retry.succeeded();

        if !self.paused.is_empty() {
            self.paused.complete(&mut answer)?;
            // The cursor may stand still only because topics are paused. Reset the stall detection, so that it does not
            // blame an open transaction.
            reader.held_back.reset();
        }
        reader.on_poll(&mut answer)?;

        if self.can_pause_topics {
            self.topics = Topics::parse(&reader.topic, &answer)?;
        }
        self.queue.extend(answer.records);
        self.cursor = Some(answer.cursor);
        Ok(())
    }

    async fn recover(&mut self, reader: &mut TopicReader, error: CallError) -> Outcome {
        // A topic that matched a pattern is resumed at this cursor if the user regains the permission to read it.
        let can_resume = self.cursor.is_some() && reader.origin.is_matched();
        if can_resume && error.is_about_login() {
            reader.bookmark.set(self.cursor.clone());
            self.denied = Some(error.into());
            return Ok(());
        }
        reader.recover(error).await
    }

    pub(super) fn is_complete(&mut self, reader: &TopicReader) -> Outcome<bool> {
        self.denied.take().map_or(Ok(reader.is_at_end), Err)
    }
}

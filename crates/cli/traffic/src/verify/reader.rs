//! The readers: live ones that follow the writers, and a final full read through each node.

use std::cell::RefCell;
use std::time::Duration;

use analysis::event::Event;
use futures_util::future::LocalBoxFuture;
use hark_client::CallError;
use http_api::PollAnswer;
use terminal::exit::Outcome;
use tokio::time::Instant;

use super::check::ReadChecker;
use super::findings::ReaderKind;
use super::run::Run;
use crate::nodes::Node;
use crate::receive::{self, PAUSE, POLL_WAIT, SILENCE_MAX};

/// The time after a failover at which a reader tries its preferred node again.
const FAILBACK_DELAY: Duration = Duration::from_secs(5);

struct Reader<'a> {
    run: &'a Run,
    /// The nodes to read through. The first is preferred.
    nodes: Vec<&'a Node>,
    /// Index of the node in use, selected at `since`.
    current: usize,
    since: Instant,
    consumer: Option<String>,
    cursor: Option<String>,
    /// Shared by all members of a group.
    check: &'a RefCell<ReadChecker>,
    reading: ReaderKind,
    moved: Instant,
}

/// Reads the topic until all written messages have arrived. Prefers the first node and fails over to the others. If
/// `consumer` is set, reads under that name as a member of a group, which has the same name as the topic.
pub fn follow<'a>(
    run: &'a Run,
    nodes: Vec<&'a Node>,
    consumer: Option<String>,
    check: &'a RefCell<ReadChecker>,
) -> LocalBoxFuture<'a, Outcome> {
    Box::pin(async move {
        let reader = Reader {
            run,
            nodes,
            current: 0,
            since: Instant::now(),
            consumer,
            cursor: None,
            check,
            reading: check.borrow().reading,
            moved: Instant::now(),
        };
        reader.read().await
    })
}

impl Reader<'_> {
    async fn read(mut self) -> Outcome {
        loop {
            match self.poll().await {
                Ok(answer) => {
                    if self.take(answer) {
                        self.run.emit(&Event::Stopped {
                            at: self.run.traffic.now(),
                            receiver: self.check.borrow().receiver,
                        });
                        return Ok(());
                    }
                }
                Err(error) => self.recover(error).await?,
            }
        }
    }

    async fn poll(&mut self) -> Result<PollAnswer<'static>, CallError> {
        if self.current != 0 && self.since.elapsed() >= FAILBACK_DELAY {
            self.turn_to(0);
        }
        let request = receive::poll(&self.run.traffic.topic, POLL_WAIT);
        let request = match &self.cursor {
            Some(cursor) => request.query("cursor", cursor),
            None => request.query("from", "earliest"),
        };
        let request = match &self.consumer {
            // A group poll that carries the previous response's cursor commits that response's records.
            Some(consumer) => request
                .query("group", &self.run.traffic.topic)
                .query("consumer", consumer),
            None => request,
        };
        match self.nodes.get(self.current) {
            Some(node) => node.client.ask(&request).await,
            None => Err(CallError::Unreachable("no node is known".to_owned().into())),
        }
    }

    /// Checks a response. Returns whether the reader is finished.
    fn take(&mut self, answer: PollAnswer<'_>) -> bool {
        let mut state = self.run.state.borrow_mut();
        let mut check = self.check.borrow_mut();
        let now = self.run.traffic.now();
        let mut log = self.run.log.borrow_mut();
        if log.is_wanted() {
            let is_timed = self.reading == ReaderKind::Live;
            let events = receive::events(check.receiver, now, is_timed, &answer.records);
            events.iter().for_each(|event| log.write(event));
        }

        for record in &answer.records {
            let message = check.take(record, &mut state.findings);
            match self.reading {
                ReaderKind::AtEnd => state.counts.read_again += 1,
                ReaderKind::Group => state.counts.delivered_to_group += 1,
                ReaderKind::Live => state.counts.delivered += 1,
            }
            if let (Some(message), ReaderKind::Live) = (message, self.reading) {
                let time = Duration::from_micros(now.saturating_sub(message.micros));
                state.delivered_after.note(time);
            }
        }
        for gap in &answer.gaps {
            state.remark_gap(gap);
        }

        self.cursor = Some(answer.cursor);
        if !answer.records.is_empty() {
            self.moved = Instant::now();
            return false;
        }

        let has_reached = check.has_reached(&state.written);
        drop(check);
        drop(state);
        self.run.traffic.written_at.get().is_some() && (has_reached || self.is_silent())
    }

    /// Returns whether no record has arrived for `SILENCE_MAX` since the writers finished.
    fn is_silent(&mut self) -> bool {
        if self.run.traffic.written_at.get().is_none() {
            self.moved = Instant::now();
        }
        self.moved.elapsed() >= SILENCE_MAX
    }

    /// Handles a failed poll: drops the cursor to rejoin the group after a rebalance, or fails over to the next node.
    ///
    /// Fails on a permanent error, or if no record has arrived for `SILENCE_MAX` since the writers finished.
    async fn recover(&mut self, error: CallError) -> Outcome {
        let has_moved = error.is_membership_lost();
        if has_moved && self.cursor.take().is_some() {
            return Ok(());
        }
        if !error.is_retryable() || self.is_silent() {
            return Err(error.into());
        }
        self.turn_to((self.current + 1) % self.nodes.len().max(1));
        if self.current == 0 {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    fn turn_to(&mut self, node: usize) {
        self.current = node;
        self.since = Instant::now();
    }
}

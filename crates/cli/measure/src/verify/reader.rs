//! Readers: some follow while the writers write, and at the end each node gives everything once more.

use std::cell::RefCell;
use std::time::Duration;

use analysis::event::Event;
use hark_client::CallError;
use http_api::PollAnswer;
use terminal::exit::Outcome;
use tokio::time::Instant;

use super::check::Check;
use super::findings::Reading;
use super::run::Run;
use crate::traffic::nodes::Node;
use crate::traffic::receive::{self, PAUSE, POLL_WAIT, SILENCE_MAX};

/// How long a reader that follows stays away from a node that has failed.
const AWAY: Duration = Duration::from_secs(5);

/// One reader and its place.
struct Reader<'a> {
    run: &'a Run,
    /// The nodes through which it reads; the first is its own.
    nodes: Vec<&'a Node>,
    /// The one that is asked now, and since when.
    current: usize,
    since: Instant,
    /// Its name in the group, if it is a member.
    consumer: Option<String>,
    cursor: Option<String>,
    /// Members of a group share it.
    check: &'a RefCell<Check>,
    reading: Reading,
    /// When there was something new.
    moved: Instant,
}

/// Follows through the first of these nodes, and through the others while it is away, until all that was
/// written has come.
pub(super) async fn follow(run: &Run, nodes: Vec<&Node>, check: &RefCell<Check>) -> Outcome {
    Reader::new(run, nodes, check).read().await
}

/// The same as a member of the group that is named like the topic.
pub(super) async fn follow_in_group(
    run: &Run,
    nodes: Vec<&Node>,
    consumer: String,
    check: &RefCell<Check>,
) -> Outcome {
    let mut reader = Reader::new(run, nodes, check);
    reader.consumer = Some(consumer);
    reader.read().await
}

/// Reads everything through one node.
pub(super) async fn read_again(run: &Run, node: &Node, check: &RefCell<Check>) -> Outcome {
    let reader = Reader::new(run, vec![node], check);
    reader.read().await
}

impl<'a> Reader<'a> {
    fn new(run: &'a Run, nodes: Vec<&'a Node>, check: &'a RefCell<Check>) -> Self {
        let now = Instant::now();
        Self {
            run,
            nodes,
            current: 0,
            since: now,
            consumer: None,
            cursor: None,
            check,
            reading: check.borrow().reading,
            moved: now,
        }
    }

    async fn read(mut self) -> Outcome {
        loop {
            match self.poll().await {
                Ok(answer) => {
                    if self.take(answer) {
                        self.run.tell(&Event::Stopped {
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
        if self.current != 0 && self.since.elapsed() >= AWAY {
            self.turn_to(0);
        }
        let request = receive::poll(&self.run.traffic.topic, POLL_WAIT);
        let request = match &self.cursor {
            Some(cursor) => request.query("cursor", cursor),
            None => request.query("from", "earliest"),
        };
        let request = match &self.consumer {
            // The cursor commits what the answer before it brought.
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

    /// Checks what came; whether that was all.
    fn take(&mut self, answer: PollAnswer<'_>) -> bool {
        let mut state = self.run.state.borrow_mut();
        let mut check = self.check.borrow_mut();
        let now = self.run.traffic.now();
        let mut log = self.run.log.borrow_mut();
        if log.is_wanted() {
            let is_timed = self.reading == Reading::Along;
            let events = receive::events(check.receiver, now, is_timed, &answer.records);
            events.iter().for_each(|event| log.write(event));
        }
        for record in &answer.records {
            let message = check.take(record, &mut state.findings);
            match self.reading {
                Reading::AtEnd => state.counts.read_again += 1,
                Reading::Group => state.counts.delivered_to_group += 1,
                Reading::Along => state.counts.delivered += 1,
            }
            if let (Some(message), Reading::Along) = (message, self.reading) {
                let time = Duration::from_micros(now.saturating_sub(message.micros));
                state.delivered_after.note(time);
            }
        }
        for gap in &answer.gaps {
            state.remark(format!(
                "partition {}: offsets {} to {} cannot be read: {}",
                gap.partition,
                gap.from,
                gap.to.saturating_sub(1),
                gap.reason
            ));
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

    /// Whether nothing new has come for too long, counted from when all was written.
    fn is_silent(&mut self) -> bool {
        if self.run.traffic.written_at.get().is_none() {
            self.moved = Instant::now();
        }
        self.moved.elapsed() >= SILENCE_MAX
    }

    /// Turns to the next node, for as long as there is hope.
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

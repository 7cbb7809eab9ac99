//! A receiver of `hark load`, which follows the topic and logs each message.

use std::time::Duration;

use analysis::event::{self, DeliveryExpectation, Event};
use futures_util::future::LocalBoxFuture;
use hark_client::Client;
use http_api::PollAnswer;
use sorted::SortedMap;
use terminal::exit::Outcome;
use tokio::time::{Instant, sleep};

use super::LoadRun;
use crate::message::Series;
use crate::nodes::{self, Node};
use crate::receive::{self, PAUSE, POLL_WAIT, RECORDS_PER_POLL, SILENCE_MAX};

/// A response with this many bytes of messages may have hit the server's size limit, so more records may be waiting.
const FULL_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub struct Receiver<'a> {
    run: &'a LoadRun,
    id: u32,
    client: Client,
    cursor: String,
    /// One past the highest sequence number received, for each sender and partition of this run.
    ends: SortedMap<Series, u64>,
    /// Messages received, including those of other runs.
    count: u64,
    /// Set if the last response reached the end of the topic.
    has_caught_up: bool,
    moved: Instant,
}

impl<'a> Receiver<'a> {
    /// Creates a receiver that connects to `nodes[turn]`, and polls once to resolve its start position.
    pub async fn begin(run: &'a LoadRun, id: u32, nodes: &[Node], turn: usize) -> Outcome<Self> {
        let (node, client) = nodes::beginning_at(nodes, turn)?;
        let (from, duty) = if run.is_live {
            ("latest", DeliveryExpectation::New)
        } else {
            ("earliest", DeliveryExpectation::All)
        };
        let request = receive::poll(&run.traffic.topic, Duration::ZERO).query("from", from);
        let first = client.call(&request).await?;
        client.keep_refreshing_servers();

        run.emit(&Event::Receiver(event::Receiver {
            at: run.traffic.now(),
            receiver: id,
            name: node.name.clone(),
            duty,
        }));

        let mut receiver = Self {
            run,
            id,
            client,
            cursor: String::new(),
            ends: SortedMap::new(),
            count: 0,
            has_caught_up: false,
            moved: Instant::now(),
        };
        receiver.take(first);
        Ok(receiver)
    }

    /// Reads until the run is over, and then until all messages have arrived or the topic stays silent.
    pub fn receive(mut self) -> LocalBoxFuture<'a, Outcome> {
        Box::pin(async move {
            loop {
                let is_over = self.is_over();
                let asked = self.run.traffic.now();
                if !is_over {
                    self.moved = Instant::now();
                }

                // Keep long polls short, because the senders may finish during one.
                let wait = if is_over { PAUSE } else { POLL_WAIT / 2 };
                let request =
                    receive::poll(&self.run.traffic.topic, wait).query("cursor", &self.cursor);
                let is_silent = self.moved.elapsed() >= SILENCE_MAX;
                match self.client.ask(&request).await {
                    Ok(answer) => self.take(answer),
                    Err(error) if error.is_retryable() && !is_silent => {
                        self.has_caught_up = false;
                        sleep(PAUSE).await;
                    }
                    Err(error) => return Err(error.into()),
                }

                let is_finished = is_over && (is_silent || (self.has_caught_up && self.has_own()));
                if is_finished {
                    self.run.emit(&Event::Stopped {
                        at: asked,
                        receiver: self.id,
                    });
                    return Ok(());
                }
            }
        })
    }

    fn take(&mut self, answer: PollAnswer<'_>) {
        let run = self.run;
        let records = &answer.records;
        let is_timed = run.is_live;
        for event in receive::events(self.id, run.traffic.now(), is_timed, records) {
            if let Event::Received(messages) = &event {
                self.count += messages.count;
                self.note(messages);
            }
            run.emit(&event);
        }
        let bytes = records
            .iter()
            .filter_map(|it| Some(it.message.as_ref()?.len()));
        let is_full = records.len() >= RECORDS_PER_POLL || bytes.sum::<usize>() >= FULL_BYTES;
        // A receiver that started at the end of the topic has caught up once a response is not full. One that started
        // at the beginning has caught up only once a response is empty. The first poll has no cursor and does not wait,
        // so its response never counts as empty.
        let is_empty = records.is_empty() && !self.cursor.is_empty();
        self.has_caught_up = answer.unavailable.is_empty() && (is_empty || is_timed && !is_full);
        if is_full {
            self.moved = Instant::now();
        }
        self.cursor = answer.cursor;
    }

    fn note(&mut self, messages: &event::ReceiveEvent) {
        if messages.run == self.run.traffic.shape.run {
            let series = Series {
                writer: messages.sender,
                partition: messages.partition,
            };
            let end = self.ends.entry(series).or_default();
            *end = (messages.first + messages.count).max(*end);
            self.moved = Instant::now();
        }
    }

    /// Returns whether the run is over, so that the receiver only has to drain the topic.
    fn is_over(&self) -> bool {
        let run = self.run;
        let traffic = &run.traffic;
        match (run.senders, run.count, run.duration) {
            (1.., _, _) => traffic.written_at.get().is_some(),
            _ if Instant::now() >= traffic.ends.get() => true,
            (0, Some(count), _) => self.count >= count,
            (0, None, time) => time.is_none() && !run.is_live,
        }
    }

    /// Returns whether the last acknowledged message of each sender and partition of this run has arrived.
    fn has_own(&self) -> bool {
        let ends = self.run.ends.borrow();
        ends.iter()
            .all(|(series, end)| self.ends.get(series) >= Some(end))
    }
}

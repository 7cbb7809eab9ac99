//! The queue: its state, and the dispatch of inputs.

mod admin;
mod answer;
mod query;
mod storage;
mod take;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use model::Instant;
use wire::Cursor;

use self::storage::Storage;
use crate::loader::Stored;
use crate::message::Status;
use crate::open::OpenMessages;
use crate::record::{Definition, Source};
use crate::{
    Answer, Error, Input, Lease, Message, MessageNumber, Output, Request, Settings, State, Take,
    Token, Totals,
};

const SUPERSEDED_MAX: usize = 4096;

/// The host passes every event to [`handle`](Self::handle), drains [`poll`](Self::poll), and sends [`Input::Tick`] no
/// later than [`deadline`](Self::deadline). It reads the topic while [`wanted`](Self::wanted) is above zero.
#[derive(Debug)]
pub struct Queue {
    now: Instant,
    definition: Definition,
    cursors: Cursors,
    /// The number of the next message to open.
    next: MessageNumber,
    open: OpenMessages,
    superseded: Superseded,
    totals: Totals,
    takes: BTreeMap<Token, Take>,
    storage: Storage,
    outputs: VecDeque<Output>,
}

#[derive(Debug, Clone)]
pub(crate) struct Cursors {
    topic: Cursor,
    /// The position after the copies that were redriven or discarded.
    failed_topic: Cursor,
}

/// The lowest valid serial of recently closed messages. It distinguishes a repeated ack from a late one.
#[derive(Debug, Default)]
pub(crate) struct Superseded(BTreeMap<MessageNumber, u32>);

impl Queue {
    /// Creates a queue, which stores itself with the first write. `id` must be random.
    pub fn new(now: Instant, id: u64, settings: Settings) -> Self {
        let topic = None;
        let stored = Stored {
            definition: Definition {
                id,
                topic,
                settings,
            },
            ..Stored::default()
        };
        Self::restored(now, stored, true)
    }

    pub(crate) fn restored(now: Instant, stored: Stored, needs_snapshot: bool) -> Self {
        let mut open = OpenMessages::default();
        let mut messages = stored.messages;
        // Leased and waiting messages claim their keys first, because a redriven message may be older than they are.
        let is_timed =
            |_: &_, (_, it): &mut (_, Status)| matches!(it.state, State::Leased | State::Waiting);
        for (number, (message, status)) in messages.extract_if(.., is_timed) {
            open.insert(number, message, status);
            open.start_timer(number, now);
        }
        for (number, (message, mut status)) in messages {
            if status.state == State::Blocked {
                status.state = State::Ready;
            }
            open.insert(number, message, status);
        }
        Self {
            now,
            storage: Storage::new(
                stored.write,
                stored.next,
                stored.cursors.clone(),
                needs_snapshot,
            ),
            definition: stored.definition,
            cursors: stored.cursors,
            next: stored.next,
            open,
            superseded: stored.superseded,
            totals: stored.totals,
            takes: BTreeMap::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Fires the timers that are due, then handles `input`. Inputs between two polls share one write.
    pub fn handle(&mut self, now: Instant, input: Input) {
        self.now = self.now.max(now);
        self.fire_timers();
        match input {
            Input::Request { token, request } => match self.on_request(token, request) {
                Ok(Some(answer)) => self.storage.hold(token, answer),
                Ok(None) => {}
                Err(error) => self.reply(token, Err(error)),
            },
            Input::EndWait(token) => self.end_wait(token),
            Input::Found { from, to, messages } if from == self.cursors.topic => {
                self.cursors.topic = to;
                self.open_all(messages);
            }
            Input::Undelivered { leases, delay } => self.give_back(&leases, delay),
            Input::Missing(leases) => self.totals.lost += self.close_latest(&leases, |_| true),
            Input::Copied(leases) => {
                self.totals.in_failed_topic += self.close_latest(&leases, |it| it == State::Failed);
            }
            Input::Trimmed(partition, start) => {
                self.totals.lost +=
                    self.close_unleased(|it| it.partition == partition && it.offset < start);
            }
            Input::TopicDeleted(topic) => self.on_topic_deleted(topic),
            Input::DoneBefore(marks) => self.skip_done(marks),
            Input::Persisted => self.on_write_ended(true),
            Input::PersistFailed => self.on_write_ended(false),
            Input::Found { .. } | Input::Tick => {}
        }
    }

    pub fn poll(&mut self) -> Option<Output> {
        if self.outputs.is_empty() {
            self.serve_takes();
            self.flush();
        }
        self.outputs.pop_front()
    }

    pub fn deadline(&self) -> Option<Instant> {
        self.open.first_deadline().map(|(at, _)| at)
    }

    /// Returns the answer to send after the next write, or `None` for a take that waits.
    fn on_request(&mut self, token: Token, request: Request) -> Result<Option<Answer>, Error> {
        if self.storage.is_deleted() {
            return Err(Error::Deleted);
        }
        Ok(Some(match request {
            Request::Take(take) => return Ok(self.on_take(token, take)),
            Request::Answer { leases, verdict } => {
                Answer::Answered(leases.iter().map(|it| self.answer(*it, &verdict)).collect())
            }
            Request::Bind { topic, start } => self.bind(topic, start)?,
            Request::Configure(change) => self.configure(&change)?,
            Request::Redrive { max } => self.redrive(max),
            Request::RedriveCopies {
                messages,
                cursor,
                is_at_end,
            } => self.redrive_copies(messages, cursor, is_at_end),
            Request::DiscardFailed { cursor } => self.discard_failed(cursor),
            Request::Reset(cursor) => self.reset(cursor)?,
            Request::Snapshot => {
                self.storage.require_snapshot();
                Answer::Done
            }
            Request::Delete => {
                self.check_unused()?;
                self.storage.delete();
                Answer::Done
            }
        }))
    }

    fn reply(&mut self, token: Token, result: Result<Answer, Error>) {
        self.outputs.push_back(Output::Reply { token, result });
    }

    const fn lease(&self, number: MessageNumber, serial: u32) -> Lease {
        let queue = self.definition.id;
        Lease {
            queue,
            number,
            serial,
        }
    }

    fn open_all(&mut self, messages: Vec<Message>) {
        for mut message in messages {
            message.key = message.key.filter(|_| self.definition.settings.key_order);
            self.open.insert(self.next, message, Status::default());
            self.next.0 += 1;
        }
    }

    /// Closes a message. Afterwards only its latest lease counts as acknowledged, and only if `is_acked`.
    fn close(&mut self, number: MessageNumber, is_acked: bool) {
        let Some(entry) = self.open.remove(number) else {
            return;
        };
        let valid = entry.status.serial.saturating_add((!is_acked).into());
        if valid > 1 {
            self.superseded.insert(number, valid);
        }
    }

    /// Closes the messages that have had no lease since these. Returns their number.
    fn close_latest(&mut self, leases: &[Lease], is_in: impl Fn(State) -> bool) -> u64 {
        let before = self.open.len();
        for lease in leases {
            let status = self.open.get(lease.number).map(|it| &it.status);
            if status.is_some_and(|it| it.serial == lease.serial && is_in(it.state)) {
                self.close(lease.number, false);
            }
        }
        (before - self.open.len()) as u64
    }

    /// Closes the matching messages, and returns their number. Leased ones stay, because they must keep their keys.
    fn close_unleased(&mut self, matches: impl Fn(&Message) -> bool) -> u64 {
        let found = self
            .open
            .iter()
            .filter(|(_, it)| it.status.state != State::Leased && matches(&it.message));
        let numbers: Vec<MessageNumber> = found.map(|(number, _)| number).collect();
        numbers.iter().for_each(|it| self.close(*it, false));
        numbers.len() as u64
    }
}

impl Default for Cursors {
    fn default() -> Self {
        Self {
            topic: Cursor::awaiting(),
            failed_topic: Cursor::awaiting(),
        }
    }
}

impl Cursors {
    const fn of(&self, source: Source) -> &Cursor {
        match source {
            Source::Topic => &self.topic,
            Source::FailedTopic => &self.failed_topic,
        }
    }

    pub(crate) const fn of_mut(&mut self, source: Source) -> &mut Cursor {
        match source {
            Source::Topic => &mut self.topic,
            Source::FailedTopic => &mut self.failed_topic,
        }
    }
}

impl Superseded {
    pub(crate) fn insert(&mut self, number: MessageNumber, serial: u32) {
        // Evict first: the newest entry may have the lowest number.
        if self.0.len() >= SUPERSEDED_MAX {
            self.0.pop_first();
        }
        self.0.insert(number, serial);
    }
}

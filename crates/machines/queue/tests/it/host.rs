//! A host in memory: a topic with one partition, a log, and a clock.

use std::time::Duration;

use model::{Instant, Offset, PartitionId, PartitionIndex, Timestamp, TopicId};
use queue::{
    CallId, Error, GrantedLease, Input, KeyHash, Lease, Loader, Message, MessageNumber, Output,
    Queue, QueueReply, Record, Request, Settings, TakeRequest, Verdict,
};
use wire::Cursor;

pub(crate) const ID: u64 = 0x51;
/// The id of a queue that was loaded from a log with a gap.
const ID_AFTER_GAP: u64 = 0x52;
pub(crate) const PARTITION: PartitionId = PartitionId {
    topic: TopicId::from_bytes([7; 16]),
    index: PartitionIndex(0),
};

pub(crate) type Reply = (CallId, Result<QueueReply, Error>);

pub(crate) struct Host {
    pub(crate) queue: Queue,
    pub(crate) now: Instant,
    pub(crate) topic: Vec<Message>,
    pub(crate) log: Vec<Vec<u8>>,
    /// The timestamp of each record in the log.
    pub(crate) written_at: Vec<Instant>,
    write_began: Instant,
    /// The write in flight. An erasure has no records.
    pub(crate) write: Option<Vec<Record>>,
    pub(crate) replies: Vec<Reply>,
    tokens: u64,
}

impl Host {
    /// Returns a stored queue that is bound to the start of an empty topic.
    pub(crate) fn new(settings: Settings) -> Self {
        Self::starting_at(settings, Offset::ZERO)
    }

    pub(crate) fn starting_at(settings: Settings, start: Offset) -> Self {
        let mut host = Self {
            queue: Queue::new(Instant::ZERO, ID, settings),
            now: Instant::ZERO,
            topic: Vec::new(),
            log: Vec::new(),
            written_at: Vec::new(),
            write_began: Instant::ZERO,
            write: None,
            replies: Vec::new(),
            tokens: 0,
        };
        let topic = "jobs".parse().unwrap();
        let start = cursor(start.get());
        assert_eq!(host.call(Request::Bind { topic, start }), QueueReply::Done);
        host
    }

    pub(crate) fn publish(&mut self, key: Option<&str>) {
        self.topic.push(message(self.topic.len() as u64, key));
    }

    /// Returns the next messages of the topic, if the queue wants any.
    pub(crate) fn found(&self) -> Option<Input> {
        let from = self.queue.cursor().clone();
        let first = from.position(PARTITION.index).unwrap_or_default().get();
        let unread = self.topic.iter().skip(first as usize);
        let messages: Vec<_> = unread.take(self.queue.wanted(false)).copied().collect();
        let to = cursor(messages.last()?.offset.get() + 1);
        Some(Input::Found { from, to, messages })
    }

    pub(crate) fn next_token(&mut self) -> CallId {
        self.tokens += 1;
        CallId(self.tokens)
    }

    pub(crate) fn submit(&mut self, request: Request) -> CallId {
        let token = self.next_token();
        self.feed(Input::Request { token, request });
        token
    }

    pub(crate) fn feed(&mut self, input: Input) {
        self.queue.handle(self.now, input);
        while let Some(output) = self.queue.poll() {
            match output {
                Output::Reply { token, result } => self.replies.push((token, result)),
                Output::Persist(records) => {
                    self.write_began = self.now;
                    assert!(self.write.replace(records).is_none());
                }
                Output::Erase => assert!(self.write.replace(Vec::new()).is_none()),
            }
        }
    }

    /// Appends the first records of the write in flight, and ends it. Returns true if none was left out.
    pub(crate) fn store(&mut self, parts: usize) -> bool {
        let records = self.write.take().unwrap();
        if records.is_empty() && parts > 0 {
            self.log.clear();
        }
        self.written_at.truncate(self.log.len());
        self.log
            .extend(records.iter().take(parts).map(Record::encode));
        self.written_at.resize(self.log.len(), self.write_began);
        parts >= records.len()
    }

    /// Reads the topic and completes writes until the queue is idle.
    pub(crate) fn settle(&mut self) {
        loop {
            if let Some(found) = self.found() {
                self.feed(found);
            } else if self.write.is_some() {
                self.store(usize::MAX);
                self.feed(Input::Persisted);
            } else {
                return;
            }
        }
    }

    pub(crate) fn call(&mut self, request: Request) -> QueueReply {
        let token = self.submit(request);
        self.settle();
        let at = self.replies.iter().position(|it| it.0 == token).unwrap();
        self.replies.remove(at).1.unwrap()
    }

    pub(crate) fn take(&mut self, max: usize) -> Vec<GrantedLease> {
        grants(self.call(Request::Take(take(self.tokens << 32, max))))
    }

    pub(crate) fn answer(&mut self, grants: &[GrantedLease], verdict: Verdict) {
        let leases = grants.iter().map(|it| it.lease).collect();
        let answer = self.call(Request::Answer { leases, verdict });
        assert_eq!(answer, QueueReply::Answered(vec![Ok(()); grants.len()]));
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        self.now = self.now.after(time);
        self.feed(Input::Tick);
    }

    /// Replaces the queue by the one in the log. Returns false if the log has none.
    pub(crate) fn restart(&mut self) -> bool {
        self.write = None;
        let mut loader = Loader::default();
        for (bytes, at) in self.log.iter().zip(&self.written_at) {
            loader.apply(Record::decode(bytes).unwrap().aged(self.now.since(*at)));
        }
        let loaded = loader.start(self.now, ID_AFTER_GAP);
        loaded.map(|queue| self.queue = queue).is_some()
    }
}

pub(crate) fn message(offset: u64, key: Option<&str>) -> Message {
    Message {
        partition: PARTITION,
        offset: Offset::new(offset).unwrap(),
        key: key.map(|it| KeyHash::of(it.as_bytes())),
        bytes: 100,
        timestamp: Timestamp::from_millis(offset as i64).unwrap(),
    }
}

pub(crate) fn cursor(offset: u64) -> Cursor {
    let position = (PARTITION.index, Offset::new(offset).unwrap());
    Cursor::new(PARTITION.topic, [position])
}

pub(crate) fn take(id: u64, max: usize) -> TakeRequest {
    TakeRequest {
        id,
        retries: 0,
        consumer: "worker".into(),
        max,
        lease: None,
        selection: None,
        gateway: None,
        user: None,
    }
}

pub(crate) const fn lease(number: u64, serial: u32) -> Lease {
    Lease {
        queue: ID,
        number: MessageNumber(number),
        serial,
    }
}

pub(crate) fn grants(answer: QueueReply) -> Vec<GrantedLease> {
    match answer {
        QueueReply::Leased(grants) => grants,
        other => panic!("a take got {other:?}"),
    }
}

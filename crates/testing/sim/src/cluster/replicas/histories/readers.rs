//! The readers of a history: a cursor, a group, a queue and an MQTT session. Each keeps its position between its steps.

use std::time::Duration;

use broker::{CursorCommit, GroupPollRequest, LeaseAnswer, LeaseRequest, ReadStart, Verdict};
use mqtt::Qos;
use mqtt::session::{InboundPacket, OutboundPacket, RetainHandling};
use simcluster::{Machine, REQUEST_TIMEOUT};
use tokio::time::timeout;

use super::super::check::{H1, H2};
use super::super::mqtt_door::{Login, Socket, subscribe};
use super::super::readers::poll_of;
use super::oracle::{Number, ReceivedMessages};
use super::{Deadline, Run};
use crate::check::{Violation, ensure};

const RECORDS_MAX: usize = 100;
const READ_WAIT: Duration = Duration::from_millis(200);
const SESSION_TIMEOUT: Duration = Duration::from_secs(1800);
const LEASE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Readers(Vec<Reader>);

#[derive(Debug)]
pub(super) struct Reader {
    pub(super) kind: ReaderKind,
    pub(super) received: ReceivedMessages,
}

#[derive(Debug, Clone)]
pub(super) enum ReaderKind {
    Cursor(ReadStart),
    Group(String),
    Queue(String),
    Session,
}

/// The result of one request of a reader: whether the reader has advanced, or why the request has failed.
type Progress = Result<bool, String>;

impl Default for Readers {
    fn default() -> Self {
        let kinds = [
            ReaderKind::Cursor(ReadStart::Earliest),
            ReaderKind::Group("group".to_owned()),
            ReaderKind::Queue("queue".to_owned()),
            ReaderKind::Session,
        ];
        let mut readers = kinds.map(Reader::new);
        for reader in &mut readers {
            reader.received.is_lasting = true;
        }
        Self(readers.into())
    }
}

impl Readers {
    /// Allows the group, the queue and the MQTT session to get the messages before `end` again. The cluster stores
    /// their positions, and a fault may set those back.
    pub(super) fn allow_repeats(&mut self, end: Number) {
        for reader in &mut self.0 {
            if !matches!(reader.kind, ReaderKind::Cursor(_)) {
                reader.received.repeats_before = end;
            }
        }
    }

    /// Replaces the reader whose cursor names a topic that no longer exists.
    pub(super) fn forget_cursors(&mut self) {
        for reader in &mut self.0 {
            if let ReaderKind::Cursor(_) = reader.kind {
                *reader = Reader::new(ReaderKind::Cursor(ReadStart::Earliest));
                reader.received.is_lasting = true;
            }
        }
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = (&str, &ReceivedMessages)> {
        self.0.iter().filter_map(|it| match &it.kind {
            ReaderKind::Group(name) | ReaderKind::Queue(name) => {
                Some((name.as_str(), &it.received))
            }
            ReaderKind::Cursor(_) | ReaderKind::Session => None,
        })
    }
}

impl Reader {
    pub(super) fn new(kind: ReaderKind) -> Self {
        Self {
            kind,
            received: ReceivedMessages::default(),
        }
    }
}

impl Run<'_> {
    pub(super) async fn subscribe_session(&self) -> Result<(), Violation> {
        let deadline = Deadline::new(self.world, H1);
        loop {
            let Some(mut socket) = self.connect_session(0).await else {
                deadline
                    .pause("the session cannot connect".to_owned())
                    .await?;
                continue;
            };
            socket.send(subscribe(
                "plant/#",
                Qos::AtLeastOnce,
                RetainHandling::Never,
            ));
            match socket.receive().await {
                Some(OutboundPacket::SubAck(_, granted)) if granted[0].is_ok() => return Ok(()),
                other => {
                    deadline
                        .pause(format!("a subscription gets {other:?}"))
                        .await?;
                }
            }
        }
    }

    pub(super) async fn read_all(&mut self, hub: Machine) -> Result<(), Violation> {
        let mut readers = std::mem::take(&mut self.readers.0);
        for reader in &mut readers {
            self.read_to_end(reader, hub).await?;
        }
        self.readers.0 = readers;
        Ok(())
    }

    pub(super) async fn read_some(&mut self, hub: Machine) -> Result<(), Violation> {
        let mut readers = std::mem::take(&mut self.readers.0);
        for reader in &mut readers {
            // Ignore a failed request, because this step need not make progress.
            let _ = self.advance(reader, hub, 1).await?;
        }
        self.readers.0 = readers;
        Ok(())
    }

    /// Reads until the reader has all messages, and a further request brings nothing.
    pub(super) async fn read_to_end(
        &mut self,
        reader: &mut Reader,
        machine: Machine,
    ) -> Result<(), Violation> {
        let deadline = Deadline::new(self.world, H2);
        loop {
            let progress = self.advance(reader, machine, RECORDS_MAX).await?;
            let missing = self.oracle.missing(&reader.received, &self.absences.all());
            if progress == Ok(false) && missing.is_empty() {
                return Ok(());
            }
            if progress != Ok(true) {
                let kind = &reader.kind;
                let obstacle =
                    format!("{kind:?} on node {machine} lacks {missing:?}: {progress:?}");
                deadline.pause(obstacle).await?;
            }
        }
    }

    async fn advance(
        &mut self,
        reader: &mut Reader,
        machine: Machine,
        count: usize,
    ) -> Result<Progress, Violation> {
        let Reader { kind, received } = reader;
        let is_complete = self
            .oracle
            .missing(received, &self.absences.all())
            .is_empty();
        let request = Request {
            machine,
            count,
            wait: if is_complete {
                Duration::ZERO
            } else {
                READ_WAIT
            },
        };
        let progress = match kind {
            ReaderKind::Cursor(start) => self.poll(start, received, request).await,
            ReaderKind::Group(name) => self.consume(name, received, request).await,
            ReaderKind::Queue(name) => self.work(name, received, request).await,
            ReaderKind::Session => self.resume_session(received, request).await,
        };
        let progress = progress.map_err(|it| it.at(format!("{kind:?} on node {machine}")))?;

        // The failed request may have been a commit or an ack, so messages that were already received may come again.
        if progress.is_err() && !matches!(kind, ReaderKind::Cursor(_)) {
            received.repeats_before = self.oracle.next_number();
        }
        Ok(progress)
    }

    async fn poll(
        &mut self,
        start: &mut ReadStart,
        received: &mut ReceivedMessages,
        request: Request,
    ) -> Result<Progress, Violation> {
        let poll = poll_of(&self.name, start.clone(), request.count, request.wait);
        let polled = self.attempt(request.machine, async |it| it.poll(poll).await);
        let polled = match polled.await {
            Ok(polled) => polled,
            Err(why) => return Ok(Err(why)),
        };

        for record in &polled.records {
            self.oracle.receive_record(received, record)?;
        }
        let next = ReadStart::Cursor(polled.cursor);
        Ok(Ok(std::mem::replace(start, next.clone()) != next))
    }

    async fn consume(
        &mut self,
        group: &str,
        received: &mut ReceivedMessages,
        request: Request,
    ) -> Result<Progress, Violation> {
        let poll = GroupPollRequest {
            group: group.to_owned(),
            consumer: "member".to_owned(),
            topic: self.name.clone(),
            done: None,
            start: ReadStart::Earliest,
            auto_commit: false,
            max_records: request.count,
            wait: request.wait,
            session_timeout: SESSION_TIMEOUT,
        };
        let polled = self.attempt(request.machine, async |it| it.group_poll(poll, None).await);
        let polled = match polled.await {
            Ok(response) => response.polled,
            Err(why) => return Ok(Err(why)),
        };
        for record in &polled.records {
            self.oracle.receive_record(received, record)?;
        }

        let commit = CursorCommit {
            group: group.to_owned(),
            consumer: Some("member".to_owned()),
            cursor: polled.cursor,
        };
        let committed = self.attempt(request.machine, async |it| it.commit(commit).await);
        Ok(committed.await.map(|()| !polled.records.is_empty()))
    }

    async fn work(
        &mut self,
        queue: &str,
        received: &mut ReceivedMessages,
        request: Request,
    ) -> Result<Progress, Violation> {
        let take = LeaseRequest {
            group: queue.to_owned(),
            consumer: "worker".to_owned(),
            topic: self.name.clone(),
            start: ReadStart::Earliest,
            max_records: request.count,
            wait: request.wait,
            lease: Some(LEASE),
            acks: Vec::new(),
            skips_catch_up: false,
        };
        let jobs = match self
            .attempt(request.machine, async |it| it.take(take).await)
            .await
        {
            Ok(taken) if taken.records.is_empty() => return Ok(Ok(false)),
            Ok(taken) => taken.records,
            Err(why) => return Ok(Err(why)),
        };
        for job in &jobs {
            self.oracle.receive_record(received, &job.delivered)?;
        }

        let ack = LeaseAnswer {
            group: queue.to_owned(),
            leases: jobs.iter().map(|it| it.lease.to_string()).collect(),
            verdict: Verdict::Ack,
        };
        let results = self.attempt(request.machine, async |it| it.answer(ack).await);
        Ok(results.await.and_then(|results| {
            let refusal = results.into_iter().find_map(Result::err);
            refusal.map_or(Ok(true), |it| Err(format!("an ack gets {it:?}")))
        }))
    }

    /// Connects, acknowledges messages until there is a pause, and leaves.
    async fn resume_session(
        &self,
        received: &mut ReceivedMessages,
        request: Request,
    ) -> Result<Progress, Violation> {
        let Some(mut socket) = self.connect_session(request.machine).await else {
            return Ok(Err("it cannot connect".to_owned()));
        };
        ensure(socket.is_resumed, H2, || "the session is lost".to_owned())?;

        let mut count = 0;
        while count < request.count {
            match timeout(READ_WAIT, socket.receive()).await {
                Err(_) => break,
                Ok(Some(OutboundPacket::Publish(publish))) => {
                    let payload = &publish.delivery.entry.message.payload;
                    self.oracle.receive(received, Some(payload))?;
                    publish
                        .id
                        .inspect(|id| socket.send(InboundPacket::PubAck(*id)));
                    count += 1;
                }
                Ok(other) => return Ok(Err(format!("it gets {other:?}"))),
            }
        }

        // The node saves the session when the connection ends.
        self.world.pass(Duration::from_millis(10)).await?;
        drop(socket);
        self.world.pass(Duration::from_millis(50)).await?;
        Ok(Ok(count > 0))
    }

    async fn connect_session(&self, machine: Machine) -> Option<Socket> {
        let login = Login::persistent("session".to_owned().into());
        let connected = timeout(REQUEST_TIMEOUT, Socket::connect(self.world, machine, login));
        connected.await.ok()?
    }
}

/// One request of a reader.
#[derive(Debug, Clone, Copy)]
struct Request {
    machine: Machine,
    count: usize,
    wait: Duration,
}

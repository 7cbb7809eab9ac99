//! Handles the client's requests, which take effect in order. Consecutive publishes are stored together, as one
//! *round*.
//!
//! A QoS 2 message of a persistent session is stored once across any crash:
//!
//! ```text
//! PUBLISH ─► find the topic's end ─► save an intent ─► store with the intent's id ─► PUBREC
//! PUBREL ──► save that the packet id is free ─► PUBCOMP
//! ```
//!
//! The *intent* ([`PublishIntent`]) records the message's id and the topic's end before the message is stored. If the
//! client resends a PUBLISH whose intent is still open, the host first searches the topic for that id.
//!
//! In gossip mode a PUBREL may go to another coordinator, and the client may then reuse the packet id for a new
//! message. So the intent is kept until PUBREL, and the checksum in its message id distinguishes a new message from a
//! duplicate.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::Instant;
use sorted::{SortedMap, SortedSet};
use wire::Cursor;

use super::saving::{Revision, SaveScheduler, SaveUrgency};
use super::{InboundPacket, Options, OutboundPacket, Output, Publication, SubscriptionRequest};
use crate::limits::RECEIVE_MAX;
use crate::{Filter, Message, MessageId, PacketId, PublishIntent, Qos, Refusal, RefusalReason};

#[derive(Debug)]
pub(super) struct InboundQueue {
    queue: VecDeque<InboundPacket>,
    /// The time until which the queued requests are held back. While this is set, the queue holds only QoS 0 publishes.
    pub(super) lingers_until: Option<Instant>,
    /// The memory of the requests in `queue` and of those that `step` is handling.
    queued_bytes: usize,
    step_bytes: usize,
    step: InboundStage,
    /// For each packet id, the number of QoS 2 publishes that have arrived and have no PUBREC yet.
    unanswered: SortedMap<PacketId, usize>,
    received: SortedSet<PacketId>,
    intents: SortedMap<PacketId, PublishIntent>,
    /// The open ids from earlier connections whose exchanges the client may have completed at another coordinator.
    unverified: SortedSet<PacketId>,
    keeps_intents: bool,
    options: Options,
    seed: u64,
    last_number: u32,
}

/// The request that is being handled.
#[derive(Debug, Default)]
enum InboundStage {
    #[default]
    Idle,
    FindingEnds(Round),
    SavingIntents(Revision, Round),
    Storing(Vec<PublishAck>),
    Subscribing(PacketId, Vec<SubscriptionRequest>),
}

/// The work that the session must do for the next request.
#[derive(Debug)]
pub(super) enum NextWork {
    Job(Output),
    Unsubscribe(PacketId, Vec<Filter>),
}

/// The publishes that are stored together, in order. A duplicate of an already stored QoS 2 message has no
/// `Publication`.
type Round = Vec<(PublishAck, Option<Publication>)>;

#[derive(Debug, Clone, Copy)]
enum PublishAck {
    None,
    PubAck(PacketId),
    PubRec(PacketId),
    Repeat(PacketId),
}

impl InboundQueue {
    pub(super) fn new(
        received: Vec<PacketId>,
        intents: Vec<PublishIntent>,
        seed: u64,
        options: Options,
    ) -> Self {
        Self {
            queue: VecDeque::new(),
            lingers_until: None,
            queued_bytes: 0,
            step_bytes: 0,
            step: InboundStage::Idle,
            unanswered: SortedMap::new(),
            received: received.into_iter().collect(),
            intents: intents.into_iter().map(|it| (it.packet, it)).collect(),
            unverified: SortedSet::new(),
            keeps_intents: false,
            options,
            seed,
            last_number: 0,
        }
    }

    /// Marks the stored packet ids as unverified. A publish with such an id then counts as a duplicate only if it has
    /// the DUP flag, and matches the checksum in the id's intent, if there is one.
    pub(super) fn distrust_stored_ids(&mut self) {
        self.keeps_intents = true;
        self.unverified = self
            .received
            .iter()
            .chain(self.intents.keys())
            .copied()
            .collect();
    }

    pub(super) const fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    pub(super) fn open_ids(&self) -> usize {
        self.received.len().max(self.unverified.len()) + self.unanswered.len()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && matches!(self.step, InboundStage::Idle)
    }

    pub(super) const fn is_subscribing(&self) -> bool {
        matches!(self.step, InboundStage::Subscribing(..))
    }

    pub(super) fn push(
        &mut self,
        request: InboundPacket,
        is_resend: bool,
        saver: &mut SaveScheduler,
    ) {
        match &request {
            // A PUBREL bypasses the queue. It need not wait for unrelated publishes, and queuing it would split them
            // into separate rounds.
            InboundPacket::PubRel(id) if !self.unanswered.contains_key(id) => {
                return self.release(*id, saver);
            }
            InboundPacket::Publish(Some(id), message) if message.qos == Qos::ExactlyOnce => {
                let matches = |it: &PublishIntent| it.message.may_be_of(message);
                if self.unverified.remove(id)
                    && !(is_resend && self.intents.get(id).is_none_or(matches))
                {
                    self.received.remove(id);
                    self.intents.remove(id);
                }

                let is_new = !self.received.contains(id) && !self.unanswered.contains_key(id);
                if let Some(max) = self
                    .options
                    .receive_max
                    .filter(|max| is_new && self.has_open(usize::from(*max)))
                {
                    let text =
                        format!("a client may have {max} open publishes (the limit is fixed)");
                    return saver.send(OutboundPacket::Disconnect(Refusal::new(
                        RefusalReason::ReceiveMaximum,
                        text,
                    )));
                }
                *self.unanswered.entry(*id).or_default() += 1;
            }
            _ => {}
        }

        self.queued_bytes += size(&request, self.options.client_bytes);
        self.queue.push_back(request);
        self.lingers_until = None;
    }

    /// Queues a QoS 0 publish that may be held back until `until`. This never delays a request that is already queued.
    pub(super) fn linger(&mut self, message: Message, until: Instant, saver: &mut SaveScheduler) {
        let until = if self.queue.is_empty() {
            Some(until)
        } else {
            self.lingers_until
        };
        self.push(InboundPacket::Publish(None, message), false, saver);
        self.lingers_until = until;
    }

    /// Continues the current request, or begins the next.
    pub(super) fn next(&mut self, saver: &mut SaveScheduler) -> Option<NextWork> {
        loop {
            match core::mem::take(&mut self.step) {
                InboundStage::SavingIntents(revision, round) if saver.is_saved(revision) => {
                    return Some(self.store(round));
                }
                InboundStage::Idle => self.queued_bytes -= core::mem::take(&mut self.step_bytes),
                waiting => {
                    self.step = waiting;
                    return None;
                }
            }

            let is_due = self.lingers_until.is_none();
            match self.pop_if(|_| is_due)? {
                InboundPacket::Publish(id, message) => {
                    return Some(self.begin_round(id, message, saver));
                }
                InboundPacket::Subscribe(id, requests) => {
                    let filters = requests.iter().map(|it| it.filter.clone()).collect();
                    self.step = InboundStage::Subscribing(id, requests);
                    return Some(NextWork::Job(Output::Locate(filters)));
                }
                InboundPacket::Unsubscribe(id, filters) => {
                    return Some(NextWork::Unsubscribe(id, filters));
                }
                InboundPacket::PubRel(id) => self.release(id, saver),
                _ => {}
            }
        }
    }

    pub(super) fn on_ends(&mut self, ends: Vec<Arc<Cursor>>, saver: &mut SaveScheduler) {
        let InboundStage::FindingEnds(mut round) = core::mem::take(&mut self.step) else {
            return;
        };
        for ((packet, publication), from) in lacking_intents(&mut round).zip(ends) {
            self.last_number = self.last_number.wrapping_add(1).max(1);
            let message = MessageId::of(self.seed, self.last_number, &publication.message);
            publication.id = Some(message);
            self.intents.insert(
                packet,
                PublishIntent {
                    packet,
                    message,
                    from,
                },
            );
        }
        self.step = InboundStage::SavingIntents(saver.note(SaveUrgency::Now), round);
    }

    pub(super) fn on_stored(
        &mut self,
        outcomes: Vec<Result<(), Refusal>>,
        saver: &mut SaveScheduler,
    ) {
        let InboundStage::Storing(answers) = core::mem::take(&mut self.step) else {
            return;
        };

        let mut outcomes = outcomes.into_iter();
        let lost = || {
            Err(Refusal::new(
                RefusalReason::Unavailable,
                "a publish has no outcome",
            ))
        };

        for answer in answers {
            let outcome = match answer {
                PublishAck::Repeat(_) => Ok(()),
                _ => outcomes.next().unwrap_or_else(lost),
            };
            match (answer, outcome) {
                (PublishAck::None, Ok(())) => {}
                (PublishAck::None, Err(refusal)) => saver.send(OutboundPacket::Disconnect(refusal)),
                (PublishAck::PubAck(id), outcome) => {
                    saver.send(OutboundPacket::PubAck(id, outcome));
                }
                (PublishAck::PubRec(id) | PublishAck::Repeat(id), outcome) => {
                    self.on_answered(id, outcome.is_ok());
                    saver.note(SaveUrgency::Soon);
                    saver.send(OutboundPacket::PubRec(id, outcome));
                }
            }
        }
    }

    pub(super) fn take_subscribe(&mut self) -> Option<(PacketId, Vec<SubscriptionRequest>)> {
        match core::mem::take(&mut self.step) {
            InboundStage::Subscribing(id, requests) => Some((id, requests)),
            _ => None,
        }
    }

    pub(super) fn snapshot(&self) -> (Vec<PacketId>, Vec<PublishIntent>) {
        (
            self.received.iter().copied().collect(),
            self.intents.values().cloned().collect(),
        )
    }

    /// Returns true if at least `count` QoS 2 exchanges are open. A duplicate of a stored message is in both `received`
    /// and `unanswered`, and is counted once.
    fn has_open(&self, count: usize) -> bool {
        let unstored = self
            .unanswered
            .keys()
            .filter(|it| !self.received.contains(it));
        self.received.len() + self.unanswered.len() >= count
            && self.received.len() + unstored.count() >= count
    }

    fn begin_round(
        &mut self,
        id: Option<PacketId>,
        message: Message,
        saver: &SaveScheduler,
    ) -> NextWork {
        let mut round = Round::new();
        let mut ids = SortedSet::new();
        let mut next = Some(InboundPacket::Publish(id, message));
        while let Some(InboundPacket::Publish(id, message)) = next {
            ids.extend(id.filter(|_| message.qos == Qos::ExactlyOnce));
            round.push(self.plan(id, message));
            // End the round before a publish that repeats a QoS 2 packet id of this round, because its reply depends on
            // the outcome of the original.
            next = self.pop_if(|it| matches!(it, InboundPacket::Publish(id, _) if id.is_none_or(|id| !ids.contains(&id))));
        }
        if saver.is_persistent() {
            let names =
                Vec::from_iter(lacking_intents(&mut round).map(|(_, it)| it.message.name.clone()));
            if !names.is_empty() {
                self.step = InboundStage::FindingEnds(round);
                return NextWork::Job(Output::FindEnds(names));
            }
        }
        self.store(round)
    }

    fn plan(&self, id: Option<PacketId>, message: Message) -> (PublishAck, Option<Publication>) {
        let (answer, intent) = match id {
            None => (PublishAck::None, None),
            Some(id) if message.qos < Qos::ExactlyOnce => (PublishAck::PubAck(id), None),
            Some(id) if self.received.contains(&id) => return (PublishAck::Repeat(id), None),
            Some(id) => (PublishAck::PubRec(id), self.intents.get(&id)),
        };
        let (id, search_from) = intent.map(|it| (it.message, Arc::clone(&it.from))).unzip();
        (
            answer,
            Some(Publication {
                message,
                id,
                search_from,
            }),
        )
    }

    fn store(&mut self, round: Round) -> NextWork {
        self.step = InboundStage::Storing(round.iter().map(|(answer, _)| *answer).collect());
        NextWork::Job(Output::Store(
            round.into_iter().filter_map(|(_, it)| it).collect(),
        ))
    }

    fn on_answered(&mut self, id: PacketId, is_stored: bool) {
        if !is_stored || !self.keeps_intents || self.intents.len() > usize::from(RECEIVE_MAX) {
            self.intents.remove(&id);
        }
        self.received.extend(is_stored.then_some(id));
        if let Some(count) = self.unanswered.remove(&id).filter(|it| *it > 1) {
            self.unanswered.insert(id, count - 1);
        }
    }

    fn release(&mut self, id: PacketId, saver: &mut SaveScheduler) {
        let is_known = self.received.remove(&id) | self.intents.remove(&id).is_some();
        saver.send_after_save(OutboundPacket::PubComp { id, is_known });
    }

    fn pop_if(&mut self, is_wanted: impl FnOnce(&InboundPacket) -> bool) -> Option<InboundPacket> {
        let request = self.queue.pop_front_if(|it| is_wanted(it))?;
        self.step_bytes += size(&request, self.options.client_bytes);
        if self.queue.is_empty() {
            self.queue = VecDeque::new();
        }
        Some(request)
    }
}

fn lacking_intents(round: &mut Round) -> impl Iterator<Item = (PacketId, &mut Publication)> {
    round.iter_mut().filter_map(|item| match item {
        (PublishAck::PubRec(id), Some(publication)) if publication.id.is_none() => {
            Some((*id, publication))
        }
        _ => None,
    })
}

/// Returns the memory of a request while it is handled. A message then also exists as a record, with its headers.
fn size(request: &InboundPacket, client_bytes: usize) -> usize {
    const OVERHEAD_BYTES: usize = 384;
    let filter = |it: &Filter| OVERHEAD_BYTES + it.as_str().len();
    match request {
        InboundPacket::Publish(_, message) => OVERHEAD_BYTES + client_bytes + message.size(),
        InboundPacket::Subscribe(_, requests) => requests.iter().map(|it| filter(&it.filter)).sum(),
        InboundPacket::Unsubscribe(_, filters) => filters.iter().map(filter).sum(),
        _ => size_of::<InboundPacket>(),
    }
}

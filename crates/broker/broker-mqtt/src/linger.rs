//! Delays the QoS 0 publishes of all connections, so that they share one sync (`--mqtt-linger`).
//!
//! The publishes wait in their sessions until the node's current linger period ends. Each session then stores its
//! waiting messages as one *round*. These rounds are merged into one publish per topic, so that the topic's leader and
//! followers sync only once.
//!
//! A waiting retained message *holds* its name. Another client's message to that name must wait behind it. Otherwise
//! the older value would be stored last, and win.

use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::PublishError;
use broker_api::{Acks, Publish, PublishOutcome};
use broker_publish::PublishService;
use futures_util::future::BoxFuture;
use model::{Instant, Record, TopicName};
use mqtt::RefusalReason;
use mqtt::session::{InboundPacket, Input, Publication};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::oneshot;
use tokio::time::sleep;
use wire::murmur2;

use crate::{Mqtt, refusal};

/// The maximum memory of the publishes that wait in one period. Beyond it, publishes are not delayed, so that no
/// connection has to stop reading.
const PERIOD_BYTES_MAX: usize = 512 << 10;
/// The memory of a waiting publish besides its message and client id.
const OVERHEAD_BYTES: usize = 384;
/// The time allowed for the rounds of all connections to arrive before they are merged.
const MERGE_DELAY: Duration = Duration::from_millis(10);
/// Rounds are merged until this fraction (1/n) of a period has passed after its end. That covers retained messages,
/// which reach their main topic only after a first publish to the companion.
const MERGING_SHARE: u32 = 4;
/// A retained message loses its hold on the name if storing it has not begun within this time after its period. Its
/// connection may have failed, or may itself be waiting for a name.
const HOLD_MAX: Duration = Duration::from_secs(1);

type PublishResult = Result<PublishOutcome, PublishError>;

#[derive(Debug, Default)]
pub(crate) struct PublishLinger {
    period: Mutex<LingerPeriod>,
    merging: Arc<Mutex<SortedMap<TopicName, MergedPublish>>>,
    /// The holds of the waiting retained messages, keyed by the hash of their name.
    held: Mutex<SortedMap<i32, NameHold>>,
}

#[derive(Debug, Clone, Copy)]
struct NameHold {
    client_hash: i32,
    until: Instant,
    /// True while the message is being stored. The hold then does not expire, however long storing takes.
    is_storing: bool,
}

/// A guard that, when dropped, releases the names that a round's client holds.
#[derive(Debug)]
pub(crate) struct NameHoldGuard<'a> {
    linger: &'a PublishLinger,
    client_hash: i32,
    round: &'a [Publication],
}

/// One linger period. It begins with the first publish after the previous period has ended.
#[derive(Debug, Default)]
struct LingerPeriod {
    end: Option<Instant>,
    previous_end: Option<Instant>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct MergedPublish {
    records: Vec<Record>,
    /// For each round, its number of records and the channel for its outcome. The channel is dropped if the round must
    /// be published on its own.
    rounds: Vec<(usize, oneshot::Sender<PublishResult>)>,
}

impl Mqtt {
    /// Returns the session's input for a packet of `client`.
    pub(crate) fn input_for(&self, packet: InboundPacket, client: &str) -> Input {
        let length = self.node.options.mqtt_linger;
        match packet {
            InboundPacket::Publish(None, message) if !length.is_zero() => {
                let bytes = OVERHEAD_BYTES + client.len() + message.size();
                let now = self.node.now();
                let until = self.linger.period.lock().admit(now, length, bytes);
                let may_wait = |until: &Instant| {
                    !message.retain || self.linger.hold(&message.name, client, now, *until)
                };
                match until.filter(may_wait) {
                    Some(until) => Input::Lingering(message, until),
                    None => Input::Packet(InboundPacket::Publish(None, message)),
                }
            }
            packet => Input::Packet(packet),
        }
    }

    /// Waits until other clients have stored their lingering retained messages for the names in `round`, or until their
    /// holds expire.
    pub(crate) async fn wait_for_lingering<'a>(
        &'a self,
        client: &[u8],
        round: &'a [Publication],
    ) -> NameHoldGuard<'a> {
        let turn = NameHoldGuard {
            linger: &self.linger,
            client_hash: murmur2(client),
            round,
        };
        if let Some(first) = turn.foreign_hold() {
            sleep(first.until.since(self.node.now())).await;
            // Add up the sleeps instead of reading the clock, so that a stall of the whole node does not count towards
            // the timeout.
            let mut waited = Duration::ZERO;
            // A hold with a later `until` belongs to a message that arrived after this round, so do not wait for it.
            while let Some(hold) = turn.foreign_hold().filter(|it| it.until == first.until)
                && (hold.is_storing || waited < HOLD_MAX)
            {
                sleep(MERGE_DELAY).await;
                waited += MERGE_DELAY;
            }
        }
        turn.begin_storing();
        turn
    }

    /// Publishes the records of a round. If `may_linger`, they can share a batch with those of other connections.
    pub(crate) fn publish_round(
        &self,
        publish: Publish,
        may_linger: bool,
    ) -> BoxFuture<'_, PublishResult> {
        let alone = |publish| {
            self.publish
                .publish_each(publish, Acks::Usual, Permit::Node)
        };
        let length = self.node.options.mqtt_linger;
        if !may_linger
            || length.is_zero()
            || !self
                .linger
                .period
                .lock()
                .has_just_ended(self.node.now(), length)
        {
            return alone(publish);
        }
        let merged = self.merge_round(&publish);
        Box::pin(async move {
            match merged.await {
                Ok(published) => published,
                Err(_) => alone(publish).await,
            }
        })
    }

    fn merge_round(&self, publish: &Publish) -> oneshot::Receiver<PublishResult> {
        let (reply, outcome) = oneshot::channel();
        let mut merging = self.linger.merging.lock();
        let merged = merging.entry(publish.topic.clone()).or_default();
        merged.records.extend_from_slice(&publish.records);
        merged.rounds.push((publish.records.len(), reply));
        if merged.rounds.len() == 1 {
            let merging = Arc::clone(&self.linger.merging);
            let service = Arc::clone(&self.publish);
            let topic = publish.topic.clone();
            tasks::spawn(async move {
                sleep(MERGE_DELAY).await;
                let merged = merging.lock().remove(&topic).unwrap_or_default();
                merged.publish(&service, &topic).await;
            });
        }
        outcome
    }
}

impl PublishLinger {
    /// Takes the hold on a name for a retained message that lingers until `until`. Returns false if another client
    /// holds the name.
    fn hold(&self, name: &str, client: &str, now: Instant, until: Instant) -> bool {
        let is_current = |it: &NameHold| it.is_storing || now < it.until.after(HOLD_MAX);
        let mut held = self.held.lock();
        if held.len() >= 4 * PERIOD_BYTES_MAX / OVERHEAD_BYTES {
            held.retain(|_, it| now < it.until);
        }
        let client_hash = murmur2(client.as_bytes());
        let new = NameHold {
            client_hash,
            until,
            is_storing: false,
        };
        let hold = held.entry(murmur2(name.as_bytes())).or_insert(new);
        let is_free = hold.client_hash == client_hash || !is_current(hold);
        if is_free {
            *hold = new;
        }
        is_free
    }
}

impl NameHoldGuard<'_> {
    fn names(&self) -> impl Iterator<Item = i32> {
        (self.round.iter()).map(|it| murmur2(it.message.name.as_bytes()))
    }

    /// Returns the latest-ending hold that another client has on any of the round's names.
    fn foreign_hold(&self) -> Option<NameHold> {
        let held = self.linger.held.lock();
        let holds = self.names().filter_map(|it| held.get(&it));
        let foreign = holds.filter(|it| it.client_hash != self.client_hash);
        foreign.max_by_key(|it| (it.until, it.is_storing)).copied()
    }

    fn begin_storing(&self) {
        let mut held = self.linger.held.lock();
        for name in self.names() {
            if let Some(hold) = held.get_mut(&name) {
                hold.is_storing |= hold.client_hash == self.client_hash;
            }
        }
    }
}

impl Drop for NameHoldGuard<'_> {
    fn drop(&mut self) {
        let mut held = self.linger.held.lock();
        for name in self.names() {
            if held
                .get(&name)
                .is_some_and(|it| it.client_hash == self.client_hash)
            {
                held.remove(&name);
            }
        }
    }
}

impl LingerPeriod {
    /// Returns the time until which a publish waits, or `None` if the publishes of this period exceed
    /// `PERIOD_BYTES_MAX`.
    fn admit(&mut self, now: Instant, length: Duration, bytes: usize) -> Option<Instant> {
        if self.end.is_none_or(|end| end <= now) {
            self.previous_end = self.end.replace(now.after(length));
            self.bytes = 0;
        }
        self.bytes += bytes;
        self.end.filter(|_| self.bytes <= PERIOD_BYTES_MAX)
    }

    fn has_just_ended(&self, now: Instant, length: Duration) -> bool {
        let ended = self.end.filter(|end| *end <= now).or(self.previous_end);
        self.bytes <= PERIOD_BYTES_MAX
            && ended.is_some_and(|at| now.since(at) < length / MERGING_SHARE)
    }
}

impl MergedPublish {
    async fn publish(self, service: &PublishService, topic: &TopicName) {
        let Self {
            records,
            mut rounds,
        } = self;

        let cancelled = async {
            for (_, reply) in &mut rounds {
                reply.closed().await;
            }
        };
        let publish = Publish::new(topic, records);
        let published = tokio::select! {
            biased;
            () = cancelled => return,
            published = service.publish_each(publish, Acks::Usual, Permit::Node) => published,
        };

        let (receipts, error) = match published {
            Ok(outcome) => (outcome.receipts, outcome.refusal),
            Err(error) => (Vec::new(), Some(error)),
        };

        let is_lasting =
            |it: &PublishError| refusal(it.code(), it).reason != RefusalReason::Unavailable;
        let mut all = receipts.into_iter();
        for (count, reply) in rounds {
            let receipts = Vec::from_iter((0..count).map(|_| all.next().flatten()));
            let stored = receipts.iter().flatten().count();
            // A permanent refusal may have been caused by another client's message. In that case drop the reply, which
            // makes the round retry on its own.
            if stored > 0 || !error.as_ref().is_some_and(is_lasting) {
                let refusal = error.clone().filter(|_| stored < count);
                drop(reply.send(Ok(PublishOutcome { receipts, refusal })));
            }
        }
    }
}

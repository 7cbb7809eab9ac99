//! One client's session while it is connected: the exchanges of QoS 1 and 2 (section 4.3), and its subscriptions.
//!
//! The host feeds it packets and deliveries, performs its [`Output`]s, and sends its [packets](Session::poll_packet). A
//! packet that must not be repeated or forgotten after a crash is held until the state that it depends on is
//! [saved](Input::Saved).

mod held_ids;
mod incoming;
mod outgoing;
mod packet_ids;
mod protocol;
mod saving;
mod sent_values;
mod subscribing;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{Instant, TopicName};
use sorted::SortedMap;
use wire::Cursor;

use self::incoming::InboundQueue;
use self::outgoing::SendWindow;
pub use self::packet_ids::SessionLocation;
pub(crate) use self::packet_ids::{common_ids, issuer_of};
pub use self::protocol::{
    InboundPacket, Input, LeaseId, OutboundPacket, OutboundPublish, Output, Publication,
    RetainHandling, SubscriptionRequest,
};
use self::saving::{SaveScheduler, SaveUrgency};
use self::sent_values::SentValues;
use crate::{Filter, RetainedReplay, SessionProgress, SessionUpdate, StoredSession, Subscription};

#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The maximum number of in-flight QoS 1 and QoS 2 publishes to the client.
    pub window: u16,
    /// The number of QoS 2 publishes that the client may have open, if it was given a limit.
    pub receive_max: Option<u16>,
    /// The length of the client id, which the record of each publish repeats.
    pub client_bytes: usize,
}

#[derive(Debug)]
pub struct Session {
    subscriptions: SortedMap<Filter, Arc<Subscription>>,
    subscription_bytes: usize,
    cursors: Vec<(TopicName, Cursor)>,
    replays: VecDeque<RetainedReplay>,
    sent_values: SentValues,
    /// True while the host reads retained messages, or messages to resend.
    is_reading: bool,
    /// True while the session delivers a backlog, such as the messages published while it was offline. Replays wait
    /// until the backlog is delivered, because retained values are newer than it.
    is_behind: bool,
    is_closing: bool,
    receiver: InboundQueue,
    window: SendWindow,
    saver: SaveScheduler,
    outputs: VecDeque<Output>,
}

impl Session {
    pub fn new(
        now: Instant,
        stored: StoredSession,
        home: SessionLocation,
        options: Options,
    ) -> Self {
        let header = stored.header;
        let progress = stored.progress;
        let mut saver = SaveScheduler::new(now, header.expiry.is_persistent());
        let seed = header.connection.seed();

        let mut window = SendWindow::new(
            progress.outgoing,
            progress.packet_ids,
            &header,
            home,
            options.window,
            &mut saver,
        );
        for subscription in stored.subscriptions.values() {
            window.prepare_for(subscription.options.qos);
        }

        let mut receiver = InboundQueue::new(progress.received, progress.intents, seed, options);
        if home != SessionLocation::Cluster || !home.knows_held_ids(progress.packet_ids) {
            receiver.distrust_stored_ids();
        }

        Self {
            subscription_bytes: stored.subscriptions.values().map(|it| it.size()).sum(),
            subscriptions: stored.subscriptions,
            cursors: progress.cursors,
            sent_values: SentValues::new(now, header.connected_at, &progress.replays),
            replays: progress.replays.into(),
            is_reading: false,
            is_behind: false,
            is_closing: false,
            receiver,
            window,
            saver,
            outputs: VecDeque::new(),
        }
    }

    pub fn handle(&mut self, now: Instant, input: Input) {
        self.saver.set_time(now);
        self.receiver.lingers_until.take_if(|at| *at <= now);

        match input {
            Input::Packet(packet) => self.on_packet(packet),
            Input::Lingering(message, until) => {
                self.receiver.linger(message, until, &mut self.saver);
            }
            Input::EndsFound(ends) => self.receiver.on_ends(ends, &mut self.saver),
            Input::Stored(outcomes) => self.receiver.on_stored(outcomes, &mut self.saver),
            Input::Located(starts) => self.on_located(now, starts),
            Input::Deliver(deliveries) => {
                let subscriptions = &self.subscriptions;
                let has_replays = self.has_replays();
                for delivery in deliveries {
                    let entry = &delivery.entry;
                    if (self.sent_values).admit_message(now, entry, subscriptions, has_replays) {
                        self.window.send(delivery, None, &mut self.saver);
                    }
                }
            }
            Input::DeliverShared(delivery, lease) => {
                let settled = self.window.send(delivery, Some(lease), &mut self.saver);
                self.outputs.extend(settled.map(Output::Settle));
            }
            Input::Advanced(topic, cursor) => self.on_advanced(topic, cursor),
            Input::Reread(entries) => {
                self.is_reading = false;
                self.window.resend(entries, &mut self.saver);
            }
            Input::Retained {
                replay,
                entries,
                after,
            } => self.on_retained(now, &replay, entries, after),
            Input::Saved => self.saver.on_saved(),
            Input::SavedWithout(filters, why) => self.on_refused(filters, &why),
            Input::Behind(is_behind) => self.is_behind = is_behind,
            Input::Closing => {
                self.is_closing = true;
                self.receiver.lingers_until = None;
            }
            Input::Tick => {
                self.window.on_tick(&mut self.saver);
                let is_busy = self.has_replays() || self.room() == 0;
                self.sent_values.expire(now, is_busy);
            }
        }
    }

    /// Returns the next job for the host. Call it after a batch of inputs, so that their publishes are stored together
    /// and share one save.
    pub fn poll(&mut self) -> Option<Output> {
        let output = self.next_request().or_else(|| self.next_read());
        self.outputs.extend(output);
        self.outputs.pop_front().or_else(|| {
            self.saver
                .is_due()
                .then(|| Output::Save(self.begin_update()))
        })
    }

    pub fn poll_packet(&mut self) -> Option<OutboundPacket> {
        self.saver.pop_packet()
    }

    pub fn deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.saver.deadline(),
            self.window.deadline(),
            self.receiver.lingers_until,
            self.sent_values.expires,
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns the number of deliveries that the session can accept now. Resends and retained messages have priority.
    pub fn wanted(&self) -> usize {
        if self.is_reading || self.window.has_unsent() || self.next_replay().is_some() {
            0
        } else {
            self.room()
        }
    }

    /// Returns the memory of the client's packets that are not handled yet.
    pub const fn queued_bytes(&self) -> usize {
        self.receiver.queued_bytes()
    }

    /// Returns an upper bound on the number of the client's open QoS 2 publishes, for which the session must remember a
    /// packet id.
    pub fn open_ids(&self) -> usize {
        self.receiver.open_ids()
    }

    /// Returns the number of packets that wait to be sent.
    pub fn unsent_packets(&self) -> usize {
        self.saver.unsent_packets()
    }

    /// Returns true if every packet that was received has been handled, and no save is in flight or awaited.
    pub fn is_settled(&self) -> bool {
        self.receiver.is_idle() && self.saver.is_idle()
    }

    /// Returns true while a SUBSCRIBE waits for [`Input::Located`].
    pub const fn is_subscribing(&self) -> bool {
        self.receiver.is_subscribing()
    }

    pub fn has_replays(&self) -> bool {
        !self.replays.is_empty()
    }

    pub const fn is_persistent(&self) -> bool {
        self.saver.is_persistent()
    }

    pub fn subscriptions(&self) -> impl Iterator<Item = &Arc<Subscription>> {
        self.subscriptions.values()
    }

    pub const fn subscription_count(&self) -> usize {
        self.subscriptions.len()
    }

    pub fn has_subscription(&self, filter: &Filter) -> bool {
        self.subscriptions.contains_key(filter)
    }

    pub fn is_no_local(&self, filter: &Filter) -> bool {
        let subscription = self.subscriptions.get(filter);
        subscription.is_some_and(|it| it.options.no_local)
    }

    pub fn cursor(&self, topic: &TopicName) -> Option<&Cursor> {
        self.cursors
            .iter()
            .find(|it| it.0 == *topic)
            .map(|it| &it.1)
    }

    /// Returns the changes that are not known to be saved, for the request that ends the connection.
    pub fn last_update(&mut self) -> Option<SessionUpdate> {
        (self.saver.abandon_save() && self.is_persistent()).then(|| self.begin_update())
    }

    fn on_packet(&mut self, packet: InboundPacket) {
        let saver = &mut self.saver;
        let settled = match packet {
            InboundPacket::PubAck(id) => self.window.on_ack(id, saver),
            InboundPacket::PubRec { id, is_accepted } => {
                return self.window.on_receipt(id, is_accepted, saver);
            }
            InboundPacket::PubComp(id) => return self.window.on_completion(id, saver),
            InboundPacket::TooLarge(id) => self.window.discard(id, saver),
            InboundPacket::Resend(id, message) => {
                return (self.receiver).push(
                    InboundPacket::Publish(Some(id), message),
                    true,
                    saver,
                );
            }
            request => return self.receiver.push(request, false, saver),
        };
        self.outputs.extend(settled.map(Output::Settle));
    }

    fn on_advanced(&mut self, topic: TopicName, cursor: Option<Cursor>) {
        if self.cursor(&topic) != cursor.as_ref() {
            self.cursors.retain(|it| it.0 != topic);
            self.cursors.extend(cursor.map(|it| (topic, it)));
            self.saver.note(SaveUrgency::Idle);
        }
    }

    fn next_read(&mut self) -> Option<Output> {
        let max = self.room();
        if self.is_reading || max == 0 {
            return None;
        }
        let read = if self.window.has_unsent() {
            Output::Reread(self.window.unsent(max))
        } else {
            Output::ReadRetained(self.next_replay()?.clone(), max)
        };
        self.is_reading = true;
        Some(read)
    }

    fn next_replay(&self) -> Option<&RetainedReplay> {
        self.replays.front().filter(|_| !self.is_behind)
    }

    /// Returns the number of further publishes that the flow control window allows. It is 0 while the session closes,
    /// and while an earlier message is still queued for sending.
    fn room(&self) -> usize {
        if self.is_closing || self.saver.has_unsent_message() {
            0
        } else {
            self.window.room()
        }
    }

    fn begin_update(&mut self) -> SessionUpdate {
        let (revision, edits) = self.saver.begin_save();
        let mut progress = SessionProgress::default();
        if self.is_persistent() {
            (progress.outgoing, progress.packet_ids) = self.window.snapshot();
            (progress.received, progress.intents) = self.receiver.snapshot();
            progress.cursors.clone_from(&self.cursors);
            progress.replays.extend(self.replays.iter().cloned());
        }
        SessionUpdate {
            revision,
            edits,
            progress,
        }
    }
}

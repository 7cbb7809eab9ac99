//! Subscribes and unsubscribes (sections 3.8.4 and 3.10.4), and sends the retained messages of a new subscription.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytestring::ByteString;
use model::Instant;
use wire::Cursor;

use super::incoming::NextWork;
use super::saving::{Revision, SaveUrgency};
use super::{OutboundPacket, Output, RetainHandling, Session, SubscriptionRequest};
use crate::limits::{SUBSCRIPTION_BYTES_MAX, SUBSCRIPTIONS_MAX};
use crate::subscription::without_fallback;
use crate::{
    Delivery, DeliveryOptions, Filter, PacketId, Qos, Refusal, RefusalReason, RetainedReplay,
    SharedMessage, SharedSubscription, StartCursors, Subscription, SubscriptionChange,
};

impl Session {
    /// Handles the client's requests until one needs the host.
    pub(super) fn next_request(&mut self) -> Option<Output> {
        loop {
            match self.receiver.next(&mut self.saver)? {
                NextWork::Job(output) => return Some(output),
                NextWork::Unsubscribe(id, filters) => self.unsubscribe(id, filters),
            }
        }
    }

    pub(super) fn on_located(&mut self, now: Instant, starts: Vec<Result<StartCursors, Refusal>>) {
        let Some((id, requests)) = self.receiver.take_subscribe() else {
            return;
        };
        let filters = Vec::from_iter(requests.iter().map(|it| it.filter.clone()));
        let mut granted = Vec::new();
        let mut needed = Revision::default();
        for (request, starts) in requests.into_iter().zip(starts) {
            granted.push(starts.and_then(|it| self.subscribe(now, request, it)).map(
                |(qos, revision)| {
                    needed = needed.max(revision);
                    qos
                },
            ));
        }
        self.saver.send_suback(needed, id, filters, granted);
    }

    pub(super) fn on_refused(&mut self, filters: Vec<Filter>, why: &Refusal) {
        for filter in self.saver.refuse(filters.into_iter().collect(), why) {
            self.remove_subscription(&filter);
        }
        self.drop_stale_replays();
        self.saver.note(SaveUrgency::Soon);
        self.saver.on_saved();
    }

    pub(super) fn on_retained(
        &mut self,
        now: Instant,
        replay: &RetainedReplay,
        mut entries: Vec<Arc<SharedMessage>>,
        after: Option<ByteString>,
    ) {
        self.is_reading = false;

        // During the read, the subscription may have ended or restarted, and a new subscription may have shrunk the
        // window.
        let Some(current) = self
            .replays
            .front_mut()
            .filter(|it| *it == replay && !self.is_closing && entries.len() <= self.window.room())
        else {
            return;
        };

        match after {
            Some(_) => current.after = after,
            None => drop(self.replays.pop_front()),
        }
        self.saver.note(SaveUrgency::Soon);

        let Some(subscription) = self.subscriptions.get(&replay.filter) else {
            return;
        };
        entries.retain(|it| self.sent_values.admit_value(now, it, subscription));
        for entry in entries {
            let grant = DeliveryOptions {
                retain: true,
                ..DeliveryOptions::of(&entry.message, &subscription.options)
            };
            self.window
                .send(Delivery { entry, grant }, None, &mut self.saver);
        }
    }

    fn subscribe(
        &mut self,
        now: Instant,
        request: SubscriptionRequest,
        starts: StartCursors,
    ) -> Result<(Qos, Revision), Refusal> {
        let SubscriptionRequest {
            filter,
            mut options,
            retained,
        } = request;

        let old = self.subscriptions.get(&filter);
        let is_shared = SharedSubscription::is_prefix_of(&filter);
        if is_shared {
            // Limit a shared subscription to QoS 1. After a failure its queue redelivers a message to another member,
            // which QoS 2 forbids.
            options.qos = options.qos.min(Qos::AtLeastOnce);
        }
        let sends_retained = !is_shared
            && (retained == RetainHandling::Always
                || retained == RetainHandling::IfNew && old.is_none());

        // Keep the old start cursors, because subscribing again with the same filter must not interrupt the flow of
        // messages.
        let kept = old.map_or_else(|| starts.clone(), |it| it.starts.clone());
        let new = Arc::new(Subscription {
            filter: filter.clone(),
            options,
            starts: kept,
        });

        if old.is_none() {
            self.check_limits(&new)?;
            self.subscription_bytes += new.size();
            if sends_retained {
                self.sent_values.on_subscribed(now, filter.clone());
            }
        } else if sends_retained {
            self.sent_values.exempt(&filter);
            self.replays.retain(|it| it.filter != filter);
        }

        for (topic, start) in without_fallback(&starts).iter().filter(|_| !is_shared) {
            if self.cursor(topic).is_none() {
                self.cursors.push((topic.clone(), Cursor::clone(start)));
            }
            let filter = filter.clone();
            self.replays
                .extend(sends_retained.then_some(RetainedReplay {
                    filter,
                    topic: topic.clone(),
                    after: None,
                }));
        }

        self.window.prepare_for(options.qos);
        self.subscriptions.insert(filter, Arc::clone(&new));
        self.outputs.push_back(Output::Attach(Arc::clone(&new)));
        Ok((
            options.qos,
            self.saver.note_edit(SubscriptionChange::Subscribe(new)),
        ))
    }

    fn check_limits(&self, new: &Subscription) -> Result<(), Refusal> {
        if self.subscriptions.len() < SUBSCRIPTIONS_MAX
            && self.subscription_bytes + new.size() <= SUBSCRIPTION_BYTES_MAX
        {
            return Ok(());
        }
        let text = format!(
            "a session has at most {SUBSCRIPTIONS_MAX} subscriptions, of {SUBSCRIPTION_BYTES_MAX} bytes in all (the limit is \
             fixed); use wildcards"
        );
        Err(Refusal::new(RefusalReason::Quota, text))
    }

    fn unsubscribe(&mut self, id: PacketId, filters: Vec<Filter>) {
        let mut existed = Vec::new();
        let mut needed = Revision::default();
        for filter in filters {
            existed.push(self.subscriptions.contains_key(&filter));
            if self.remove_subscription(&filter) {
                needed = needed.max(
                    self.saver
                        .note_edit(SubscriptionChange::Unsubscribe(filter)),
                );
            }
        }
        self.drop_stale_replays();
        self.saver
            .send_after(needed, OutboundPacket::UnsubAck(id, existed));
    }

    /// Returns true if the subscription existed.
    fn remove_subscription(&mut self, filter: &Filter) -> bool {
        let Some(old) = self.subscriptions.remove(filter) else {
            return false;
        };
        self.subscription_bytes -= old.size();
        self.sent_values.exempt(filter);
        self.outputs.push_back(Output::Detach(old));
        true
    }

    fn drop_stale_replays(&mut self) {
        self.replays
            .retain(|it| self.subscriptions.contains_key(&it.filter));
    }
}

//! Attaches a session's subscriptions to the feeds of their topics, and takes their messages.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::Waker;

use broker_api::DeliverySize;
use model::TopicName;
use mqtt::fanout::SubscriberId;
use mqtt::session::Input;
use mqtt::{Filter, Routes, StartCursors, Subscription};
use wire::Cursor;

use super::backlog::Backlog;
use super::budget::attached_size;
use super::{MqttConnection, ResumePositions};
use crate::Mqtt;
use crate::feed::Feed;

#[derive(Debug)]
pub(super) struct MessageSources {
    service: Arc<Mqtt>,
    pub(super) routes: Arc<Routes>,
    /// The ends of the topics at the time of the connect.
    pub(super) online_since: StartCursors,
    /// The feeds that the session reads, each with the session's id in it. The list is rotated, so that no topic
    /// starves the others.
    pub(super) feeds: Vec<(Arc<Feed>, SubscriberId)>,
    pub(super) backlog: Backlog,
    pub(super) resumption: Option<Box<ResumePositions>>,
    /// The memory of the subscriptions in the feeds.
    pub(super) bytes: usize,
}

/// Returns the position at which a subscription begins in a topic. If the subscription has no start position there, the
/// topic is newer than the subscription, and is read from its first record.
pub(super) fn start_of(subscription: &Subscription, topic: &TopicName) -> Cursor {
    let start = subscription.start_in(topic);
    start.map_or_else(Cursor::awaiting, |it| Cursor::clone(it))
}

impl MessageSources {
    pub(super) fn new(service: &Arc<Mqtt>, online_since: StartCursors) -> Self {
        Self {
            service: Arc::clone(service),
            routes: service.routes(),
            backlog: Backlog::new(&online_since, service.node.now()),
            online_since,
            resumption: None,
            feeds: Vec::new(),
            bytes: 0,
        }
    }

    /// Reloads the routes, and returns true if the topics' claims on MQTT names have changed.
    pub(super) fn update_routes(&mut self) -> bool {
        let routes = self.service.routes();
        let has_changed = routes != self.routes;
        self.routes = routes;
        has_changed
    }

    pub(super) fn feed_of(&self, topic: &TopicName) -> Option<(&Feed, SubscriberId)> {
        let (feed, id) = self.feeds.iter().find(|it| it.0.source.0 == *topic)?;
        Some((feed, *id))
    }

    fn subscribe(&mut self, topic: &TopicName, subscription: &Arc<Subscription>) {
        if let Some((feed, id)) = self.feed_of(topic)
            && feed.fanout.lock().subscribe(id, Arc::clone(subscription))
        {
            self.bytes += attached_size(&subscription.filter);
        }
    }
}

impl Drop for MessageSources {
    fn drop(&mut self) {
        self.feeds
            .iter()
            .for_each(|(feed, id)| self.service.leave_feed(feed, *id));
    }
}

impl MqttConnection {
    /// Attaches all subscriptions according to the current claims on MQTT names, and detaches from the topics whose
    /// claims have ended.
    pub(super) fn attach_all(&mut self) {
        self.note_cursors();
        let routes = Arc::clone(&self.sources.routes);
        let is_stale = |(feed, _): &mut (Arc<Feed>, _)| {
            routes.claim_of(&feed.source.0) != feed.source.1.as_ref()
        };
        for (feed, id) in Vec::from_iter(self.sources.feeds.extract_if(.., is_stale)) {
            self.service().leave_feed(&feed, id);
            self.feed(Input::Advanced(feed.source.0.clone(), None));
        }
        for subscription in Vec::from_iter(self.session.subscriptions().cloned()) {
            self.attach(&subscription);
        }
        self.count_memory();
    }

    pub(super) fn attach(&mut self, subscription: &Arc<Subscription>) {
        if subscription.is_shared() {
            return self.join_share(subscription);
        }
        let default = self.sources.routes.default.clone();
        let had_default = self.sources.feed_of(&default).is_some();
        let topics = self.topics_of(&subscription.filter, subscription);
        for topic in &topics {
            if self.sources.feed_of(topic).is_none() {
                self.join_feed(topic.clone(), subscription);
            }
            self.sources.subscribe(topic, subscription);
        }
        // If the session reads the default topic, register this filter there too, even though other topics claim all
        // its names. When a claim ends, those names return to the default topic, and the session's cursor could
        // otherwise pass their first messages.
        if !topics.contains(&default) {
            self.sources.subscribe(&default, subscription);
        }
        if !had_default && self.sources.feed_of(&default).is_some() {
            for other in self.session.subscriptions().filter(|it| !it.is_shared()) {
                self.sources.subscribe(&default, other);
            }
        }
        self.handle().has_deliveries.store(true, SeqCst);
    }

    /// Returns the topics that a filter reads. A subscription that is older than a topic's claim also reads the default
    /// topic, which has the messages from before the claim.
    pub(super) fn topics_of(&self, filter: &Filter, subscription: &Subscription) -> Vec<TopicName> {
        let routes = &self.sources.routes;
        let mut topics = Vec::from_iter(routes.topics_of(filter).cloned());
        if !topics.contains(&routes.default)
            && (subscription.began_in(&routes.default)
                || topics.iter().any(|it| self.is_new_claim(it, subscription)))
        {
            topics.insert(0, routes.default.clone());
        }
        topics
    }

    /// Returns true if a topic claimed its names after the subscription was made, or was recreated after the session
    /// last read it.
    fn is_new_claim(&self, topic: &TopicName, subscription: &Subscription) -> bool {
        let cursor = self
            .session
            .cursor(topic)
            .filter(|_| !subscription.is_shared());
        let is_gone = |start| self.service().topics.has_no_topic(cursor.unwrap_or(start));
        *topic != self.sources.routes.default
            && subscription.start_in(topic).is_none_or(|it| is_gone(it))
    }

    pub(super) fn detach(&mut self, subscription: &Subscription) {
        let filter = &subscription.filter;
        self.memberships.leave(filter);
        for (feed, id) in std::mem::take(&mut self.sources.feeds) {
            let (had_it, has_others) = feed.fanout.lock().unsubscribe(id, filter);
            self.sources.bytes -= if had_it { attached_size(filter) } else { 0 };
            if has_others {
                self.sources.feeds.push((feed, id));
            } else {
                self.service().leave_feed(&feed, id);
                self.feed(Input::Advanced(feed.source.0.clone(), None));
            }
        }
    }

    /// Passes waiting messages to the session. Returns true if there were any.
    pub(super) fn take_messages(&mut self) -> bool {
        let handle = &self.registration.handle;
        let has_work = !self.sources.feeds.is_empty()
            && self.session.wanted() > 0
            && handle.has_deliveries.swap(false, SeqCst);
        if !has_work {
            return false;
        }

        let waker = Waker::from(Arc::clone(handle));
        for _ in 0..self.sources.feeds.len() {
            // Round robin, so that a busy topic cannot starve the others.
            self.sources.feeds.rotate_left(1);
            let Some((feed, id)) = self.sources.feeds.last().cloned() else {
                break;
            };
            if self.sources.backlog.holds_claims() && feed.source.0 != self.sources.routes.default {
                continue;
            }

            let mut fanout = feed.fanout.lock();
            let (mut deliveries, needs_catch_up) = fanout.take(id, self.session.wanted(), &waker);
            let has_more = fanout.has_deliveries(id);
            let cursor = (self.session.is_persistent() && !deliveries.is_empty())
                .then(|| fanout.cursor(id))
                .flatten();
            drop(fanout);

            if needs_catch_up {
                feed.request_catch_up();
            }
            if deliveries.is_empty() {
                continue;
            }
            self.handle()
                .has_deliveries
                .fetch_or(has_more || self.sources.feeds.len() > 1, SeqCst);

            let topic = &feed.source.0;
            let time = self.time();
            let rights = &self.publisher.rights;
            deliveries.retain(|it| {
                !it.entry.is_expired(time) && rights.may_read(topic, &it.entry.message.name)
            });

            let sizes = deliveries.iter().map(|it| it.entry.message.payload.len());
            let size = DeliverySize::of_records(sizes);
            let service = self.service();
            service
                .read
                .count_delivery(service.topics.by_name(topic).as_deref(), size);

            self.sources
                .backlog
                .note_delivery(self.registration.service.node.now());
            self.feed(Input::Deliver(deliveries));
            if cursor.is_some() {
                self.feed(Input::Advanced(topic.clone(), cursor));
            }
            return true;
        }
        false
    }

    /// Moves the session's cursors past the records that it does not subscribe to.
    pub(super) fn note_cursors(&mut self) {
        for (topic, cursor) in Vec::from_iter(self.cursors()) {
            self.feed(Input::Advanced(topic, Some(cursor)));
        }
    }

    pub(super) fn has_feeds(&self) -> bool {
        !self.sources.feeds.is_empty()
    }

    fn join_feed(&mut self, topic: TopicName, subscription: &Subscription) {
        if self.is_new_claim(&topic, subscription) {
            self.hold_claims();
        }
        let sources = &self.sources;
        let cursor = self.session.cursor(&topic).cloned();
        let cursor = cursor.unwrap_or_else(|| start_of(subscription, &topic));
        let at_connect = sources.online_since.iter().find(|it| it.0 == topic);
        let end = at_connect.map(|it| Arc::clone(&it.1));
        let source = (topic.clone(), sources.routes.claim_of(&topic).cloned());
        let client = self.handle().client.clone();
        let (feed, id) = self
            .service()
            .join_feed(source, client, cursor.clone(), end);
        let tenant = self.publisher.tenant.clone();
        feed.fanout.lock().assign(id, tenant);
        self.feed(Input::Advanced(topic, Some(cursor)));
        self.sources.feeds.push((feed, id));
    }
}

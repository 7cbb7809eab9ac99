//! Keeps the messages of each MQTT name in order when they come from several sources.
//!
//! A session's *backlog* is the messages that were published before its connect or SUBSCRIBE, and that it has yet to
//! receive. The session receives them first. Only then does it receive retained messages, or the messages of a topic
//! that has since claimed its names.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use model::{Instant, TopicName};
use mqtt::session::Input;
use mqtt::{Filter, Refusal, RetainedReplay, StartCursors};
use wire::Cursor;

use super::MqttConnection;
use super::sources::start_of;
use crate::lookup::local_end;

/// The interval for polling the backlog. Polling is needed because a feed wakes a session only for a message, and not
/// when it passes the end of the backlog.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Retained messages stop waiting for the backlog after this time without a delivery. The rest of a gossip topic's
/// backlog may be on unreachable nodes.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of comparisons between new and existing filters. If more would be needed, an overlap is assumed.
const COMPARISONS_MAX: usize = 1 << 16;

#[derive(Debug)]
pub(super) struct Backlog {
    /// The end offsets of the topics at the time of the connect, or of the latest SUBSCRIBE that had a backlog.
    ends: StartCursors,
    /// True if the retained messages of the SUBSCRIBE in flight must wait for a backlog, because its filters overlap
    /// with older subscriptions.
    precedes_subscribe: bool,
    /// True if an older subscription may match the names in the current replays. That includes replays that a
    /// disconnect has interrupted.
    has_overlap: bool,
    /// The time of the latest delivery, while the session is behind `ends`.
    last_delivery: Option<Instant>,
    /// True if the session had no room for messages at the last check. Time without room does not count as a stall.
    was_full: bool,
    /// The position in the default topic that the session must reach before it reads the topics that claim names.
    before_claims: Option<Cursor>,
}

impl Backlog {
    pub(super) fn new(ends: &StartCursors, now: Instant) -> Self {
        Self {
            ends: ends.clone(),
            precedes_subscribe: false,
            has_overlap: true,
            last_delivery: (!ends.is_empty()).then_some(now),
            was_full: false,
            before_claims: None,
        }
    }

    pub(super) const fn is_behind(&self) -> bool {
        self.last_delivery.is_some()
    }

    pub(super) const fn holds_claims(&self) -> bool {
        self.before_claims.is_some()
    }

    pub(super) fn note_delivery(&mut self, now: Instant) {
        self.last_delivery = self.last_delivery.map(|_| now);
    }
}

impl MqttConnection {
    /// Records whether older messages that match the filters of a SUBSCRIBE may still be on their way to the session.
    pub(super) fn before_locating(&mut self, filters: &[Filter]) {
        let session = &self.session;
        let overlaps = |new: &Filter| session.subscriptions().any(|it| it.filter.overlaps(new));
        let pairs = filters.len() * session.subscription_count();
        let has_overlap = pairs > COMPARISONS_MAX || filters.iter().any(overlaps);

        // Do not wait for a backlog while a replay is running. Waiting would pause that replay, and live messages would
        // overtake its retained values.
        let backlog = &mut self.sources.backlog;
        backlog.precedes_subscribe = has_overlap && !session.has_replays();
        backlog.has_overlap = has_overlap || (backlog.has_overlap && session.has_replays());
    }

    /// If an older subscription may match a replay's names, returns the position from which the session receives all
    /// live messages for those names.
    pub(super) fn overlap_from(&self, replay: &RetainedReplay) -> Option<Cursor> {
        if !self.sources.backlog.has_overlap {
            return None;
        }
        let mut subscriptions = self.session.subscriptions();
        let subscription = subscriptions.find(|it| it.filter == replay.filter)?;
        let start = start_of(subscription, &replay.topic);

        let (feed, id) = self.sources.feed_of(&replay.topic)?;
        let cursor = feed.fanout.lock().cursor(id)?;
        let has_begun = self.has_passed(&replay.topic, &start);
        Some(if has_begun { cursor } else { start })
    }

    /// Starts the subscriptions of a SUBSCRIBE. If older messages that match them may still be on their way, the
    /// retained messages wait until those are delivered.
    pub(super) fn on_located(
        &mut self,
        mut located: Vec<Result<StartCursors, Refusal>>,
    ) -> Result<(), Refusal> {
        let now = self.service().node.now();
        let backlog = &mut self.sources.backlog;
        if std::mem::take(&mut backlog.precedes_subscribe) || self.sources.resumption.is_some() {
            for end in located.iter().flatten().flatten() {
                backlog.ends.retain(|it| it.0 != end.0);
                backlog.ends.push(end.clone());
            }
            backlog.last_delivery = Some(now);
            self.feed(Input::Behind(true));
        }
        self.rewind(&mut located);
        self.feed(Input::Located(located));
        // Attach the subscriptions to their feeds now. Otherwise the backlog of a topic without a feed would count as
        // delivered.
        self.perform_all()
    }

    /// Pauses delivery from the topics that claim names, until the session has received all messages that are now in
    /// the default topic. Those include the messages from before the claims.
    pub(super) fn hold_claims(&mut self) {
        let sources = &self.sources;
        let default = &self.sources.routes.default;
        let topic = self.service().topics.by_name(default);
        let local = topic.map(|it| local_end(&it));
        let known = sources.backlog.ends.iter().find(|it| it.0 == *default);
        let feed = sources.feed_of(default);
        let live = feed.and_then(|(feed, _)| feed.fanout.lock().live().cloned());
        let end = local.filter(|it| !it.positions().is_empty()).or(live);
        self.sources.backlog.before_claims = end.or_else(|| known.map(|it| Cursor::clone(&it.1)));
    }

    /// Resumes the replays and the delivery from claiming topics, once the backlog that they wait for is delivered.
    /// Returns true if it resumed either.
    pub(super) fn check_backlog(&mut self) -> bool {
        let backlog = &mut self.sources.backlog;
        if backlog.is_behind()
            && std::mem::replace(&mut backlog.was_full, self.session.wanted() == 0)
        {
            backlog.note_delivery(self.registration.service.node.now());
        }

        let sources = &self.sources;
        let before_claims = sources.backlog.before_claims.as_ref();
        let frees_claims =
            before_claims.is_some_and(|it| self.has_passed(&sources.routes.default, it));
        let frees_retained = sources.backlog.last_delivery.is_some_and(|last| {
            let is_stalled =
                self.session.wanted() > 0 && self.service().node.now().since(last) >= STALL_TIMEOUT;
            let mut ends = sources.backlog.ends.iter();
            is_stalled && self.session.has_replays()
                || ends.all(|(topic, end)| self.has_passed(topic, end))
        });

        if frees_claims {
            self.sources.backlog.before_claims = None;
            self.handle().has_deliveries.store(true, SeqCst);
        }
        if frees_retained {
            self.sources.backlog.last_delivery = None;
            self.feed(Input::Behind(false));
        }
        frees_claims || frees_retained
    }

    /// Returns the time of the next check, if something waits for the backlog.
    pub(super) fn backlog_deadline(&self) -> Option<Instant> {
        let backlog = &self.sources.backlog;
        let is_awaited =
            backlog.holds_claims() || backlog.is_behind() && self.session.has_replays();
        (is_awaited && self.session.wanted() > 0)
            .then(|| self.service().node.now().after(CHECK_INTERVAL))
    }

    fn has_passed(&self, topic: &TopicName, end: &Cursor) -> bool {
        let feed = self.sources.feed_of(topic);
        let cursor = feed.and_then(|(feed, id)| feed.fanout.lock().cursor(id));
        let read = &self.service().read;
        let topics = &self.service().topics;
        cursor.is_none_or(|it| {
            if it.topic() == end.topic() {
                it.has_reached(end)
            } else if topics.has_no_topic(&it) {
                // The cursor's topic does not exist, so the session has not started to read the current topic of that
                // name.
                topics.has_no_topic(end)
            } else {
                !read.ids_ahead_of(it.topic()).contains(&end.topic())
            }
        })
    }
}

//! Lets operators list and delete sessions and retained messages.
//!
//! Inspecting sessions never creates a log or a topic. Only the modules `names` and `follow`, which act as MQTT
//! clients, may do so.
//!
//! In gossip mode a session has two copies: one in the local log of its node, and one at its coordinator in the
//! cluster.

mod bulk;
mod deletion;
mod follow;
mod lists;
mod names;
mod position;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use broker_api::error::{MqttError, Outage};
use broker_api::{ReadMode, ReadStart, is_unresolved};
use broker_coordinator::LOCAL_PARTITION;
use futures_util::future::BoxFuture;
use model::{Mode, PartitionIndex, Timestamp, TopicName};
use mqtt::coordinator::{COORDINATORS, Reply, Request, SessionSummary};
use mqtt::limits::{LIST_BYTES_MAX, LIST_MAX};
use mqtt::presence::ConnectionInfo;
use mqtt::{ByteString, ClientId, StoredSession, Subscription};
use tokio::time::{Instant, timeout, timeout_at};
use wire::Cursor;

pub use self::bulk::MqttBulkDeletion;
pub use self::follow::{MqttEvent, MqttFilterStream};
pub use self::lists::{MqttRetainedList, MqttRetainedScope, MqttSessionList};
pub use self::names::{MqttPublish, MqttRecord, MqttRetainedDeletion};
use crate::route::partition_of;
use crate::{Mqtt, MqttActivityStats};

/// The time that an operator's request waits for a coordinator or a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The request timeout on a node without a majority. It is shorter because such a node rarely gets a reply.
const CUT_OFF_TIMEOUT: Duration = Duration::from_secs(1);

/// A session as it was last stored. A connected client may have advanced since.
#[derive(Debug, Clone)]
pub struct MqttSession {
    pub summary: SessionSummary,
    pub info: ConnectionInfo,
    pub will_name: Option<ByteString>,
    /// The session's subscriptions, sorted by filter and truncated to the limits of a list.
    pub subscriptions: Vec<Arc<Subscription>>,
    /// The number of in-flight publishes to the client.
    pub outgoing: usize,
    /// The number of the client's QoS 2 messages that wait for PUBREL.
    pub incoming: usize,
    /// For each topic, the number of offsets after the session's cursor, if known.
    pub lags: Vec<(TopicName, Option<u64>)>,
}

/// The MQTT metrics of one node.
#[derive(Debug, Clone)]
pub struct MqttStats {
    pub connections: usize,
    pub sessions: usize,
    pub local_sessions: usize,
    pub lagging_subscribers: usize,
    pub retained_messages: usize,
    pub delivery_bytes: usize,
    pub received: u64,
    pub sent: u64,
    pub unnamed: u64,
    pub missed: u64,
    pub subscriptions: usize,
    pub bytes_received: u64,
    pub bytes_sent: u64,
    pub events_dropped: u64,
    pub activity: MqttActivityStats,
}

#[derive(Debug)]
struct SessionCopy {
    session: Box<StoredSession>,
    is_local: bool,
}

impl Mqtt {
    pub fn describe_session(
        &self,
        client: ClientId,
    ) -> BoxFuture<'_, Result<MqttSession, MqttError>> {
        Box::pin(async move {
            check_length(&client)?;
            let (copies, outage) = self.copies_of(&client).await;
            let latest = copies.into_iter().max_by_key(|it| {
                self.precedence(&SessionSummary::of(&client, &it.session), it.is_local)
            });
            let session = latest.ok_or_else(|| missing(outage))?.session;

            let until = Instant::now() + REQUEST_TIMEOUT;
            let mut lags = Vec::new();
            for (topic, cursor) in &session.progress.cursors {
                let lag = timeout_at(until, self.lag_of(topic, cursor)).await;
                lags.push((topic.clone(), lag.ok().flatten()));
            }

            let id = session.header.connection;
            let in_cluster = self.connection_info(partition_of(&client), &client, id);
            let info = (in_cluster.await).merged(self.own_info(LOCAL_PARTITION, &client, id));
            let will = session.header.will.as_ref();
            Ok(MqttSession {
                summary: SessionSummary::of(&client, &session),
                info,
                will_name: will.map(|it| it.message.name.clone()),
                subscriptions: first_subscriptions(&session),
                outgoing: session.progress.outgoing.len(),
                incoming: session.progress.received.len(),
                lags,
            })
        })
    }

    pub fn stats(&self) -> MqttStats {
        let sessions_in = |index: PartitionIndex| {
            let coordinator = self.coordinators.get(index);
            coordinator.map_or(0, |it| it.query(|table| table.count()))
        };
        MqttStats {
            connections: self.connections.count(),
            sessions: (0..COORDINATORS).map(PartitionIndex).map(sessions_in).sum(),
            local_sessions: sessions_in(LOCAL_PARTITION),
            lagging_subscribers: self.feeds.lagging(),
            retained_messages: self.retained.messages(),
            delivery_bytes: self.meter.used(),
            received: self.counts.received.load(Relaxed),
            sent: self.counts.sent.load(Relaxed),
            unnamed: self.counts.unnamed.load(Relaxed),
            missed: self.counts.missed.load(Relaxed),
            subscriptions: self.connections.totals().1,
            bytes_received: self.system.received.bytes.load(Relaxed),
            bytes_sent: self.system.sent.bytes.load(Relaxed),
            events_dropped: self.events.dropped.load(Relaxed),
            activity: self.activity.stats(),
        }
    }

    /// Returns the session's copies from this node's local log and from the cluster. If either did not respond, also
    /// returns the reason.
    async fn copies_of(&self, client: &ClientId) -> (Vec<SessionCopy>, Option<Outage>) {
        let mut copies = Vec::new();
        let mut outage = None;
        for index in [LOCAL_PARTITION, partition_of(client)] {
            let is_local = index == LOCAL_PARTITION;
            let request = Request::Export(client.clone());
            match self.call_if_exists(index, request).await {
                Ok(Reply::Session(session)) if !session.header.is_tombstone() => {
                    copies.push(SessionCopy { session, is_local });
                }
                Ok(_) => {}
                Err(why) => outage = Some(why),
            }
        }

        let is_only_local = copies.iter().all(|it| it.is_local) && outage.is_none();
        if is_only_local
            && copies.iter().any(|it| !it.session.header.is_online())
            && !self.discard_ended(vec![client.clone()]).await.is_empty()
        {
            copies.clear();
        }
        (copies, outage)
    }

    /// Ranks the copies of a session. The copy with the latest connection wins. In a tie, the local copy wins if that
    /// connection is to this node, and the cluster's copy wins otherwise.
    fn precedence(&self, summary: &SessionSummary, is_local: bool) -> (Timestamp, bool) {
        let is_own = summary.node == self.node.id();
        (summary.connected_at, is_local == is_own)
    }

    /// Calls a coordinator with a short timeout. The reply is `Missing` if the coordinator's log does not exist.
    async fn call_if_exists(
        &self,
        index: PartitionIndex,
        request: Request,
    ) -> Result<Reply, Outage> {
        if !self.has_log(index) {
            return Ok(Reply::Missing);
        }
        let (limit, why) = if index == LOCAL_PARTITION || self.node.cluster.has_majority() {
            (REQUEST_TIMEOUT, Outage::LeaderTimeout)
        } else {
            (CUT_OFF_TIMEOUT, Outage::NoMajority)
        };
        let replied = timeout(limit, self.call(index, request)).await;
        replied.map_err(|_| why)?
    }

    /// Returns the number of offsets between a cursor and the end of its topic.
    ///
    /// Returns `None` for a gossip topic, whose offsets can have large gaps, and for a cursor that is still in a
    /// predecessor of the topic.
    async fn lag_of(&self, topic: &TopicName, cursor: &Cursor) -> Option<u64> {
        if self.topics.by_name(topic)?.mode() != Mode::Leader {
            return None;
        }
        let end = self
            .read
            .resolve(topic, ReadStart::Latest, ReadMode::Passive, None);
        let end = end.await.ok().filter(|it| it.topic() == cursor.topic())?;
        let lags = end.positions().iter().map(|(partition, end)| {
            let at = cursor.position(*partition).unwrap_or_default();
            (!is_unresolved(*end)).then(|| end.since(at))
        });
        lags.sum()
    }
}

fn first_subscriptions(session: &StoredSession) -> Vec<Arc<Subscription>> {
    let mut bytes = 0;
    let first = session.subscriptions.values().take_while(|it| {
        let has_room = bytes < LIST_BYTES_MAX;
        bytes += it.filter.as_str().len();
        has_room
    });
    first.take(LIST_MAX).cloned().collect()
}

/// Rejects a text that is too long for any MQTT packet, before the text is copied for each coordinator.
fn check_length(text: &str) -> Result<(), MqttError> {
    u16::try_from(text.len())
        .map(drop)
        .map_err(|_| MqttError::TooLong)
}

/// Returns the error for a session of which no copy was found.
fn missing(outage: Option<Outage>) -> MqttError {
    outage.map_or(MqttError::UnknownSession, MqttError::from)
}

//! Creates the topic that claims `$SYS/events/#`, and publishes events to it. All of this runs in the background, so no
//! client waits for it.
//!
//! A coordinator publishes the connects and disconnects of its sessions. Each node publishes its own refusals.

mod repeats;

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::TopicError;
use broker_api::{NewTopic, Publish, TopicSettings};
use broker_coordinator::LOCAL_PARTITION;
use broker_partitions::node::{Node, until_catalog_change};
use login::MQTT_EVENTS_FILTER;
use model::{Mode, Record, TopicName};
use mqtt::RefusalReason;
use mqtt::presence::{Event, RefusalEvent};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::repeats::UnconfirmedClients;
use crate::coordinator::Coordinator;
use crate::store::remove_stored;
use crate::topics::{RETENTION, new_topic};
use crate::{Mqtt, refusal};

const TOPIC: &str = "mqtt-events";
const RETENTION_BYTES: u64 = 256 << 20;
/// The segment size of the events topic. It is small, because retention deletes only whole segments.
const SEGMENT_BYTES: u64 = 8 << 20;
const WAITING_REFUSALS_MAX: usize = 256;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct ClientEvents {
    pub(crate) dropped: AtomicU64,
    refusals: Mutex<Vec<Record>>,
    has_refusals: Notify,
    unconfirmed: UnconfirmedClients,
}

/// Returns true if the topic for events exists, or is about to be created.
pub(crate) fn are_wanted(node: &Node) -> bool {
    node.options.mqtt_events || events_topic(node).is_some()
}

impl Mqtt {
    /// Runs the node-wide background work for events. Each coordinator has its own background work in addition.
    pub(crate) async fn maintain_events(&self) {
        tokio::join!(
            self.activity.report_omissions(),
            self.provide_events_topic(),
            self.publish_refusals(),
            self.confirm_states()
        );
    }

    pub(crate) async fn publish_events(&self, coordinator: &Coordinator) -> Infallible {
        loop {
            let events = coordinator.track(|it| it.queue.next_batch());
            if events.is_empty() {
                coordinator.has_events.notified().await;
                continue;
            }
            let records = events.iter().map(Event::to_record).collect();
            Box::pin(self.append_events(records)).await;
            if coordinator.index() == LOCAL_PARTITION {
                self.watch_states(&events);
            }
        }
    }

    pub(crate) fn queue_refusal(&self, refusal: &RefusalEvent<'_>) {
        if !are_wanted(&self.node) {
            return;
        }
        let record = refusal.to_record(self.node.id(), self.node.time());
        let mut waiting = self.events.refusals.lock();
        if waiting.len() < WAITING_REFUSALS_MAX {
            waiting.push(record);
            self.events.has_refusals.notify_one();
        } else {
            self.events.dropped.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn has_unpublished_events(&self) -> bool {
        let all = self.coordinators.all();
        all.iter()
            .any(|it| it.track(|it| it.queue.unpublished() > 0))
    }

    /// Returns the memory that the waiting events of one coordinator may take.
    pub(crate) fn event_bytes_max(&self) -> usize {
        self.node.options.memory.sessions / 32
    }

    async fn publish_refusals(&self) {
        loop {
            self.events.has_refusals.notified().await;
            let records = std::mem::take(&mut *self.events.refusals.lock());
            Box::pin(self.append_events(records)).await;
        }
    }

    /// Appends event records, and retries until they are stored or permanently refused.
    async fn append_events(&self, mut records: Vec<Record>) {
        while !records.is_empty() && are_wanted(&self.node) {
            let Some(topic) = events_topic(&self.node) else {
                until_catalog_change(&*self.node.cluster, RETRY_PAUSE).await;
                continue;
            };
            if let Err(why) = self.access.check_confinement(&topic) {
                return self.drop_events(records.len(), &why.to_string());
            }
            let published = self
                .publish_round(Publish::new(&topic, records.clone()), false)
                .await;
            let Err(error) = remove_stored(published, &mut records, |_, _| {}) else {
                return;
            };
            let refused = refusal(error.code(), error);
            if refused.reason != RefusalReason::Unavailable {
                return self.drop_events(records.len(), &refused.text);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn drop_events(&self, count: usize, why: &str) {
        if self.events.dropped.fetch_add(count as u64, Relaxed) == 0 {
            tracing::warn!(%why, "could not publish MQTT events; hark_mqtt_events_dropped_total counts them");
        }
    }

    /// Creates the topic for events once it is needed, and keeps its mode up to date.
    ///
    /// A hub creates it only when the first client connects, so that all nodes of a new cluster have joined and can
    /// hold the topic's replicas. An edge node does not wait for a client, because it may be offline by then.
    async fn provide_events_topic(&self) {
        if !self.node.options.mqtt_events {
            return;
        }
        let mut applied = self.topics.applied.watcher();
        let mut last_error = None;
        loop {
            let has_refusals = self.activity.stats().refusals.iter().any(|it| it.2 > 0);
            let is_needed = self.is_in_use() || has_refusals || self.node.cluster.is_edge();
            if is_needed && self.node.can_propose() {
                let error = Box::pin(self.align_events_topic()).await.err();
                if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                    tracing::warn!(topic = %TOPIC, %error, "could not set up the topic for MQTT events");
                }
                last_error = error;
            }
            let is_done = last_error.is_none() && events_topic(&self.node).is_some();
            let pause = if is_done { CHECK_INTERVAL } else { RETRY_PAUSE };
            let _ = timeout(pause, applied.changed()).await;
        }
    }

    /// Creates the topic for events. It becomes a gossip topic if `mqtt` is one, so that an isolated node can publish
    /// to it.
    async fn align_events_topic(&self) -> Result<(), TopicError> {
        let mode = if self.works_alone() {
            Mode::Gossip
        } else {
            Mode::Leader
        };
        let Some(name) = events_topic(&self.node) else {
            return self.create_events_topic(mode).await;
        };
        let topic = self.topics.by_name(&name);
        if mode == Mode::Gossip && topic.is_some_and(|it| it.mode() == Mode::Leader) {
            (self.topics.switch_mode(&name, mode, None, Permit::Node)).await?;
        }
        Ok(())
    }

    async fn create_events_topic(&self, mode: Mode) -> Result<(), TopicError> {
        let Ok(name) = TOPIC.parse::<TopicName>() else {
            return Ok(());
        };
        let new = NewTopic {
            mqtt_filter: Some(MQTT_EVENTS_FILTER.to_owned()),
            settings: TopicSettings {
                retention: Some(RETENTION),
                retention_bytes: Some(RETENTION_BYTES),
                segment_bytes: Some(SEGMENT_BYTES),
                max_message_bytes: Some(model::limits::BATCH_BYTES_DEFAULT),
            },
            ..new_topic(name, mode)
        };
        let Err(error) = self.topics.create_topic(new, Permit::Node).await else {
            return Ok(());
        };
        // Another node may have created the topic first. Wait for this node's catalog to show it.
        sleep(RETRY_PAUSE).await;
        events_topic(&self.node).map(drop).ok_or(error)
    }
}

fn events_topic(node: &Node) -> Option<TopicName> {
    let catalog = node.catalog();
    let mut claims = catalog.mqtt_claims_touching(|it| it.as_str() == MQTT_EVENTS_FILTER);
    claims.next().map(|(topic, _)| topic.clone())
}

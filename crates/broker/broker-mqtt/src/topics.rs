//! The topics behind MQTT names. Creates the default topic and the companion topics for retained messages, and tracks
//! which topics claim which names.

use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::NewTopic;
use broker_api::error::{PermissionError, TopicError};
use broker_partitions::node::Node;
use broker_partitions::topic::Topic;
use catalog::Catalog;
use model::{Mode, TopicId, TopicName};
use mqtt::{DEFAULT_TOPIC, LinkOrder, Refusal, Routes};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use wire::Cursor;
use wire::mqtt::companion_of;

use crate::rights::Rights;
use crate::route::RETRY_INTERVAL;
use crate::{Mqtt, refusal};

/// The retention of the default MQTT topic, unless the node is configured with a default retention.
pub(crate) const RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum time that a subscription waits for other nodes to learn that this node stores a gossip topic.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
const ALIGN_INTERVAL: Duration = Duration::from_secs(30);
const ALIGN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The cached routes, with the catalog from which they were built.
#[derive(Debug)]
pub(crate) struct RouteCache(Mutex<(Arc<Catalog>, Arc<Routes>)>);

/// The order of each topic's predecessors and successors, as this node's catalog has it.
#[derive(Debug)]
pub(crate) struct CatalogLinkOrder(pub(crate) Arc<Node>);

impl LinkOrder for CatalogLinkOrder {
    fn generation_of(&self, link: TopicId) -> usize {
        let catalog = self.0.catalog();
        if catalog.topic_by_id(link).is_some() {
            return catalog.ids_of(link).len();
        }

        // A cursor in a deleted link, or in none, reads the topic from its first record, so it sorts first. Any other
        // unknown link must be newer than this node's catalog, so it sorts last.
        let is_gone = catalog.is_deleted(link) || link == Cursor::awaiting().topic();
        if is_gone { 0 } else { usize::MAX }
    }
}

impl RouteCache {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        #[expect(clippy::expect_used, reason = "the name is a valid constant")]
        let default = DEFAULT_TOPIC.parse().expect("a topic name");
        let claims = catalog.mqtt_claims();
        Self(Mutex::new((
            Arc::clone(catalog),
            Arc::new(Routes { default, claims }),
        )))
    }
}

impl Mqtt {
    pub(crate) fn routes(&self) -> Arc<Routes> {
        let catalog = self.node.catalog();
        let mut cached = self.routes.0.lock();
        if !cached.0.shares_mqtt_claims_with(&catalog) {
            let default = cached.1.default.clone();
            let claims = catalog.mqtt_claims();
            *cached = (catalog, Arc::new(Routes { default, claims }));
        }
        Arc::clone(&cached.1)
    }

    /// Returns true if the default MQTT topic is in gossip mode, or will be created in it. This node must then be able
    /// to serve its clients without the cluster, so it keeps their sessions in its local log.
    pub(crate) fn works_alone(&self) -> bool {
        let topic = self.topics.by_name(&self.routes().default);
        topic.map_or(self.node.options.default_mode, |it| it.mode()) == Mode::Gossip
    }

    /// Returns the largest message size that any topic with MQTT names accepts.
    pub(crate) fn message_bytes_max(&self) -> usize {
        let routes = self.routes();
        let limit = |name| Some(self.topics.by_name(name)?.max_message_bytes());
        let of_new_topic = self.node.options.topic_defaults.max_message_bytes;
        let default = limit(&routes.default)
            .or(of_new_topic)
            .unwrap_or(model::limits::BATCH_BYTES_DEFAULT);
        routes
            .claims
            .iter()
            .filter_map(|(name, _)| limit(name))
            .fold(default, usize::max)
    }

    /// Returns a topic that a client may use. Creates the default topic if it is missing. Also creates the topic's
    /// companion, if the cluster can currently commit that change.
    pub(crate) async fn topic_to_use(
        &self,
        name: &TopicName,
        rights: &Rights,
    ) -> Result<Arc<Topic>, Refusal> {
        let topic = self.topics.by_name(name);
        if let Some(topic) =
            topic.filter(|it| self.companion(&it.name).is_some() || !self.node.can_propose())
        {
            return Ok(topic);
        }
        let create = Box::pin(async {
            let _creating = self.creating.lock().await;
            let topic = self.find_or_create(name, rights).await?;
            if self.node.can_propose()
                && let Err(error) = self.align_companion(&topic).await
            {
                tracing::warn!(topic = %name, %error, "could not create the topic for retained MQTT messages");
            }
            Ok(topic)
        });
        let created = timeout(CREATE_TIMEOUT, create).await;
        let created =
            created.unwrap_or_else(|_| self.topics.topic(name).map_err(|_| no_majority()));
        created.map_err(|error| refusal(error.code(), error))
    }

    /// Returns a topic's companion, if it exists. Also returns `None` on an edge node that is confined to other topics,
    /// because the hubs would never answer its reads.
    pub(crate) fn companion(&self, topic: &TopicName) -> Option<Arc<Topic>> {
        let name = companion_of(topic)?;
        self.access.check_confinement(&name).ok()?;
        self.topics.by_name(&name)
    }

    /// Permanently subscribes this node to a gossip topic and its companion, so that the node has their messages when
    /// it is cut off.
    pub(crate) async fn keep_stored(&self, topic: &Topic) {
        let gossip = &self.read.gossip;
        if topic.mode() == Mode::Gossip {
            let companion = self.companion(&topic.name).map(|it| it.name.clone());
            let names = [topic.name.clone()].into_iter().chain(companion);
            let names = Vec::from_iter(names.filter(|it| !gossip.has_subscription(it)));
            if !names.is_empty() {
                let subscribe = Box::pin(gossip.change_subscriptions(self.node.id(), &names, true));
                if let Ok(Err(error)) = timeout(ANNOUNCE_TIMEOUT, subscribe).await {
                    tracing::warn!(topic = %topic.name, %error, "could not subscribe this node for its MQTT clients");
                }
            }
        }
    }

    /// Makes all connections recheck their rights and routes whenever those change.
    pub(crate) async fn follow_catalog(&self) {
        let mut seen = self.node.catalog();
        let mut applied = self.topics.applied.watcher();
        let mut access = self.access.changes();
        loop {
            let has_access_changed = tokio::select! {
                biased;
                _ = access.changed() => true,
                _ = applied.changed() => false,
            };
            let catalog = self.node.catalog();
            if has_access_changed || !seen.shares_mqtt_claims_with(&catalog) {
                self.connections.mark_outdated();
                // Pause between rechecks, so that a script that adds many users does not keep all connections busy.
                sleep(RETRY_INTERVAL).await;
            }
            seen = catalog;
        }
    }

    /// Keeps each companion topic in the mode of its main topic, and repairs it. Once MQTT is in use, also creates the
    /// missing companions. Only the controller does this.
    pub(crate) async fn align_companions(&self) {
        let mut applied = self.topics.applied.watcher();
        let mut pause = ALIGN_INTERVAL;
        loop {
            let _ = timeout(pause, applied.changed()).await;
            sleep(RETRY_INTERVAL).await;
            pause = ALIGN_INTERVAL;
            if !self.node.is_controller() {
                continue;
            }
            let routes = self.routes();
            let claiming = routes.claims.iter().map(|(name, _)| name);
            let names = claiming.chain([&routes.default]);
            let names = names.filter(|it| self.is_in_use() || self.companion(it).is_some());
            for topic in Vec::from_iter(names.filter_map(|it| self.topics.by_name(it))) {
                let _creating = self.creating.lock().await;
                if let Err(error) = self.align_companion(&topic).await {
                    tracing::debug!(topic = %topic.name, %error, "could not adapt the topic for retained MQTT messages");
                    pause = ALIGN_RETRY_INTERVAL;
                }
            }
        }
    }

    async fn find_or_create(
        &self,
        name: &TopicName,
        rights: &Rights,
    ) -> Result<Arc<Topic>, TopicError> {
        let options = &self.node.options;
        let should_create = self.topics.by_name(name).is_none()
            && name.as_str() == DEFAULT_TOPIC
            && self.topics.would_create(name);
        if should_create {
            if !rights.may_create(name) {
                let denied = PermissionError::AutoCreate(Box::new(name.clone()));
                return self
                    .topics
                    .find_topic(name)
                    .await
                    .map_err(|error| match error {
                        TopicError::Unknown(_) => TopicError::Denied(denied),
                        error => error,
                    });
            }

            if options.default_mode == Mode::Gossip && !self.node.can_propose() {
                return self.topics.topic_to_publish(name, Permit::Node).await;
            }

            let mut new = new_topic(name.clone(), options.default_mode);
            let has_default = options.topic_defaults.retention.is_some();
            new.settings.retention = (!has_default).then_some(RETENTION);
            unless_exists(self.topics.create_topic(new, Permit::Node).await)?;
        }

        self.topics.find_topic(name).await
    }

    async fn align_companion(&self, topic: &Topic) -> Result<(), TopicError> {
        let Some(name) = companion_of(&topic.name) else {
            return Ok(());
        };
        let Some(companion) = self.topics.by_name(&name) else {
            let new = NewTopic {
                replication_factor: topic.copies().copies,
                ..new_topic(name.clone(), topic.mode())
            };
            unless_exists(self.topics.create_companion(topic, new).await)?;
            return self.topics.find_topic(&name).await.map(drop);
        };
        if companion.mode() != topic.mode() {
            let partitions = (topic.mode() == Mode::Leader).then_some(1);
            self.topics
                .switch_mode(&name, topic.mode(), partitions, Permit::Node)
                .await?;
        }
        let companion = self.topics.topic(&name)?;
        self.topics.repair_companion(&companion).await
    }
}

/// Returns the definition of a topic. In leader mode it has one partition, because applications rely on the order
/// across names.
pub(crate) fn new_topic(name: TopicName, mode: Mode) -> NewTopic {
    NewTopic {
        mode,
        partitions: (mode == Mode::Leader).then_some(1),
        ..NewTopic::named(name)
    }
}

fn unless_exists<T>(created: Result<T, TopicError>) -> Result<(), TopicError> {
    match created {
        Ok(_) | Err(TopicError::Exists(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

const fn no_majority() -> TopicError {
    TopicError::Unavailable(broker_api::error::Outage::NoMajority)
}

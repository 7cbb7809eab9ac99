//! The names and subscriptions of all nodes.
//!
//! Each node is the only writer of its own [`NodeProfile`], so the copy with the highest version is the current one,
//! and no majority is needed. Every node stores all profiles in `hark.db`, and so also has the profiles of nodes that
//! are down.

mod listeners;
mod messages;
mod names;
mod profile;
pub mod rpc;
mod sharing;

use std::collections::HashMap;
use std::sync::Arc;

use broker_api::error::{Corruption, LimitExceeded, OpenError, TopicError};
use broker_partitions::node::Node;
use broker_partitions::revision::RevisionCounter;
use broker_remote::RpcClient;
use model::limits::TOPICS_AWAITED_MAX;
use model::{NodeId, TopicName};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::Notify;

use self::listeners::Listeners;
pub use self::messages::with_node_names;
pub use self::names::{NodeIdSyntax, NodeNames};
pub use self::profile::NodeProfile;
use self::sharing::PeerExchange;

#[derive(Debug)]
pub struct NodeDirectory {
    node: Arc<Node>,
    remote: RpcClient,
    profiles: Mutex<SortedMap<NodeId, Arc<NodeProfile>>>,
    /// Held from reading a profile until its replacement is stored.
    write_lock: tokio::sync::Mutex<()>,
    peers: Mutex<HashMap<NodeId, PeerExchange>>,
    changed: Notify,
    /// Advances whenever an attempt to send profiles to another node ends, successfully or not.
    deliveries: RevisionCounter,
    listeners: Listeners,
}

impl NodeDirectory {
    /// Loads the stored profiles, and gives this node's profile the configured name.
    pub async fn open(node: Arc<Node>, remote: RpcClient) -> Result<Arc<Self>, OpenError> {
        let stored = node.metadata.run(|it| Ok((it.profiles()?, it.awaited()?)));
        let (stored, awaited) = stored.await.map_err(|error| {
            let error = TopicError::from(error);
            OpenError::Corrupt(Corruption::Unreadable(format!(
                "reading node profiles in hark.db: {error}"
            )))
        })?;

        let mut profiles = SortedMap::new();
        for bytes in stored {
            match NodeProfile::from_stored(bytes) {
                Ok(profile) => drop(profiles.insert(profile.node, Arc::new(profile))),
                Err(error) => {
                    tracing::warn!(%error, "ignoring an unreadable node profile in hark.db");
                }
            }
        }

        let me = node.id();
        let before = profiles
            .get(&me)
            .cloned()
            .unwrap_or_else(|| Arc::new(NodeProfile::empty(me)));
        let own = profile_at_startup(&before, node.options.node_name.clone(), awaited);

        let directory = Self {
            profiles: Mutex::new(profiles),
            write_lock: tokio::sync::Mutex::default(),
            peers: Mutex::default(),
            changed: Notify::new(),
            deliveries: RevisionCounter::default(),
            listeners: Listeners::default(),
            node,
            remote,
        };

        if own != *before
            && let Err(error) = directory.save(vec![own.clone()]).await
        {
            // Only warn. The next boot derives the same profile again, so a full disk need not prevent startup.
            tracing::warn!(%error, "cannot store the name of this node");
            directory.profiles.lock().insert(me, Arc::new(own));
        }

        directory.update_names_in_messages();
        Ok(Arc::new(directory))
    }

    pub fn own(&self) -> Arc<NodeProfile> {
        let me = self.node.id();
        let own = self.profiles.lock().get(&me).cloned();
        own.unwrap_or_else(|| Arc::new(NodeProfile::empty(me)))
    }

    pub fn names(&self) -> NodeNames {
        let names = names_in(&self.registered());
        NodeNames::new(self.node.catalog(), names)
    }

    /// Changes this node's profile, and returns once the change is on disk.
    pub async fn update(&self, change: impl FnOnce(&mut NodeProfile)) -> Result<(), TopicError> {
        let _lock = self.write_lock.lock().await;
        let before = self.own();
        let mut after = NodeProfile::clone(&before);
        change(&mut after);
        if after == *before {
            return Ok(());
        }
        if after.awaited().count() > TOPICS_AWAITED_MAX.max(before.awaited().count()) {
            return Err(TopicError::TooMany(LimitExceeded::AwaitedSubscriptions));
        }
        after.version = before.version.saturating_add(1);
        self.save(vec![after]).await
    }

    pub async fn receive(&self, received: Vec<NodeProfile>) -> Result<(), TopicError> {
        let _lock = self.write_lock.lock().await;
        let me = self.node.id();
        let newer = received.into_iter().filter_map(|profile| {
            if profile.node == me {
                return merge_own_profile(&self.own(), profile);
            }
            let known = self.profiles.lock().get(&profile.node).map(|it| it.version);
            (Some(profile.version) > known).then_some(profile)
        });
        let newer: Vec<NodeProfile> = newer.filter(|it| it.version > 0).collect();
        if newer.is_empty() {
            return Ok(());
        }
        newer.iter().for_each(|it| self.warn_of_duplicate_name(it));
        self.save(newer).await
    }

    pub fn registered(&self) -> Vec<Arc<NodeProfile>> {
        let catalog = self.node.catalog();
        let profiles = self.profiles.lock();
        let registered = catalog.nodes().filter_map(|node| profiles.get(&node.id));
        registered.cloned().collect()
    }

    async fn save(&self, profiles: Vec<NodeProfile>) -> Result<(), TopicError> {
        let rows = Vec::from_iter(profiles.iter().map(|it| (it.node, it.to_stored())));
        let own = profiles.iter().find(|it| it.node == self.node.id());
        let awaited = own.map(|own| Vec::from_iter(own.awaited().map(|(to, it)| (to, it.clone()))));
        let metadata = &self.node.metadata;
        metadata
            .run(move |it| it.save_profiles(&rows, awaited.as_deref()))
            .await?;
        let profiles = profiles.into_iter().map(|it| (it.node, Arc::new(it)));
        self.profiles.lock().extend(profiles);
        self.update_names_in_messages();
        self.changed.notify_one();
        Ok(())
    }

    fn update_names_in_messages(&self) {
        if self.node.options.names_nodes_in_messages {
            let profiles = self.profiles.lock();
            messages::set_names(names_in(profiles.values()));
        }
    }

    fn warn_of_duplicate_name(&self, other: &NodeProfile) {
        let known = self.profiles.lock().get(&other.node).cloned();
        let is_new_name = known.is_none_or(|known| known.name != other.name);
        if let Some(name) = &other.name
            && is_new_name
            && other.node != self.node.id()
            && !self.node.catalog().is_removed(other.node)
            && other.name == self.node.options.node_name
        {
            tracing::warn!(
                "node {} has the same name as this node, '{name}'; use their ids, or restart one with another --node-name",
                other.node
            );
        }
    }
}

fn names_in<'a>(
    profiles: impl IntoIterator<Item = &'a Arc<NodeProfile>>,
) -> SortedMap<NodeId, String> {
    let profiles = profiles.into_iter();
    SortedMap::from_iter(profiles.filter_map(|it| Some((it.node, it.name.clone()?))))
}

/// Returns this node's profile at startup: the stored one, updated with the configured name and with `awaited`.
///
/// `awaited` is the table in `hark.db` of subscriptions that wait for their topic or node. An earlier release may have
/// changed that table without updating the profile.
fn profile_at_startup(
    stored: &NodeProfile,
    name: Option<String>,
    awaited: Vec<(NodeId, TopicName)>,
) -> NodeProfile {
    let mut own = NodeProfile {
        name,
        ..stored.clone()
    };
    own.subscriptions.retain(|_, id| id.is_some());
    own.pending.clear();
    for (node, topic) in awaited {
        if node == own.node {
            own.subscriptions.entry(topic).or_default();
        } else {
            own.pending.insert((node, topic));
        }
    }
    own.version = own.version.saturating_add(u64::from(own != *stored));
    own
}

/// Merges another node's copy of this node's profile into the local profile. This is for a copy that is at least as new
/// as the local one, as after a disk replacement.
fn merge_own_profile(own: &NodeProfile, mut copy: NodeProfile) -> Option<NodeProfile> {
    if copy.version < own.version || copy == *own {
        return None;
    }
    copy.version = copy.version.saturating_add(1);
    copy.name.clone_from(&own.name);
    copy.subscriptions.extend(own.subscriptions.clone());
    copy.pending.extend(own.pending.clone());
    Some(copy)
}

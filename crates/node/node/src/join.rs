//! Cluster entry: a node founds a cluster, joins one, or registers again with the cluster that it belongs to.
//!
//! A *boot* is one process of a node, from its start to its exit. Every boot must be *registered*, that is, recorded in
//! the catalog through Raft. A *probe* asks a peer for its identity and for the addresses that it knows.

mod checks;
mod client;
mod defaults;
mod formation;
pub(crate) mod id_offer;
pub(crate) mod messages;
mod peer_ports;
mod probing;
mod search;
pub(crate) mod service;
mod sources;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use control::{Control, ControlError, JoinSettings};
use model::NodeId;
use node_net::join_progress::JoinProgress;
use node_net::transport::PeerLinks;
use serde::Serialize;
use sorted::SortedSet;
use system::SystemClock;
use tokio::time::Instant;

use self::client::{JoinClient, ask_for_id};
use self::defaults::TopicDefaults;
use self::formation::FormationRules;
use self::id_offer::{IdOffer, IdRequest};
use self::messages::{Candidate, ProbeRequest};
use self::peer_ports::PeerPortCache;
pub(crate) use self::search::SharedFormation;
use self::search::{ClusterSearch, SearchOutcome};
use self::sources::PeerSources;
use crate::error::Result;
use crate::plan::NodePlan;
use crate::ports::NodeAddresses;
use crate::{PeerAddress, discovery, encryption};

/// Interval at which a restarted member announces its address to peers until it is registered.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between a running node's repeated probes of its peers.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// Time after which a registered node reports that it still lacks the catalog.
const CATALOG_REPORT_DELAY: Duration = Duration::from_secs(5);
/// The fewest voters that tolerate a failure.
const VOTERS_FOR_FAILOVER: usize = 3;
const VOTERS_TIMEOUT: Duration = Duration::from_secs(3);
const VOTERS_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for connecting to a peer to learn the identity that it presents in the handshake.
pub(crate) const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum JoinOutcome {
    Founded,
    Joined,
    /// The node was already a member, and has restarted.
    Resumed,
}

/// Registers this process (boot) of the node with its cluster.
#[derive(Debug)]
pub(crate) struct ClusterJoin {
    pub control: Control,
    pub links: PeerLinks,
    /// The state machine that decides whether to found or join a cluster. `None` if the node was already a member when
    /// it started.
    pub formation: Option<Arc<SharedFormation>>,
    pub progress: JoinProgress,
    pub sources: PeerSources,
    ports: PeerPortCache,
    defaults: TopicDefaults,
    introduction: JoinSettings,
    /// The node's name in the peers file, if the cluster may choose its id.
    name: Option<String>,
    /// The node id in this node's certificate, if the certificate is valid for exactly one id.
    certified_id: Option<NodeId>,
    address: PeerAddress,
    /// The time at which a majority of the voters first responded during this boot.
    majority_since: OnceLock<Instant>,
    on_wait: fn(&str),
}

impl ClusterJoin {
    pub(crate) fn new(
        node: &NodePlan,
        own: &NodeAddresses,
        control: &Control,
        links: &PeerLinks,
        clock: SystemClock,
        on_wait: fn(&str),
    ) -> Self {
        let plan = &node.cluster;
        let discovery = |service| discovery::Client::new(service, &own.addresses);
        let sources = PeerSources {
            list: plan.peers.clone(),
            discovery: plan.discovery.clone().map(discovery),
        };
        let rules = FormationRules {
            bootstrap: plan.bootstrap,
            joins_only: plan.is_edge || plan.is_invited_to_cluster,
            may_stand_alone: sources.may_stand_alone(),
        };

        let mut join = Self {
            control: control.clone(),
            links: links.clone(),
            formation: None,
            progress: JoinProgress::new((!plan.is_edge).then(|| own.peer.clone())),
            sources,
            ports: PeerPortCache::default(),
            defaults: TopicDefaults::of(&node.broker),
            introduction: JoinSettings {
                id: plan.wanted,
                site: plan.site,
                addresses: own.addresses.clone(),
                rack: plan.rack.clone(),
            },
            name: (plan.entry.as_ref())
                .filter(|_| plan.is_id_tentative)
                .map(|entry| entry.name.clone()),
            certified_id: None,
            address: own.peer.clone(),
            majority_since: OnceLock::new(),
            on_wait,
        };

        if control.identity().member.is_none() {
            let formation = SharedFormation::new(join.request(), rules, Arc::new(clock));
            join.formation = Some(Arc::new(formation));
        }
        join
    }

    pub(crate) fn with_certified_id(self, certified_id: Option<NodeId>) -> Self {
        Self {
            certified_id,
            ..self
        }
    }

    /// Returns true if the node is new and has configured peers or a discovery service, so that it must wait for them
    /// before it can serve.
    pub(crate) fn seeks_first_peers(&self) -> bool {
        let has_sources = !self.sources.list.is_empty() || self.sources.discovery.is_some();
        self.formation.is_some() && has_sources
    }

    /// Waits, without a timeout, until this boot is registered and appears in the local catalog. Fails if the cluster
    /// rejects the node.
    pub(crate) async fn run(&self) -> Result<JoinOutcome> {
        let entry = match &self.formation {
            Some(formation) => self.search(Arc::clone(formation)).await?,
            None => self.resume().await?,
        };
        self.wait_for_catalog().await?;
        self.progress.set_registered();
        Ok(entry)
    }

    /// Waits briefly until the controller has promoted three nodes of a new cluster to voters. Otherwise all nodes could
    /// report that they are ready while the cluster still depends on its founder alone.
    pub(crate) async fn wait_for_voters(&self) {
        let is_due = || {
            let catalog = self.control.view();
            let status = self.control.status();
            let hubs = catalog.hubs().filter(|it| !it.fenced).count();
            hubs >= VOTERS_FOR_FAILOVER
                && (status.voters.len() < VOTERS_FOR_FAILOVER || !status.stable)
        };
        let began = Instant::now();
        let is_new_hub = self.formation.is_some() && !self.control.is_edge();
        while is_new_hub && is_due() && began.elapsed() < VOTERS_TIMEOUT {
            tokio::time::sleep(VOTERS_POLL_INTERVAL).await;
        }
    }

    /// Returns a function that describes what the node is waiting for, for clients that connect before it has a
    /// cluster.
    pub(crate) fn waits_for(&self) -> impl Fn() -> String + Clone + use<> {
        let formation = self.formation.clone();
        let control = self.control.clone();
        let connection = self.progress.waits_for_peers();
        move || match &formation {
            Some(_) if control.identity().member.is_some() => connection.clone(),
            Some(formation) => formation.waits_for(),
            None => "its cluster".to_owned(),
        }
    }

    /// Returns whether the cluster knows this data directory. Waits until a member answers.
    pub(crate) async fn is_known(&self) -> bool {
        let request = IdRequest::of_directory(self.control.identity().storage);
        loop {
            for peer in self.configured_peers().await {
                if let Ok(offer) = ask_for_id(self.links.peers(), &peer, &request).await {
                    return matches!(offer, IdOffer::Member(_));
                }
            }
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    async fn resume(&self) -> Result<JoinOutcome> {
        let mut reported = String::new();
        if self.control.view().nodes().count() <= 1 {
            self.wait_for_duplicates(&mut reported).await?;
        }
        let mut announcing = std::pin::pin!(self.announce());
        loop {
            let registered = tokio::select! {
                registered = self.control.register(&self.introduction) => registered,
                failure = &mut announcing => return Err(failure),
            };
            match registered {
                Ok(_) => return Ok(JoinOutcome::Resumed),
                Err(ControlError::Unavailable(why)) => self.report_waiting(&why, &mut reported),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Waits until no other process uses a copy of this data directory. A single voter must check this itself, because
    /// it would approve its own registration at once.
    async fn wait_for_duplicates(&self, reported: &mut String) -> Result {
        let mut known = self.probe_round(SortedSet::new()).await?;
        while self.progress.has_duplicate() {
            self.report_waiting("both would agree with themselves", reported);
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
            known = self.probe_round(known).await?;
        }
        Ok(())
    }

    async fn search(&self, formation: Arc<SharedFormation>) -> Result<JoinOutcome> {
        let registration = self.control.registration(&self.introduction).await?;
        let client = JoinClient {
            peers: self.links.peers().clone(),
            ports: self.ports.clone(),
            probe_request: self.request(),
            id_request: self
                .name
                .clone()
                .map(|it| IdRequest::new(it, &registration)),
            certified_id: self.certified_id,
            registration,
        };
        let search = ClusterSearch::new(formation, Arc::new(client), self.sources.clone());
        match search.run(self.on_wait).await? {
            SearchOutcome::Founder => self.found().await,
            SearchOutcome::Joined(outcome) => {
                let joined = self.control.joined(&outcome).await;
                Ok(joined.map(|()| JoinOutcome::Joined)?)
            }
        }
    }

    fn request(&self) -> ProbeRequest {
        let identity = self.control.identity();
        ProbeRequest {
            who: Candidate {
                wanted: identity.node().or(self.introduction.id),
                storage: identity.storage,
            },
            address: self.address.clone(),
        }
    }

    async fn found(&self) -> Result<JoinOutcome> {
        let peers = self.configured_peers();
        encryption::check_founder(&self.control, self.links.peers(), peers).await?;
        let mut reported = String::new();
        let mut founded = self.control.found(&self.introduction).await;
        while let Err(ControlError::Unavailable(why)) = founded {
            self.report_waiting(&why, &mut reported);
            founded = self.control.register(&self.introduction).await;
        }
        founded?;
        if let Some(member) = self.control.identity().member {
            tracing::info!(cluster = %member.cluster, "founded a cluster");
        }
        Ok(JoinOutcome::Founded)
    }

    /// Logs a failed registration attempt, and calls `on_wait` if the blocking condition has changed.
    fn report_waiting(&self, why: &str, reported: &mut String) {
        let me = self.control.identity().node();
        let voters = self.control.status().voters;
        let waits_for = me.and_then(|me| self.progress.waits_for(me, &voters));
        let waits_for = waits_for.unwrap_or_else(|| "the cluster".to_owned());
        // Being away is normal for an edge node.
        if !self.links.is_edge() || reported.is_empty() {
            tracing::warn!(waits_for, why, "not registered yet");
        }
        if *reported != waits_for {
            (self.on_wait)(&waits_for);
            *reported = waits_for;
        }
    }

    /// Waits until the local catalog contains this boot. If that takes long, also probes the peers: a node that was
    /// removed just after joining gets no catalog updates, and learns of its removal only from their rejections.
    async fn wait_for_catalog(&self) -> Result {
        let mine = self.control.identity().node();
        let boot = self.control.boot();
        let mut views = self.control.watch();
        let seen = views.wait_for(|catalog| {
            let node = mine.and_then(|id| catalog.node(id));
            node.is_some_and(|node| node.boot == boot)
        });

        let probing = async {
            // An edge node gets the catalog only after it has found the hubs, and connected to them.
            if !self.control.is_edge() {
                tokio::time::sleep(ANNOUNCE_INTERVAL).await;
            }
            self.announce().await
        };
        let reporting = async {
            tokio::time::sleep(CATALOG_REPORT_DELAY).await;
            (self.on_wait)(&self.progress.waits_for_peers());
            std::future::pending().await
        };

        tokio::select! {
            never = reporting => never,
            // Ignore errors: the wait fails only if Raft has shut down, which the next call to Raft reports.
            _ = seen => Ok(()),
            failure = probing => Err(failure),
        }
    }
}

//! The configuration of a node, with defaults applied and files read.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker::BrokerOptions;
use catalog::Encryption;
use door::TrustedProxy;
use door_http::{HostName, Origin};
use listener::{FixedReply, Tls, TransportOptions};
use login::Secret;
use model::{NodeId, Site};
use peer::port_lookup;
use seglog::Sealer;

use crate::storage::Engine;
use crate::{KafkaListener, ListenAddress, PeerAddress, discovery};

/// The default and minimum of `--failure-timeout`: the time for which a node may be silent without counting as failed.
pub const FAILURE_TIMEOUT_DEFAULT: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub struct NodePlan {
    pub data: PathBuf,
    pub http: ListenAddress,
    /// The client address to advertise. By default it is derived from `http`.
    pub advertised_http: Option<PeerAddress>,
    /// The ports for Kafka clients besides `http`.
    pub kafka: Vec<KafkaListener>,
    /// The ports for MQTT clients besides `http`.
    pub mqtt: Vec<ListenAddress>,
    /// The host names that clients may use in requests.
    pub hosts: Vec<HostName>,
    pub origins: Vec<Origin>,
    pub serves_console: bool,
    pub trusted_proxies: Vec<TrustedProxy>,
    /// The proxies that may send a PROXY protocol header.
    pub proxy_protocol: Vec<TrustedProxy>,
    pub access: AccessPlan,
    pub engine: Engine,
    pub name: String,
    pub sealer: Option<Arc<Sealer>>,
    /// True if the node may join without an encryption key (`sealer`) although other nodes encrypt their records.
    pub allows_unencrypted: bool,
    /// The settings that a new node should have in common with this one. `/status` reports them.
    pub shared_settings: Vec<String>,
    /// The time for which another node may be silent without counting as failed.
    pub failure_timeout: Duration,
    pub cluster: ClusterPlan,
    pub broker: BrokerOptions,
}

impl NodePlan {
    pub(crate) const fn encryption(&self) -> Encryption {
        match (&self.sealer, self.allows_unencrypted) {
            (Some(_), _) => Encryption::On,
            (None, true) => Encryption::Waived,
            (None, false) => Encryption::Off,
        }
    }

    pub(crate) fn transport_options(&self, peer_bind: SocketAddr) -> TransportOptions {
        TransportOptions {
            proxies: self.proxy_protocol.clone(),
            tls: self.access.tls.clone(),
            fixed_reply: (!self.cluster.is_edge).then(|| FixedReply {
                request: port_lookup::REQUEST,
                response: port_lookup::client_response(peer_bind),
            }),
        }
    }

    /// Returns the grace period that is added to every timeout after which a silent node counts as failed.
    pub(crate) const fn failure_grace(&self) -> Duration {
        self.failure_timeout.saturating_sub(FAILURE_TIMEOUT_DEFAULT)
    }

    /// Returns the plan of a single node on free loopback ports, for running a node inside a test.
    pub fn standalone(data: &Path) -> Self {
        let any_port = ListenAddress::Ip(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        Self {
            data: data.to_owned(),
            http: any_port.clone(),
            advertised_http: None,
            kafka: Vec::new(),
            mqtt: Vec::new(),
            hosts: Vec::new(),
            origins: Vec::new(),
            serves_console: true,
            trusted_proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            access: AccessPlan::default(),
            engine: Engine::Log,
            name: "node".to_owned(),
            sealer: None,
            allows_unencrypted: false,
            shared_settings: Vec::new(),
            failure_timeout: FAILURE_TIMEOUT_DEFAULT,
            cluster: ClusterPlan {
                wanted: None,
                is_id_tentative: false,
                entry: None,
                site: Site::EVERYWHERE,
                peers: Vec::new(),
                discovery: None,
                bootstrap: false,
                is_edge: false,
                is_invited_to_cluster: false,
                bind: any_port,
                bind_source: BindSource::PeerAddress,
                advertise: None,
                rack: None,
                directory: None,
            },
            broker: BrokerOptions::default(),
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct AccessPlan {
    pub tls: Option<Tls>,
    /// The `ca.crt` that `hark init` puts next to the certificate, if it exists.
    pub authority: Option<PathBuf>,
    pub requires_login: bool,
    /// The name and password of the administrator to add if the cluster has no users.
    pub first_user: Option<(String, Secret)>,
}

/// The node's identity in the cluster, and the ways in which it finds its peers.
#[derive(Debug)]
pub struct ClusterPlan {
    pub wanted: Option<NodeId>,
    /// True if `wanted` is only derived from the position of the node's name in the peers file. An id from the data
    /// directory, the certificate or the cluster takes precedence over it.
    pub is_id_tentative: bool,
    pub entry: Option<PeersEntry>,
    /// The range from which the cluster may assign an id.
    pub site: Site,
    /// The configured peers, not yet resolved.
    pub peers: Vec<PeerAddress>,
    pub discovery: Option<discovery::DiscoveryClient>,
    pub bootstrap: bool,
    /// True for an edge node, which only makes outgoing connections. `bind` is then used only to identify the node.
    pub is_edge: bool,
    /// True if the node's cluster already exists, so that the node must not found a new one.
    pub is_invited_to_cluster: bool,
    pub bind: ListenAddress,
    pub bind_source: BindSource,
    /// The host to advertise. By default it is the host in `bind`.
    pub advertise: Option<String>,
    pub rack: Option<String>,
    /// The directory with the node's certificate and the cluster key.
    pub directory: Option<PathBuf>,
}

/// The setting from which the address of the peer port comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BindSource {
    /// The peer port is not configured, so a free port may be used if the default one is in use.
    Default,
    PeerAddress,
    /// The node's entry in the peers file. That address need not belong to a local interface.
    PeersFile,
    /// The value of `--advertise`. That address need not belong to a local interface either.
    Advertise,
}

/// The entry of the peers file that `--id` names.
#[derive(Debug, Clone)]
pub struct PeersEntry {
    pub file: PathBuf,
    pub name: String,
    pub address: PeerAddress,
    /// The other entries of the file.
    pub others: Vec<(String, PeerAddress)>,
}

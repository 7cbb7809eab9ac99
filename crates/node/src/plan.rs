//! The configuration of a node, with defaults applied and files read.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker::BrokerOptions;
use catalog::Encryption;
use door::TrustedProxy;
use door_http::{HostName, Origin};
use listener::Tls;
use login::Secret;
use model::{NodeId, Site};
use peer::Security;
use seglog::Sealer;

use crate::error::{Result, StartError};
use crate::storage::Engine;
use crate::{KafkaListener, ListenAddress, PeerAddress, discovery};

#[derive(Debug)]
pub struct NodePlan {
    pub data: PathBuf,
    pub http: ListenAddress,
    /// The client address to advertise. By default it is derived from `http`.
    pub advertised_http: Option<PeerAddress>,
    /// The ports for Kafka clients besides `http`.
    pub kafka: Vec<KafkaListener>,
    /// The host names that clients may use in requests.
    pub hosts: Vec<HostName>,
    pub origins: Vec<Origin>,
    pub serves_console: bool,
    pub trusted_proxies: Vec<TrustedProxy>,
    pub access: AccessPlan,
    pub engine: Engine,
    pub name: String,
    pub sealer: Option<Arc<Sealer>>,
    /// True if the node may join without `sealer` although other nodes encrypt.
    pub allows_unencrypted: bool,
    /// The settings that a new node should share, for `/status`.
    pub shared_settings: Vec<String>,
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

    /// Returns the plan of a single node on free loopback ports, for running a node inside a test.
    pub fn standalone(data: &Path) -> Self {
        let any_port = ListenAddress::Ip(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        Self {
            data: data.to_owned(),
            http: any_port.clone(),
            advertised_http: None,
            kafka: Vec::new(),
            hosts: Vec::new(),
            origins: Vec::new(),
            serves_console: true,
            trusted_proxies: Vec::new(),
            access: AccessPlan::default(),
            engine: Engine::Log,
            name: "node".to_owned(),
            sealer: None,
            allows_unencrypted: false,
            shared_settings: Vec::new(),
            cluster: ClusterPlan {
                wanted: None,
                site: Site::EVERYWHERE,
                peers: Vec::new(),
                discovery: None,
                bootstrap: false,
                bind: any_port,
                may_change_port: false,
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
    /// The range from which the cluster may assign an id.
    pub site: Site,
    /// The configured peers, not yet resolved.
    pub peers: Vec<PeerAddress>,
    pub discovery: Option<discovery::Service>,
    pub bootstrap: bool,
    pub bind: ListenAddress,
    /// True if `bind` is only the default, so that a free port may replace it when it is in use.
    pub may_change_port: bool,
    /// The host to advertise. By default it is the host in `bind`.
    pub advertise: Option<String>,
    pub rack: Option<String>,
    /// The directory with the node's certificate and the cluster key.
    pub directory: Option<PathBuf>,
}

impl ClusterPlan {
    /// Loads the certificate and cluster key, and checks that the certificate belongs to this node.
    ///
    /// A new node without a configured id adopts the id in its certificate, because peers would reject any other.
    pub fn load_security(&mut self, registered: Option<NodeId>) -> Result<Security> {
        let Some(directory) = self.directory.clone() else {
            return Ok(Security::loopback());
        };
        let (known, site) = (registered.or(self.wanted), self.site);
        let security = Security::load(&directory, known)?;
        let Some(certified) = security.node() else {
            return Ok(security);
        };
        match known {
            Some(id) if id != certified => Err(StartError::CertificateOfOtherNode {
                directory,
                certified,
                id,
            }),
            None if !site.contains(certified) => {
                Err(StartError::CertificateOutsideSite { certified, site })
            }
            _ => {
                self.wanted.get_or_insert(certified);
                Ok(security)
            }
        }
    }
}

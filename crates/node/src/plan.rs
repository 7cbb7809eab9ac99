//! The configuration of a node, with defaults applied and files read.

use std::path::PathBuf;
use std::sync::Arc;

use broker::BrokerOptions;
use door::TrustedProxy;
use door_http::{HostName, Origin};
use listener::Tls;
use login::Secret;
use model::{NodeId, Site};
use peer::Security;
use seglog::Sealer;

use crate::error::{Result, StartError};
use crate::storage::Engine;
use crate::{ListenAddress, PeerAddress, discovery};

/// Everything that is decided before anything is opened.
#[derive(Debug)]
pub struct NodePlan {
    /// Where all its files are.
    pub data: PathBuf,
    /// Where the HTTP door is.
    pub http: ListenAddress,
    /// Where clients are told that it is, unless that follows from where it listens.
    pub advertised_http: Option<PeerAddress>,
    /// Names by which clients may call it.
    pub hosts: Vec<HostName>,
    /// Other sites whose pages may use it.
    pub origins: Vec<Origin>,
    /// Proxies whose `X-Forwarded-For` it believes.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// Its certificates, and who may come in.
    pub access: AccessPlan,
    /// What keeps the records.
    pub engine: Engine,
    /// Its name.
    pub name: String,
    /// What encrypts records at rest; none when they lie in clear.
    pub sealer: Option<Arc<Sealer>>,
    /// Who it is among other nodes, and how it finds them.
    pub cluster: ClusterPlan,
    /// How the broker behaves.
    pub broker: BrokerOptions,
}

/// TLS and login settings of the client port.
#[derive(Debug, Clone, Default)]
pub struct AccessPlan {
    pub tls: Option<Tls>,
    /// The `ca.crt` that `hark init` puts next to the certificate, if it exists.
    pub authority: Option<PathBuf>,
    pub requires_login: bool,
    /// The name and password of the administrator to add if the cluster has no users.
    pub first_user: Option<(String, Secret)>,
}

/// Who a node is to be among others, and how it finds them.
#[derive(Debug)]
pub struct ClusterPlan {
    /// The id that it was told to have.
    pub wanted: Option<NodeId>,
    /// Where it may be given one.
    pub site: Site,
    /// Others, as written.
    pub peers: Vec<PeerAddress>,
    /// The URL of a service that knows others.
    pub discovery: Option<discovery::Service>,
    /// Whether it founds a cluster without waiting for silent peers.
    pub bootstrap: bool,
    /// Where it listens for others.
    pub bind: ListenAddress,
    /// Whether another port will do when that one is taken: nobody chose it.
    pub takes_any_port: bool,
    /// The host under which it is reached, unless that is where it listens.
    pub advertise: Option<String>,
    /// What breaks together with it.
    pub rack: Option<String>,
    /// Where its certificate and the cluster key are.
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

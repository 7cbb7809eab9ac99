//! What all doors on one port share: the listener with its budgets, the login of a request, and following a topic.
//!
//! A door turns a request into a [`Visitor`], and gets a [`Door`] with that client's rights.

mod counters;
mod forwarded;
mod read_options;
mod refusal;
mod subscription;
mod visitor;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use broker::{AccessError, Caller, Client, LoginMode, Principal, Share};
use futures_util::future::BoxFuture;
use listener::{Budget, LimitError, Limits, Listener, Readers, Service, Tls};
use model::Timestamp;
use parking_lot::Mutex;
use tls::Report;
use tokio::net::TcpListener;

pub use counters::RequestCounter;
pub use forwarded::{TrustedProxy, forwarded_client};
pub use read_options::{ReadOptions, parse_start};
pub use refusal::{Details, Refusal};
pub use subscription::{Item, Member, Subscription, cost};
pub use visitor::Visitor;

/// The node as one request sees it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Door {
    shared: Arc<Shared>,
    client: Arc<Client>,
}

#[derive(Debug)]
struct Shared {
    name: String,
    address: SocketAddr,
    listener: Listener,
    node_certificates: OnceLock<Arc<Report>>,
    budget: Budget,
    readers: Readers,
    share: Share,
    request_counters: Mutex<Vec<Arc<RequestCounter>>>,
    trusted_proxies: Vec<TrustedProxy>,
    logins_missing: AtomicU64,
}

impl Door {
    /// The door of the node with this name, which listens on this address.
    pub fn new(name: String, address: SocketAddr, client: Client, listener: Listener) -> Self {
        Self::behind(Vec::new(), name, address, client, listener)
    }

    /// Creates a door that takes the addresses of clients from these proxies.
    pub fn behind(
        trusted_proxies: Vec<TrustedProxy>,
        name: String,
        address: SocketAddr,
        client: Client,
        listener: Listener,
    ) -> Self {
        let budget = Budget::new(&listener);
        let shared = Arc::new(Shared {
            readers: Readers::new(listener.limits().connections_max),
            share: Share::of(budget.memory().answers.clone()),
            request_counters: Mutex::default(),
            logins_missing: AtomicU64::new(0),
            trusted_proxies,
            node_certificates: OnceLock::new(),
            name,
            address,
            listener,
            budget,
        });
        let client = Arc::new(client);
        Self { shared, client }
    }

    /// Includes the certificates for other nodes in the warnings and the expiry.
    #[must_use]
    pub fn with_node_certificates(self, report: Arc<Report>) -> Self {
        self.shared.node_certificates.get_or_init(|| report);
        self
    }

    /// Serves `port` until `shutdown` completes.
    ///
    /// Then the port closes, waiting reads are answered with `shutting_down`, streams end, and requests under way may finish
    /// within the drain timeout. The broker stays open.
    pub async fn serve(
        self,
        port: TcpListener,
        service: Arc<impl Service>,
        shutdown: impl Future<Output = ()>,
    ) {
        tracing::info!(address = %self.shared.address, "the door for clients is open");
        tokio::select! {
            () = self.listener().accept(&port, service) => {}
            () = shutdown => {}
        }
        drop(port);
        self.listener().close().await;
    }

    /// The door of a client that can be let in without waiting, which nearly every one is.
    pub fn enter_now(&self, visitor: &Visitor) -> Option<Self> {
        let principal = self
            .client
            .recognise(&visitor.proof, Some(visitor.address.ip()))?;
        Some(self.of(visitor, principal))
    }

    /// Checks a client's login, and gives the door with its rights.
    pub async fn enter(&self, visitor: &Visitor) -> Result<Self, AccessError> {
        let principal = self
            .client
            .log_in(&visitor.proof, Some(visitor.address.ip()));
        Ok(self.of(visitor, principal.await?))
    }

    /// Counts a request that was admitted without a login, and then refused because its operation needs one.
    pub fn count_missing_login(&self) {
        if self.client.caller().principal.user().is_none() {
            self.shared.logins_missing.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the refused logins that the broker does not count: missing ones, and certificates that TLS has refused.
    pub fn logins_refused(&self) -> u64 {
        self.shared.logins_missing.load(Ordering::Relaxed) + self.listener().certificates_refused()
    }

    /// The broker, with the rights of the request's caller.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The node's name in answers.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Time, memory and connections for clients.
    pub fn limits(&self) -> &Limits {
        self.listener().limits()
    }

    /// The connections.
    pub fn listener(&self) -> &Listener {
        &self.shared.listener
    }

    /// The memory for requests and answers.
    pub fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    /// The slots for clients that wait.
    pub fn readers(&self) -> &Readers {
        &self.shared.readers
    }

    /// About how much a reader takes at once: less while many clients have yet to take their answers.
    pub fn share(&self) -> &Share {
        &self.shared.share
    }

    /// Whether clients use TLS, as every API says it.
    pub fn tls_mode(&self) -> &'static str {
        Tls::mode(self.listener().tls())
    }

    /// What the operator should know about the protection of this port.
    pub fn warnings(&self) -> Vec<String> {
        let is_exposed = !self.shared.address.ip().is_loopback();
        let has_proxy = !self.shared.trusted_proxies.is_empty();
        let (tls, now) = (self.listener().tls(), self.client.now());
        let exposure = match self.client.login_mode() {
            LoginMode::Off if is_exposed || has_proxy => Some(
                "other machines can reach this address, and there is no login: all of them can read and write \
                 everything. Add the first user with `hark user add NAME --admin`",
            ),
            _ if (is_exposed || has_proxy) && self.client.is_open_to_takeover() => Some(
                "other machines can reach this address, and a rule lets clients without a login change users and \
                 rules. See `hark acl list anonymous`",
            ),
            _ if is_exposed && tls.is_none() => Some(
                "other machines can reach this address, and there is no TLS: their passwords and tokens travel in \
                 clear. Use --tls-cert and --tls-key",
            ),
            _ => None,
        };
        let exposure = exposure.map(str::to_owned);
        let certificates = self.certificates().flat_map(|it| it.warnings(now));
        exposure.into_iter().chain(certificates).collect()
    }

    /// Returns the earliest expiry of the node's certificates and authorities, for clients and for other nodes.
    pub fn certificates_expire(&self) -> Option<Timestamp> {
        self.certificates().filter_map(|it| it.expires()).min()
    }

    /// Waits for a read in one of the slots for readers, unless the door closes first.
    pub async fn wait_for_records<T>(&self, read: BoxFuture<'_, T>) -> Result<T, LimitError> {
        self.unless_closing(self.readers().wait(read)).await?
    }

    /// The result of `wait`, or a refusal if the door closes first.
    pub async fn unless_closing<F: Future>(&self, wait: F) -> Result<F::Output, LimitError> {
        tokio::select! {
            biased;
            result = wait => Ok(result),
            () = self.listener().closing() => Err(LimitError::Closing),
        }
    }

    fn certificates(&self) -> impl Iterator<Item = Arc<Report>> {
        let for_clients = self.listener().tls().map(|tls| tls.server.report());
        let for_nodes = self.shared.node_certificates.get().cloned();
        for_clients.into_iter().chain(for_nodes)
    }

    fn of(&self, visitor: &Visitor, principal: Principal) -> Self {
        let client = self.client.for_caller(Caller {
            principal,
            address: Some(visitor.address),
            agent: visitor.agent.clone(),
            deadline: None,
        });
        Self {
            shared: Arc::clone(&self.shared),
            client: Arc::new(client),
        }
    }
}

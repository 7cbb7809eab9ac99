//! The protocol-neutral part of all doors: the listener and its budgets, authentication, subscriptions and errors.
//!
//! A door turns a request into an [`IncomingClient`], authenticates it, and gets a [`Door`] with that client's rights.
//! It reports failures as a [`Refusal`].
//!
//! The streams of one topic share a read and its encodings (`subscription/feed.rs`). Readers that filter by key go
//! through `filtered.rs`, and wait in `filtered/feed.rs`. See `docs/decisions/2026-12-30-shared-reads.md` and
//! `docs/decisions/2027-01-02-key-filters.md`.
//!
//! # A new door
//! A door for another protocol implements `listener::Service`, authenticates with [`Door`], and calls the
//! `broker::Client` that it gets. It maps each `ErrorClass` to a status of its protocol, and maps an `ErrorCode`
//! separately only where the status of its class does not fit.

mod connections;
mod counters;
mod feeds;
mod fields;
mod filtered;
mod forwarded;
mod last_records;
mod read_options;
mod reader_memory;
mod refusal;
pub mod round;
mod subscription;
mod tenants;
mod transaction;
mod visitor;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use broker::{
    AccessError, Caller, Client, CursorCommit, LeaseAnswer, LeaseResult, LoginMode, MultiCommit,
    MultiCursor, Principal, ReadAllowance, ReadMode,
};
use futures_util::future::BoxFuture;
use listener::{Budget, LimitError, Limits, Listener, ReaderSlots, Service, Tls, UserBudgets};
use model::Timestamp;
use parking_lot::Mutex;
use quota::Tenant;
use tls::CertificateReport;
use tokio::net::TcpListener;

pub use connections::ListenerConnections;
pub use counters::RequestCounter;
pub use fields::{
    millis, parse_cursor, parse_read_cursor, parse_start, session_timeout, take_limit, wait_time,
};
pub use filtered::{FILTER_IN_GROUP, key_filter};
pub use forwarded::forwarded_client;
pub use last_records::LastRecords;
pub use listener::TrustedProxy;
pub use read_options::ReadOptions;
pub use reader_memory::{ReaderMemory, ReaderTopics};
pub use refusal::{Refusal, RefusalDetails};
pub use subscription::{Delivery, Encoding, MemberSettings, Subscription, memory_cost};
pub use transaction::{RequestedMessage, TransactionReceipts};
pub use visitor::{IncomingClient, listed_name};

/// A handle to the node, with the rights of one client. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Door {
    shared: Arc<DoorState>,
    client: Arc<Client>,
    /// The memory budget of the client's user. Before a login, it is the budget that all unauthenticated clients share.
    /// `None` in a cluster without users.
    budget: Option<Arc<Budget>>,
}

/// The ports that clients can use besides the door's main address.
#[derive(Debug, Clone, Default)]
pub struct ExtraPorts {
    pub addresses: Vec<SocketAddr>,
    /// A warning for each port that could not be opened.
    pub warnings: Vec<String>,
}

#[derive(Debug)]
struct DoorState {
    name: String,
    address: SocketAddr,
    listener: Listener,
    node_certificates: OnceLock<Arc<CertificateReport>>,
    extra_ports: OnceLock<ExtraPorts>,
    budgets: UserBudgets,
    readers: ReaderSlots,
    share: ReadAllowance,
    feeds: subscription::Feeds,
    key_feeds: filtered::KeyFeeds,
    reading_members: Arc<reader_memory::ActiveMembers>,
    request_counters: Mutex<Vec<Arc<RequestCounter>>>,
    trusted_proxies: Vec<TrustedProxy>,
    logins_missing: AtomicU64,
}

impl Door {
    pub fn new(name: String, address: SocketAddr, client: Client, listener: Listener) -> Self {
        Self::behind(Vec::new(), name, address, client, listener)
    }

    /// Creates a door that trusts the client addresses which these proxies forward.
    pub fn behind(
        trusted_proxies: Vec<TrustedProxy>,
        name: String,
        address: SocketAddr,
        client: Client,
        listener: Listener,
    ) -> Self {
        let budget = Budget::new(&listener);
        let before_login = budget.for_user();
        let shared = Arc::new(DoorState {
            readers: ReaderSlots::new(listener.limits().connections_max),
            share: ReadAllowance::of(budget.memory().answers.clone()),
            reading_members: Arc::default(),
            feeds: subscription::Feeds::default(),
            key_feeds: filtered::KeyFeeds::default(),
            request_counters: Mutex::default(),
            logins_missing: AtomicU64::new(0),
            trusted_proxies,
            node_certificates: OnceLock::new(),
            extra_ports: OnceLock::new(),
            name,
            address,
            listener,
            budgets: UserBudgets::new(budget),
        });
        Self {
            shared,
            client: Arc::new(client),
            budget: Some(before_login),
        }
    }

    /// Includes the node-to-node certificates in [`Self::warnings`] and [`Self::certificates_expire`].
    #[must_use]
    pub fn with_node_certificates(self, report: Arc<CertificateReport>) -> Self {
        self.shared.node_certificates.get_or_init(|| report);
        self
    }

    /// Includes these ports in [`Self::warnings`].
    #[must_use]
    pub fn with_extra_ports(self, ports: ExtraPorts) -> Self {
        self.shared.extra_ports.get_or_init(|| ports);
        self
    }

    /// Serves `port` until `shutdown` completes.
    ///
    /// At shutdown the port closes, long polls fail with `shutting_down`, streams end, and requests in flight get the
    /// drain timeout to finish. The broker stays open.
    pub async fn serve(
        self,
        port: TcpListener,
        service: Arc<impl Service>,
        shutdown: impl Future<Output = ()>,
    ) {
        tracing::info!(address = %self.shared.address, "listening for clients");
        tokio::select! {
            () = self.listener().accept(&port, service) => {}
            () = shutdown => {}
        }
        drop(port);
        self.listener().close().await;
    }

    /// Authenticates a client without waiting. Returns `None` if the login fails or has to wait. The caller must then
    /// use [`Self::authenticate`], which also reports the error.
    pub fn authenticate_now(&self, visitor: &IncomingClient) -> Option<Self> {
        let principal = self
            .client
            .recognise(&visitor.proof, Some(visitor.address.ip()))?;
        let (door, tenant) = self.of(visitor, principal);
        door.admit_now(&visitor.activity, tenant).then_some(door)
    }

    pub async fn authenticate(&self, visitor: &IncomingClient) -> Result<Self, AccessError> {
        let principal = self
            .client
            .log_in(&visitor.proof, Some(visitor.address.ip()));
        let (door, tenant) = self.of(visitor, principal.await?);
        door.admit_as(&visitor.activity, tenant)
            .await
            .map(|()| door)
    }

    /// Returns a door for a client that has not logged in, for protocols that log in after the connection has opened.
    #[must_use]
    pub fn anonymous(&self, visitor: &IncomingClient) -> Self {
        self.of(visitor, Principal::default()).0
    }

    /// Returns a door for the same client, with `agent` as the name that the client reports for itself.
    #[must_use]
    pub fn with_agent(&self, agent: Option<Arc<str>>) -> Self {
        self.for_caller(Caller {
            agent,
            ..self.client.caller().clone()
        })
    }

    /// Returns a door whose reads never subscribe this node to a gossip topic: they see only locally stored records.
    #[must_use]
    pub fn passive(&self) -> Self {
        self.for_caller(Caller {
            read_mode: ReadMode::Passive,
            ..self.client.caller().clone()
        })
    }

    /// Counts an anonymous request that was refused because its operation needs a login.
    pub fn count_missing_login(&self) {
        if self.client.caller().principal.user().is_none() {
            self.shared.logins_missing.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the number of failed logins that never reached the broker: missing credentials and rejected client
    /// certificates.
    pub fn logins_refused(&self) -> u64 {
        self.shared.logins_missing.load(Ordering::Relaxed) + self.listener().certificates_refused()
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn name(&self) -> &str {
        &self.shared.name
    }

    pub fn limits(&self) -> &Limits {
        self.listener().limits()
    }

    pub fn listener(&self) -> &Listener {
        &self.shared.listener
    }

    pub fn budget(&self) -> &Arc<Budget> {
        (self.budget.as_ref()).unwrap_or_else(|| self.shared.budgets.without_users())
    }

    /// Returns the approximate byte limit of one read. It shrinks while many responses wait for slow clients.
    pub fn share(&self) -> &ReadAllowance {
        &self.shared.share
    }

    /// Returns the TLS mode as the status APIs name it.
    pub fn tls_mode(&self) -> &'static str {
        Tls::mode(self.listener().tls())
    }

    /// Returns warnings for the operator: an exposed or closed port, problems with certificates, encryption or token
    /// issuers, a full budget, or an unfinished restore.
    pub fn warnings(&self) -> Vec<String> {
        let extra = self.shared.extra_ports.get().cloned().unwrap_or_default();
        let mut addresses = extra.addresses.iter().chain([&self.shared.address]);
        let is_exposed = addresses.any(|it| !it.ip().is_loopback());
        let has_proxy = !self.shared.trusted_proxies.is_empty() || self.listener().has_proxies();
        let tls = self.listener().tls();
        let now = self.client.now();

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
        exposure
            .into_iter()
            .chain(certificates)
            .chain(self.client.encryption_warning())
            .chain(self.client.issuer_warnings())
            .chain(self.budget_warnings())
            .chain(extra.warnings)
            .chain(self.client.restore_warning())
            .collect()
    }

    /// Returns the earliest expiry among the node's client-facing and node-to-node certificates, including CAs.
    pub fn certificates_expire(&self) -> Option<Timestamp> {
        self.certificates().filter_map(|it| it.expires()).min()
    }

    /// Commits the positions in `cursor` as the offsets of a consumer group. The cursor may cover one topic or several.
    pub async fn commit(
        &self,
        group: String,
        consumer: Option<String>,
        cursor: &str,
    ) -> Result<(), Refusal> {
        let committed = if MultiCursor::is_kind_of(cursor) {
            self.client.commit_topics(MultiCommit {
                group,
                consumer,
                cursor: cursor.parse()?,
            })
        } else {
            self.client.commit(CursorCommit {
                group,
                consumer,
                cursor: parse_cursor(cursor)?,
            })
        };
        Ok(committed.await?)
    }

    /// Applies a queue worker's ack, nack, extend or reject to its leases, and returns one result for each lease.
    ///
    /// If every lease is refused, the whole call fails, so that a client with a single lease cannot overlook the
    /// failure.
    pub async fn answer(&self, answer: LeaseAnswer) -> Result<Vec<LeaseResult>, Refusal> {
        let results = self.client.answer(answer).await?;
        match results.first() {
            Some(&Err(error)) if results.iter().all(Result::is_err) => Err(error.into()),
            _ => Ok(results),
        }
    }

    /// Runs a long poll, counting it against the limit on waiting readers. Fails if shutdown begins first.
    pub async fn wait_for_records<T>(&self, read: BoxFuture<'_, T>) -> Result<T, LimitError> {
        let read = self.shared.readers.wait(self.client.tenant(), read);
        self.unless_closing(read).await?
    }

    pub async fn unless_closing<F: Future>(&self, wait: F) -> Result<F::Output, LimitError> {
        tokio::select! {
            biased;
            result = wait => Ok(result),
            () = self.listener().closing() => Err(LimitError::Closing),
        }
    }

    fn feeds(&self) -> &subscription::Feeds {
        &self.shared.feeds
    }

    fn certificates(&self) -> impl Iterator<Item = Arc<CertificateReport>> {
        let for_clients = self.listener().tls().map(|tls| tls.server.report());
        let for_nodes = self.shared.node_certificates.get().cloned();
        for_clients.into_iter().chain(for_nodes)
    }

    fn of(&self, visitor: &IncomingClient, principal: Principal) -> (Self, Tenant) {
        visitor
            .activity
            .set_sender(principal.user(), visitor.agent.as_deref());
        // A client with the node's own token (the owner) is not a user, so it has no user name to look up a budget by.
        // It gets a separate budget under the empty name, so that it is still served while a user exhausts the memory.
        let owner = principal.is_owner().then_some("");
        let client = Arc::new(self.client.for_caller(Caller {
            principal,
            address: Some(visitor.address),
            agent: visitor.agent.clone(),
            ..Caller::default()
        }));
        let shared = Arc::clone(&self.shared);
        let tenant = client.tenant();
        let budget = tenant.name().or(owner).map(|it| shared.budgets.of(it));
        let door = Self {
            shared,
            client,
            budget,
        };
        (door, tenant)
    }

    fn for_caller(&self, caller: Caller) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            client: Arc::new(self.client.for_caller(caller)),
            budget: self.budget.clone(),
        }
    }
}

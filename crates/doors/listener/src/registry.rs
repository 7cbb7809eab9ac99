//! The open connections of a listener, with the details that let an operator identify each client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use quota::{Quota, QuotaHolding, Tenant};
use sorted::SortedMap;
use tokio::sync::SetOnce;
use tokio::time::Instant;

/// The maximum length of a stored user agent. The client chooses that text, so only its beginning is kept.
const AGENT_BYTES_MAX: usize = 128;

#[derive(Debug, Default)]
pub(crate) struct Registry(Mutex<(u64, SortedMap<u64, Arc<Activity>>)>);

/// The traffic of one connection, and the sender of its latest request.
#[derive(Debug)]
pub struct Activity {
    id: u64,
    pub client: SocketAddr,
    pub opened: Instant,
    pub is_encrypted: bool,
    pub(crate) received: AtomicU64,
    pub(crate) sent: AtomicU64,
    sender: Mutex<ClientInfo>,
    /// The listener's start time. All its connections use it as time zero of the clock for rate limits.
    epoch: Instant,
    pub(crate) is_mqtt: AtomicBool,
    is_paced_by_service: AtomicBool,
    is_foreign_page: AtomicBool,
    /// The permit that counts this connection towards the connection quota of its most recent user.
    holding: Mutex<Option<QuotaHolding>>,
    tenant_changes: AtomicU32,
    pub(crate) dismissed: SetOnce<()>,
}

#[derive(Debug, Clone, Default)]
pub struct ClientInfo {
    pub protocol: &'static str,
    pub user: Option<Box<str>>,
    pub agent: Option<Box<str>>,
}

impl Registry {
    pub(crate) fn add(
        &self,
        client: SocketAddr,
        is_encrypted: bool,
        epoch: Instant,
    ) -> Arc<Activity> {
        let (last_id, all) = &mut *self.0.lock();
        *last_id += 1;
        let activity = Arc::new(Activity {
            id: *last_id,
            client,
            opened: Instant::now(),
            is_encrypted,
            received: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            sender: Mutex::default(),
            epoch,
            is_mqtt: AtomicBool::new(false),
            is_paced_by_service: AtomicBool::new(false),
            is_foreign_page: AtomicBool::new(false),
            holding: Mutex::default(),
            tenant_changes: AtomicU32::new(0),
            dismissed: SetOnce::new(),
        });
        all.insert(activity.id, Arc::clone(&activity));
        activity
    }

    pub(crate) fn remove(&self, activity: &Activity) {
        self.0.lock().1.remove(&activity.id);
        activity.holding.lock().take();
    }

    pub(crate) fn all(&self) -> Vec<Arc<Activity>> {
        self.0.lock().1.values().cloned().collect()
    }
}

impl Activity {
    /// Returns the bytes received and sent.
    pub fn bytes(&self) -> (u64, u64) {
        (self.received.load(Relaxed), self.sent.load(Relaxed))
    }

    pub fn sender(&self) -> ClientInfo {
        self.sender.lock().clone()
    }

    pub fn set_protocol(&self, protocol: &'static str) {
        self.sender.lock().protocol = protocol;
    }

    /// Sets the user agent. Allocates only if it has changed.
    pub fn set_agent(&self, agent: &str) {
        set_text(&mut self.sender.lock().agent, Some(beginning(agent)));
    }

    /// Sets the user and the user agent of the latest request. Allocates only if they have changed. If `agent` is `None`, the
    /// previous agent is kept.
    pub fn set_sender(&self, user: Option<&str>, agent: Option<&str>) {
        set_text(&mut self.sender.lock().user, user);
        if let Some(agent) = agent {
            self.set_agent(agent);
        }
    }
}

impl Activity {
    pub fn belongs_to(&self, tenant: &Tenant) -> bool {
        match &*self.holding.lock() {
            Some(holding) => holding.tenant() == tenant,
            None => tenant.name().is_none(),
        }
    }

    /// Returns the time to pause until the traffic of a user (`tenant`) is back within its limit for `rate`.
    pub fn delay(&self, tenant: &Tenant, rate: Quota) -> Duration {
        match tenant.limit(rate) {
            Some(_) => tenant.delay(rate, self.now()),
            None => Duration::ZERO,
        }
    }

    pub fn tenant(&self) -> Tenant {
        let holding = self.holding.lock();
        holding
            .as_ref()
            .map(|it| it.tenant().clone())
            .unwrap_or_default()
    }

    /// Stops counting the connection towards its user, and [asks its service to close it](crate::Connection::closing).
    pub fn dismiss(&self) {
        self.set_holding(QuotaHolding::new(Tenant::default(), Quota::Connections));
        let _ = self.dismissed.set(());
    }

    /// Records that a web page of another site has opened the connection.
    ///
    /// Such a page must log in with a password or token. It must not use the rights that its browser gets
    /// automatically: the rights of anonymous clients, and those of a client certificate.
    pub fn mark_as_foreign_page(&self) {
        self.is_foreign_page.store(true, Relaxed);
    }

    pub fn is_foreign_page(&self) -> bool {
        self.is_foreign_page.load(Relaxed)
    }

    /// Leaves rate limiting to the service: the stream only counts bytes, and the service must wait for the
    /// [delay](Self::delay) itself.
    pub fn pace_in_service(&self) {
        self.is_paced_by_service.store(true, Relaxed);
    }

    pub(crate) fn is_paced_by_service(&self) -> bool {
        self.is_paced_by_service.load(Relaxed)
    }

    pub(crate) fn tenant_changes(&self) -> u32 {
        self.tenant_changes.load(Relaxed)
    }

    /// Returns the current time on the clock for rate limits.
    pub fn now(&self) -> model::Instant {
        model::Instant::ZERO.after(self.epoch.elapsed())
    }

    /// Counts the connection towards a user's quota. The connection's first user is also charged for the bytes received
    /// before the login.
    pub(crate) fn set_holding(&self, holding: QuotaHolding) {
        let mut held = self.holding.lock();
        if held.is_none() {
            let received = self.received.load(Relaxed);
            (holding.tenant()).transfer(Quota::BytesInPerSecond, received, self.now());
        }
        *held = Some(holding);
        self.tenant_changes.fetch_add(1, Relaxed);
    }
}

fn set_text(field: &mut Option<Box<str>>, text: Option<&str>) {
    if field.as_deref() != text {
        *field = text.map(Box::from);
    }
}

fn beginning(agent: &str) -> &str {
    agent.split_at(agent.floor_char_boundary(AGENT_BYTES_MAX)).0
}

//! The open connections of a listener, with the facts that tell an operator who is behind each.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::Instant;

/// A client chooses its agent, so only the beginning is kept.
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
    sender: Mutex<Sender>,
}

#[derive(Debug, Clone, Default)]
pub struct Sender {
    pub protocol: &'static str,
    pub user: Option<Box<str>>,
    pub agent: Option<Box<str>>,
}

impl Registry {
    pub(crate) fn add(&self, client: SocketAddr, is_encrypted: bool) -> Arc<Activity> {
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
        });
        all.insert(activity.id, Arc::clone(&activity));
        activity
    }

    pub(crate) fn remove(&self, activity: &Activity) {
        self.0.lock().1.remove(&activity.id);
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

    pub fn sender(&self) -> Sender {
        self.sender.lock().clone()
    }

    pub fn set_protocol(&self, protocol: &'static str) {
        self.sender.lock().protocol = protocol;
    }

    /// Allocates only if the agent has changed.
    pub fn set_agent(&self, agent: &str) {
        set_text(&mut self.sender.lock().agent, Some(beginning(agent)));
    }

    /// Allocates only if the sender has changed. Without an agent, the earlier one stays.
    pub fn set_sender(&self, user: Option<&str>, agent: Option<&str>) {
        set_text(&mut self.sender.lock().user, user);
        if let Some(agent) = agent {
            self.set_agent(agent);
        }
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

//! Lists sessions for operators.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{NodeId, Timestamp};

use super::{Coordinator, Reply};
use crate::limits::LIST_BYTES_MAX;
use crate::{ClientId, SessionExpiry, StoredSession};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionSummary {
    pub client: ClientId,
    pub user: Option<Arc<str>>,
    /// The node of the current connection, or of the last one.
    pub node: NodeId,
    pub connected_at: Timestamp,
    pub offline_since: Option<Timestamp>,
    pub expiry: SessionExpiry,
    pub subscriptions: usize,
}

/// The conditions by which an operator selects sessions. The default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionFilter {
    /// The beginning of the client id.
    pub prefix: String,
    pub is_online: Option<bool>,
    pub user: Option<String>,
    pub node: Option<NodeId>,
    /// The minimum time for which the session must have been offline.
    pub offline_for: Option<Duration>,
}

impl SessionFilter {
    pub fn matches(&self, session: &SessionSummary, time: Timestamp) -> bool {
        let since = session.offline_since;
        session.client.starts_with(&self.prefix)
            && self.is_online.is_none_or(|it| it == since.is_none())
            && (self.user.is_none() || self.user.as_deref() == session.user.as_deref())
            && self.node.is_none_or(|it| it == session.node)
            && (self.offline_for).is_none_or(|it| since.is_some_and(|at| at.after(it) <= time))
    }
}

impl SessionSummary {
    pub fn of(client: &ClientId, session: &StoredSession) -> Self {
        let header = &session.header;
        Self {
            client: Arc::clone(client),
            user: header.user.clone().filter(|it| !it.is_empty()),
            node: header.connection.owner.node,
            connected_at: header.connected_at,
            offline_since: header.offline_since,
            expiry: header.expiry,
            subscriptions: session.subscriptions.len(),
        }
    }

    /// Returns the time for which the session outlives its connection, or `None` if it never expires.
    pub fn lifetime(&self) -> Option<Duration> {
        (self.expiry != SessionExpiry::NEVER).then(|| Duration::from_secs(self.expiry.0.into()))
    }
}

impl Coordinator {
    pub(super) fn list(&self, prefix: &str, after: Option<&str>, max: usize) -> Reply {
        let after = after.filter(|it| *it >= prefix);
        // Look up `prefix` separately: it may itself be a client id, and the table's range excludes its start key.
        let first = self.table.get(prefix).filter(|_| after.is_none());
        let first = first.map(|it| SessionSummary::of(&ClientId::from(prefix), it));
        let others = self
            .table
            .sessions(after.or(Some(prefix)))
            .take_while(|(client, _)| client.starts_with(prefix))
            .map(|(client, session)| SessionSummary::of(client, session));
        let mut sessions = Vec::new();
        let mut bytes = 0;
        let mut has_more = false;
        for summary in first.into_iter().chain(others) {
            has_more = sessions.len() >= max || bytes >= LIST_BYTES_MAX;
            if has_more {
                break;
            }
            bytes += summary.client.len();
            sessions.push(summary);
        }
        Reply::Sessions { sessions, has_more }
    }
}

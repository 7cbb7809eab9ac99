//! The sessions of the local log that have changed since their last upload.

use std::sync::atomic::AtomicBool;

use mqtt::{ClientId, ConnectionId};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct UploadQueue {
    marked: Mutex<SortedMap<ClientId, PendingUpload>>,
    pub(super) wake: Notify,
    /// Set at shutdown, when the cluster takes over the wills that are not published yet.
    pub(crate) is_final: AtomicBool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PendingUpload {
    changes: u64,
    /// The session's last closed connection, if the cluster may still consider it open.
    pub(super) closed: Option<ConnectionId>,
}

impl UploadQueue {
    pub(crate) fn mark(&self, client: &ClientId, closed: Option<ConnectionId>) {
        let mut marked = self.marked.lock();
        let mark = marked.entry(client.clone()).or_default();
        mark.changes += 1;
        mark.closed = closed.or(mark.closed);
        self.wake.notify_one();
    }

    pub(crate) fn is_marked(&self, client: &ClientId) -> bool {
        self.marked.lock().contains_key(client)
    }

    pub(crate) fn closed_numbers(&self) -> Vec<u64> {
        let marked = self.marked.lock();
        let closed = marked.values().filter_map(|it| it.closed);
        closed.map(|it| it.number).collect()
    }

    pub(super) fn clients(&self) -> Vec<ClientId> {
        self.marked.lock().keys().cloned().collect()
    }

    pub(super) fn mark_of(&self, client: &ClientId) -> Option<PendingUpload> {
        self.marked.lock().get(client).copied()
    }

    /// Removes a session's mark after an upload, unless the session has changed again since.
    pub(super) fn unmark(&self, client: &ClientId, uploaded: PendingUpload) {
        let mut marked = self.marked.lock();
        if marked.get(client) == Some(&uploaded) {
            marked.remove(client);
        }
    }

    /// Forgets a session's closed connection, so that the next upload does not delete the cluster's copy. The deletion
    /// could cancel a will that the cluster is publishing.
    pub(super) fn forget_closed(&self, client: &ClientId) {
        if let Some(mark) = self.marked.lock().get_mut(client) {
            mark.closed = None;
        }
    }
}

//! How many files this process may have open, and which part of a node gets how many. Every connection is one.

use model::limits::{HTTP_CONNECTIONS_MAX, SEGMENT_FILES_OPEN_MAX};
use rustix::process::{Resource, getrlimit};

/// The fewest descriptors that clients leave to the node.
const OWN_MIN: usize = 256;
/// What a node has open besides client connections, segments and connections to other nodes: about 30 files and
/// sockets that stay, the journal under load (48), a file for each read from the disk (32), and health checks (16).
const FIXED: usize = 128;
/// A node with a very low limit still serves a few clients, and has a few segments open.
const CLIENTS_MIN: usize = 16;
const SEGMENTS_MIN: usize = 4;

/// How many files the parts of a node may have open. What is left is for other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shares {
    /// Connections of HTTP clients.
    pub(crate) clients: usize,
    /// Segment files of the log.
    pub(crate) segments: usize,
}

impl Shares {
    /// Of the limit that holds now.
    pub(crate) fn now() -> Self {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        Self::of(usize::try_from(limit).unwrap_or(usize::MAX))
    }

    /// Clients get three quarters, but never what the store needs: they are refused before it runs out.
    fn of(limit: usize) -> Self {
        let own = OWN_MIN.max(limit / 4);
        let clients = limit.saturating_sub(own);
        let clients = clients.clamp(CLIENTS_MIN, HTTP_CONNECTIONS_MAX);
        let left = limit.saturating_sub(clients + FIXED);
        Self {
            clients,
            segments: (left / 3 * 2).clamp(SEGMENTS_MIN, SEGMENT_FILES_OPEN_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_the_store_what_it_needs() {
        let rows = [
            (64, 16, 4),
            (96, 16, 4),
            (512, 256, 84),
            (1024, 768, 84),
            (4096, 3072, 596),
            (65_536, 16_000, 16_384),
            (usize::MAX, 16_000, 16_384),
        ];
        for (limit, clients, segments) in rows {
            assert_eq!(Shares::of(limit), Shares { clients, segments }, "{limit}");
        }
    }
}

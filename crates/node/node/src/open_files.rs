//! Divides the process's limit on open files among clients, segment files and peer connections.

use memory::MQTT_CONNECTIONS_MAX;
use model::limits::{HTTP_CONNECTIONS_MAX, SEGMENT_FILES_OPEN_MAX};
use rustix::process::{Resource, getrlimit};

/// The minimum number of descriptors that client connections may not use.
const RESERVED_MIN: usize = 256;
/// Descriptors needed besides client connections, segments and peer connections: about 30 permanent files and sockets,
/// the journal under load (48), one file per disk read (32), and health checks (16).
const OVERHEAD: usize = 128;
/// Lower bounds, so that a node with a very low file limit still works.
const CLIENTS_MIN: usize = 16;
const SEGMENTS_MIN: usize = 4;

/// The number of descriptors for each use. The remainder is for peer connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileBudget {
    /// For the clients of all protocols together.
    pub(crate) clients: usize,
    pub(crate) segments: usize,
}

impl FileBudget {
    pub(crate) fn now() -> Self {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        Self::of(usize::try_from(limit).unwrap_or(usize::MAX))
    }

    /// Returns the number of descriptors that MQTT clients may use. They are limited because devices stay connected,
    /// and must not lock out the operator.
    pub(crate) const fn mqtt_clients(self) -> usize {
        self.clients - self.clients / 16
    }

    /// Gives clients up to three quarters of the limit, so that connections are refused before the store runs out of
    /// descriptors.
    fn of(limit: usize) -> Self {
        let own = RESERVED_MIN.max(limit / 4);
        let clients = limit.saturating_sub(own);
        let clients = clients.clamp(CLIENTS_MIN, HTTP_CONNECTIONS_MAX + MQTT_CONNECTIONS_MAX);
        let left = limit.saturating_sub(clients + OVERHEAD);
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
    fn the_open_file_limit_is_divided_between_clients_and_segments() {
        let rows = [
            (64, 16, 4),
            (96, 16, 4),
            (512, 256, 84),
            (1024, 768, 84),
            (4096, 3072, 596),
            (16_384, 12_288, 2644),
            (65_536, 49_152, 10_836),
            (131_072, 96_000, 16_384),
            (usize::MAX, 96_000, 16_384),
        ];
        for (limit, clients, segments) in rows {
            assert_eq!(
                FileBudget::of(limit),
                FileBudget { clients, segments },
                "{limit}"
            );
        }
        assert_eq!(FileBudget::of(16_384).mqtt_clients(), 11_520);
    }
}

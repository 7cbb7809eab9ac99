//! Which part of a node may take how much memory.

use model::limits;

use crate::{Limit, Pool, Source, expanded, pressure};

const MIB: usize = 1 << 20;

/// With this much memory and more, every part has all that it can use.
pub(crate) const ALL: u64 = 4096 << 20;

/// The least with which a node serves messages of every size, whatever its clients do.
const LEAST: u64 = 512 << 20;

/// What the program, its threads and the allocator map without using it, about. `ulimit -v` and `-d` count that too.
const MAPPED: u64 = 384 << 20;

/// The memory of a node, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plan {
    /// What the system allows.
    pub limit: Limit,
    /// For requests that are received and served.
    pub requests: usize,
    /// For answers that clients have not taken yet.
    pub answers: usize,
    /// For decompressed batches.
    pub expanded: usize,
    /// For messages on their way to the disk of this node.
    pub appends: usize,
    /// For messages on their way to other nodes.
    pub peer_appends: usize,
    /// For answers to other nodes.
    pub peer_answers: usize,
    /// For requests of other nodes, of each kind.
    pub peer_requests: usize,
    /// For records in the journal that are not in their segments yet.
    pub unflushed: usize,
    /// Reads from the disk at once, each of which may take a whole batch.
    pub disk_reads: usize,
    /// Connections of clients. Each takes memory that no part counts, most when its reader stalls.
    pub connections: usize,
    /// Bytes of an answer that the system holds for a connection before they are sent.
    pub unsent: usize,
}

impl Plan {
    /// That of this process.
    #[must_use]
    pub fn now() -> Self {
        Self::of(Limit::now())
    }

    /// What a node does with this much memory.
    #[must_use]
    pub fn of(limit: Limit) -> Self {
        let bytes = usable(limit).min(ALL);
        let part = |all: usize, least: usize| {
            let share = all as u128 * u128::from(bytes) / u128::from(ALL);
            usize::try_from(share).unwrap_or(all).max(least)
        };
        Self {
            limit,
            requests: part(limits::HTTP_BYTES_IN_FLIGHT_MAX, 64 * MIB),
            answers: part(limits::HTTP_ANSWER_BYTES_MAX, 48 * MIB),
            expanded: part(limits::EXPANDED_BYTES_MAX, 96 * MIB),
            appends: part(limits::APPEND_BYTES_IN_FLIGHT_MAX, 17 * MIB),
            peer_appends: part(limits::PEER_APPEND_BYTES_IN_FLIGHT_MAX, 17 * MIB),
            peer_answers: part(limits::PEER_ANSWER_BYTES_IN_FLIGHT_MAX, 32 * MIB),
            peer_requests: part(limits::PEER_REQUEST_BYTES_MAX, 64 * MIB),
            unflushed: part(limits::UNFLUSHED_BYTES_MAX, 17 * MIB),
            disk_reads: part(limits::DISK_READS_MAX, 2),
            connections: part(limits::HTTP_CONNECTIONS_MAX, 500),
            unsent: part(limits::HTTP_SOCKET_UNSENT_BYTES_MAX, 32 * 1024),
        }
    }

    /// What to tell a person whose node has too little.
    #[must_use]
    pub fn shortage(&self) -> Option<String> {
        let Limit { bytes, source } = self.limit;
        let needed = match source {
            Source::AddressSpace | Source::Data => LEAST + MAPPED,
            _ => LEAST,
        };
        (bytes < needed).then(|| {
            format!(
                "this node may use {} MiB of memory (limit: {source}) and needs {} MiB: with many clients or large \
                 messages the system may end it",
                bytes >> 20,
                needed >> 20
            )
        })
    }
}

/// What is left for the node's own data.
pub(crate) const fn usable(limit: Limit) -> u64 {
    match limit.source {
        Source::AddressSpace | Source::Data => limit.bytes.saturating_sub(MAPPED),
        _ => limit.bytes,
    }
}

impl Default for Plan {
    /// That of a node with much memory.
    fn default() -> Self {
        Self::of(Limit::ALL)
    }
}

/// The memory of a running node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Memory {
    /// What the parts were given.
    pub plan: Plan,
    /// For requests that are received and served.
    pub requests: Pool,
    /// For answers that clients have not taken yet.
    pub answers: Pool,
}

impl Memory {
    /// Nothing is in use yet.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        let (requests, answers) = (Pool::new(plan.requests), Pool::new(plan.answers));
        expanded::begin(&plan, &answers);
        pressure::add(&requests);
        pressure::add(&answers);
        Self {
            plan,
            requests,
            answers,
        }
    }
}

impl Default for Memory {
    fn default() -> Self {
        Self::new(Plan::default())
    }
}

#[cfg(test)]
mod tests {
    use model::limits::{BATCH_DECOMPRESSED_BYTES_MAX, HTTP_BODY_BYTES_MAX, PEER_FRAME_BYTES_MAX};

    use super::*;

    fn plan(mib: u64, source: Source) -> Plan {
        Plan::of(Limit {
            bytes: mib << 20,
            source,
        })
    }

    #[test]
    fn the_parts_follow_the_limit_and_hold_the_largest_of_each_kind() {
        for mib in [1, 512, 1024, 3000, 1 << 30] {
            let plan = plan(mib, Source::Machine);
            assert!(plan.requests >= 2 * HTTP_BODY_BYTES_MAX, "{plan:?}");
            // Some others may be kept.
            assert!(
                plan.expanded * 3 / 4 >= BATCH_DECOMPRESSED_BYTES_MAX,
                "{plan:?}"
            );
            assert!(plan.peer_requests >= PEER_FRAME_BYTES_MAX, "{plan:?}");
        }
        let [small, large] = [512, 1 << 30].map(|mib| plan(mib, Source::ControlGroup));
        assert!(small.requests + small.answers + small.expanded < (512 << 20) / 2);
        assert_eq!(
            large,
            Plan {
                limit: large.limit,
                ..Plan::default()
            }
        );
    }

    #[test]
    fn a_node_with_too_little_says_so() {
        let rows = [
            (511, Source::ControlGroup, true),
            (512, Source::Machine, false),
            (895, Source::AddressSpace, true),
            (896, Source::AddressSpace, false),
            (895, Source::Data, true),
            (896, Source::Data, false),
        ];
        for (mib, source, is_told) in rows {
            let told = plan(mib, source).shortage();
            assert_eq!(told.is_some(), is_told, "{mib} {told:?}");
        }
    }
}

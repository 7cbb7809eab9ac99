//! A node's view of the liveness of all nodes.

use std::net::SocketAddr;
use std::time::Duration;

use model::{Incarnation, Instant, NodeId, Timestamp};

/// One node's view of the cluster. It is advisory; the catalog is authoritative.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberView {
    /// All nodes, including this one, sorted by id.
    pub members: Vec<ObservedMember>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObservedMember {
    pub row: MemberRow,
    /// The wall-clock time of the last liveness change.
    pub since: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberRow {
    pub id: NodeId,
    pub liveness: Liveness,
    /// The monotonic time of the last liveness change.
    pub since: Instant,
    pub incarnation: Option<Incarnation>,
    pub address: Option<SocketAddr>,
    /// The round-trip time of the last direct ping.
    pub round_trip: Option<Duration>,
    /// True if the node acks only over TCP, because UDP is blocked in at least one direction.
    pub are_datagrams_lost: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Liveness {
    /// The node acks probes, directly or indirectly.
    Alive,
    /// The node missed a probe, and can still refute the suspicion.
    Suspected,
    /// The node left, or did not refute a suspicion in time.
    Down,
    /// No message from or about the node has arrived yet.
    NeverSeen,
}

impl Liveness {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspected => "suspected",
            Self::Down => "down",
            Self::NeverSeen => "never seen",
        }
    }

    /// Returns whether the node counts as up. A suspected node still does.
    pub const fn is_up(self) -> bool {
        matches!(self, Self::Alive | Self::Suspected)
    }
}

impl MemberView {
    /// Builds the next view. `now` and `wall` are the same moment on the two clocks. Unchanged rows keep their
    /// timestamp from `before`, even if the wall clock has jumped.
    pub fn after(before: &Self, rows: Vec<MemberRow>, now: Instant, wall: Timestamp) -> Self {
        let dated = |row: MemberRow| {
            let kept = before
                .get(row.id)
                .filter(|seen| seen.row.liveness == row.liveness && seen.row.since == row.since);
            ObservedMember {
                row,
                since: kept.map_or_else(|| wall.before(now.since(row.since)), |seen| seen.since),
            }
        };
        Self {
            members: rows.into_iter().map(dated).collect(),
        }
    }

    pub fn get(&self, id: NodeId) -> Option<&ObservedMember> {
        let place = self.members.binary_search_by_key(&id, |seen| seen.row.id);
        self.members.get(place.ok()?)
    }

    pub fn liveness(&self, id: NodeId) -> Liveness {
        self.get(id)
            .map_or(Liveness::NeverSeen, |seen| seen.row.liveness)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unchanged_row_keeps_its_wall_clock_time() {
        let row = |liveness, since: u64| MemberRow {
            id: NodeId(1),
            liveness,
            since: Instant::from_nanos(since * 1_000_000_000),
            incarnation: None,
            address: None,
            round_trip: None,
            are_datagrams_lost: false,
        };
        let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
        let wall = |seconds: i64| Timestamp::from_millis(seconds * 1000).unwrap();
        let none = MemberView::default();
        let first = MemberView::after(&none, vec![row(Liveness::Alive, 3)], at(5), wall(1005));
        assert_eq!(first.get(NodeId(1)).unwrap().since, wall(1003));
        // The wall clock jumps backwards.
        let second = MemberView::after(&first, vec![row(Liveness::Alive, 3)], at(9), wall(9));
        assert_eq!(second.get(NodeId(1)).unwrap().since, wall(1003));
        let third = MemberView::after(&second, vec![row(Liveness::Down, 9)], at(10), wall(10));
        assert_eq!(third.get(NodeId(1)).unwrap().since, wall(9));
        assert_eq!(third.liveness(NodeId(1)), Liveness::Down);
        assert_eq!(third.liveness(NodeId(2)), Liveness::NeverSeen);
    }
}

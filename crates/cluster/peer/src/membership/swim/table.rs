//! The per-node state table from which the view is built.

use std::net::SocketAddr;
use std::time::Duration;

use foca::State;
use model::{Instant, NodeId};
use sorted::Order as _;

use super::Swim;
use crate::membership::MemberId;
use crate::membership::view::{Liveness, MemberRow};

/// The state of a member that foca knows.
#[derive(Debug, Clone, Copy)]
pub(super) struct SwimMember {
    pub(super) id: MemberId,
    pub(super) state: State,
    /// The member's refutation counter (SWIM's incarnation number).
    pub(super) counter: u16,
    pub(super) since: Instant,
    /// The time at which the current suspicion was gossiped; `None` while this node is isolated and withholds it.
    pub(super) gossiped_at: Option<Instant>,
    pub(super) round_trip: Option<Duration>,
}

impl Swim {
    /// Returns the UDP address of a process. Prefers the locally resolved registered address, because a host may
    /// resolve its own name to a loopback address such as 127.0.1.1.
    pub(super) fn address_of(&self, id: &MemberId) -> SocketAddr {
        let known = self.member_list.get(&id.node);
        let registered = known.filter(|known| {
            id.process() == known.process || id.process() == MemberId::UNKNOWN_PROCESS
        });
        let address = registered.and_then(|known| known.address);
        address.unwrap_or(id.address)
    }

    pub(super) fn is_active(&self, id: &MemberId) -> bool {
        self.rows
            .get(&id.node)
            .is_some_and(|row| row.id == *id && row.state != State::Down)
    }

    /// Copies the state of `nodes` from foca into the table.
    pub(super) fn refresh(&mut self, now: Instant, nodes: &[NodeId]) {
        if nodes.is_empty() {
            return;
        }
        for member in self.engine.iter_membership_state() {
            let id = *member.id();
            if !nodes.contains(&id.node) || !self.member_list.contains_key(&id.node) {
                continue;
            }
            let before = self.rows.get(&id.node).copied();
            let is_same = before
                .is_some_and(|row| row.state == member.state() && row.id.process() == id.process());
            self.changed |= !is_same || before.is_some_and(|row| row.id.address != id.address);
            let row = SwimMember {
                id,
                state: member.state(),
                counter: member.incarnation(),
                since: before.filter(|_| is_same).map_or(now, |row| row.since),
                gossiped_at: before
                    .filter(|_| is_same)
                    .map_or(Some(now), |row| row.gossiped_at),
                round_trip: before.and_then(|row| row.round_trip),
            };
            self.rows.insert(id.node, row);
        }
    }

    pub(super) fn table(&self) -> Vec<MemberRow> {
        let me = MemberRow {
            id: self.me.node,
            liveness: Liveness::Alive,
            since: self.started,
            incarnation: Some(self.me.incarnation),
            address: Some(self.me.address),
            round_trip: None,
            are_datagrams_lost: false,
        };
        let mut table: Vec<MemberRow> = self
            .member_list
            .keys()
            .map(|node| self.row(*node))
            .collect();
        table.push(me);
        table.order_by_key(|row| row.id);
        table
    }

    fn row(&self, node: NodeId) -> MemberRow {
        let row = self.rows.get(&node);
        let known = self.member_list.get(&node);
        MemberRow {
            id: node,
            liveness: row.map_or(Liveness::NeverSeen, |row| match row.state {
                State::Alive => Liveness::Alive,
                State::Suspect => Liveness::Suspected,
                State::Down => Liveness::Down,
            }),
            since: row
                .map(|row| row.since)
                .or_else(|| known.map(|known| known.listed_at))
                .unwrap_or_default(),
            incarnation: row.map(|row| row.id.incarnation),
            address: row
                .map(|row| self.address_of(&row.id))
                .or_else(|| known.and_then(|known| known.address)),
            round_trip: row.and_then(|row| row.round_trip),
            are_datagrams_lost: known.is_some_and(|known| known.transport.are_datagrams_lost()),
        }
    }
}

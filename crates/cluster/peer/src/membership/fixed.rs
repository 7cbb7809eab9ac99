//! A manually controlled [`Membership`] for tests.

use std::sync::Arc;

use model::{Instant, NodeId, Timestamp};
use tokio::sync::watch;

use super::{Liveness, MemberRow, MemberView, Membership, RegisteredMember};

/// A membership in which every listed node is alive until [`Self::set`] changes that.
#[derive(Debug)]
pub struct FixedMembership {
    view: watch::Sender<Arc<MemberView>>,
}

impl FixedMembership {
    pub fn new(nodes: &[NodeId]) -> Self {
        let fixed = Self {
            view: watch::Sender::new(Arc::default()),
        };
        fixed.set_nodes(nodes);
        fixed
    }

    pub fn set(&self, node: NodeId, liveness: Liveness, now: Instant) {
        let mut rows = self.rows();
        for row in rows.iter_mut().filter(|row| row.id == node) {
            row.liveness = liveness;
            row.since = now;
        }
        self.publish(rows, now);
    }

    fn set_nodes(&self, nodes: &[NodeId]) {
        let before = self.rows();
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        nodes.dedup();
        let row = |id: NodeId| {
            let kept = before.iter().find(|row| row.id == id).copied();
            kept.unwrap_or(MemberRow {
                id,
                liveness: Liveness::Alive,
                since: Instant::ZERO,
                incarnation: None,
                address: None,
                round_trip: None,
                is_link_suspected: false,
                are_datagrams_lost: false,
            })
        };
        self.publish(nodes.into_iter().map(row).collect(), Instant::ZERO);
    }

    fn rows(&self) -> Vec<MemberRow> {
        self.view
            .borrow()
            .members
            .iter()
            .map(|seen| seen.row)
            .collect()
    }

    fn publish(&self, rows: Vec<MemberRow>, now: Instant) {
        self.view.send_modify(|view| {
            *view = Arc::new(MemberView::after(view, rows, now, Timestamp::default()));
        });
    }
}

impl Membership for FixedMembership {
    fn view(&self) -> Arc<MemberView> {
        Arc::clone(&self.view.borrow())
    }

    fn watch(&self) -> watch::Receiver<Arc<MemberView>> {
        self.view.subscribe()
    }

    fn set_member_list(&self, member_list: Vec<RegisteredMember>) {
        let nodes: Vec<NodeId> = member_list.into_iter().map(|node| node.id).collect();
        self.set_nodes(&nodes);
    }

    fn report_link(&self, node: NodeId, works: bool) {
        let mut rows = self.rows();
        for row in rows.iter_mut().filter(|row| row.id == node) {
            row.is_link_suspected = !works;
        }
        self.publish(rows, Instant::ZERO);
    }
}

#[cfg(test)]
mod tests {
    use model::{BootId, Incarnation};

    use super::*;

    #[test]
    fn the_view_reflects_every_update() {
        let fixed = FixedMembership::new(&[NodeId(2), NodeId(1)]);
        let mut changes = fixed.watch();
        assert_eq!(fixed.view().liveness(NodeId(1)), Liveness::Alive);
        assert_eq!(fixed.view().liveness(NodeId(3)), Liveness::NeverSeen);
        fixed.set(NodeId(1), Liveness::Down, Instant::from_nanos(5));
        assert!(changes.has_changed().unwrap());
        assert_eq!(
            changes.borrow_and_update().liveness(NodeId(1)),
            Liveness::Down
        );
        let listed = |id| RegisteredMember {
            id: NodeId(id),
            address: String::new(),
            process: (Incarnation(1), BootId::from_bytes([1; 16])),
        };
        fixed.set_member_list(vec![listed(1), listed(3)]);
        assert_eq!(fixed.view().liveness(NodeId(1)), Liveness::Down);
        assert_eq!(fixed.view().liveness(NodeId(2)), Liveness::NeverSeen);
        fixed.report_link(NodeId(3), false);
        let view = fixed.view();
        let seen = view.get(NodeId(3)).unwrap();
        assert!(seen.row.is_link_suspected && seen.row.liveness.is_up());
    }
}

//! A simulated cluster with one replica per node. Each node acts on its own, possibly stale, view of the catalog.

use std::time::Duration;

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId, Rng};
use replica::{LogMatch, Replica, compare, truncation_offset};
use sorted::SortedMap;

use crate::log::{Log, offset};

#[derive(Debug)]
pub(crate) struct Cluster {
    random: Rng,
    now: Instant,
    agreed: PartitionState,
    nodes: SortedMap<NodeId, Node>,
    acknowledged: SortedMap<u64, u64>,
    next_value: u64,
    truncations: usize,
    deletions: usize,
}

#[derive(Debug)]
struct Node {
    log: Log,
    replica: Replica,
    /// This node's view of the partition state.
    view: PartitionState,
    is_up: bool,
    /// The values that this node appended as leader and has not acknowledged yet, by offset.
    waiting: SortedMap<u64, u64>,
}

impl Cluster {
    pub(crate) fn new(seed: u64) -> Self {
        let copies = 2 + (seed % 4) as u16;
        let replicas: Vec<NodeId> = (0..copies).map(NodeId).collect();
        let agreed = PartitionState {
            isr: replicas.clone(),
            leader: Some(NodeId(0)),
            replicas: replicas.clone(),
            leader_epoch: LeaderEpoch(0),
            epoch: 0,
        };
        let node = |id: &NodeId| {
            let mut replica = Replica::new(*id, offset(0));
            replica.apply_state(&agreed, offset(0), Instant::ZERO);
            let node = Node {
                log: Log::default(),
                replica,
                view: agreed.clone(),
                is_up: true,
                waiting: SortedMap::new(),
            };
            (*id, node)
        };
        Self {
            random: Rng::new(seed),
            now: Instant::ZERO,
            nodes: replicas.iter().map(node).collect(),
            agreed,
            acknowledged: SortedMap::new(),
            next_value: 0,
            truncations: 0,
            deletions: 0,
        }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.random.below(limit)
    }

    pub(crate) fn step(&mut self) {
        let count = self.nodes.len() as u64;
        let node = NodeId(self.below(count) as u16);
        self.now = self.now.after(Duration::from_millis(20));
        match self.below(100) {
            0..16 => self.publish(node),
            16..30 => self.sync(node),
            30..70 => self.follow(node),
            70..80 => self.refresh_view(node),
            80..91 => self.request_isr(node),
            91..93 => self.crash(node),
            93..99 => self.restart(node),
            99 if self.below(3) == 0 => self.delete(node),
            _ => self.now = self.now.after(Duration::from_secs(1)),
        }
    }

    /// Restarts all nodes, and runs without faults until the replicas converge.
    pub(crate) fn converge(&mut self) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for round in 0..100 {
            for id in &ids {
                self.restart(*id);
                self.refresh_view(*id);
                if round % 4 == 0 {
                    self.publish(*id);
                }
                self.sync(*id);
                self.follow(*id);
                self.request_isr(*id);
            }
            self.now = self.now.after(Duration::from_millis(500));
        }
        for id in ids.iter().chain(&ids) {
            self.sync(*id);
            self.follow(*id);
        }
    }

    // Events

    fn publish(&mut self, id: NodeId) {
        let value = self.next_value;
        let node = self.nodes.get_mut(&id).unwrap();
        if node.is_up && node.replica.serves() && node.replica.isr_shortfall().is_none() {
            node.waiting.insert(node.log.end(), value);
            node.log.records.push((node.view.leader_epoch, value));
            self.next_value += 1;
        }
    }

    fn sync(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        if node.is_up {
            node.log.synced = node.log.records.len();
            node.replica.synced(node.log.synced_end());
        }
        self.acknowledge(id);
    }

    fn acknowledge(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        let committed = node.replica.committed().get();
        if node.is_up && node.view.leader == Some(id) {
            let later = node.waiting.split_off(&committed);
            let done = std::mem::replace(&mut node.waiting, later);
            self.acknowledged.extend(done);
        }
    }

    fn follow(&mut self, id: NodeId) {
        let follower = self.nodes.get_mut(&id).unwrap();
        let leader = follower.view.leader.filter(|leader| *leader != id);
        let Some(leader) = leader.filter(|_| follower.is_up) else {
            return;
        };
        follower.log.synced = follower.log.records.len();
        follower.replica.synced(follower.log.synced_end());
        let tip = follower.log.tip();
        let epoch = follower.view.leader_epoch;
        let now = self.now;
        let leading = self.nodes.get_mut(&leader).unwrap();
        let leads = leading.view.leader == Some(leader);
        if !leading.is_up || !leads || leading.view.leader_epoch != epoch {
            return;
        }
        let start = offset(leading.log.start);
        let log_match = if leading.replica.can_skip_compare(id, tip, start) {
            LogMatch::Matches
        } else {
            compare(&leading.log.on_disk(), tip).unwrap()
        };
        if log_match == LogMatch::Matches {
            leading.replica.follower_synced(id, tip.end, now);
        }
        let committed = leading.replica.committed();
        // The leader sends only records that are on its disk.
        let more: Vec<_> = (tip.end.get()..leading.log.synced_end().get())
            .take(3)
            .filter_map(|at| leading.log.at(at))
            .collect();
        let follower = self.nodes.get_mut(&id).unwrap();
        match log_match {
            LogMatch::Matches => {
                follower.log.records.extend(more);
                if start <= follower.log.synced_end() {
                    follower.log.delete_before(start);
                }
                follower.replica.advance_committed(committed);
            }
            LogMatch::Diverges { end, epoch } => {
                let end = truncation_offset(&follower.log, end, epoch).unwrap();
                assert!(
                    end >= follower.replica.committed(),
                    "committed records are truncated"
                );
                follower.log.truncate(end);
                follower.replica.truncate(end);
                self.truncations += 1;
            }
            LogMatch::Restart(start) => {
                follower.log.begin_at(start);
                follower.replica.truncate(start);
            }
        }
        self.acknowledge(leader);
    }

    /// Deletes the older half of a leader's committed records.
    fn delete(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        let committed = node.replica.committed().get();
        if node.is_up && node.replica.serves() && committed > node.log.start {
            let before = node.log.start + (committed - node.log.start).div_ceil(2);
            node.log.delete_before(offset(before));
            self.deletions += 1;
        }
    }

    fn refresh_view(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        if !node.is_up {
            return;
        }
        if node.view.leader_epoch != self.agreed.leader_epoch {
            node.waiting.clear();
        }
        node.view = self.agreed.clone();
        let log_end = offset(node.log.end());
        node.replica.apply_state(&self.agreed, log_end, self.now);
        self.acknowledge(id);
    }

    fn request_isr(&mut self, id: NodeId) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).unwrap();
        let isr = node
            .replica
            .next_isr(now, Duration::ZERO, |_| false, |_| false)
            .filter(|_| node.is_up);
        let is_current = node.view.epoch == self.agreed.epoch;
        if let Some(isr) = isr.filter(|_| is_current) {
            self.agreed.isr = isr;
            self.agreed.epoch += 1;
        }
    }

    /// Crashes a node and removes it from the ISR. If it was the leader, another ISR member takes over.
    fn crash(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        node.is_up = false;
        node.log.crash();
        node.waiting.clear();
        let left: Vec<NodeId> = self
            .agreed
            .isr
            .iter()
            .copied()
            .filter(|it| *it != id)
            .collect();
        if left.is_empty() {
            return;
        }
        if self.agreed.leader == Some(id) {
            self.agreed.leader = left.iter().copied().max();
            self.agreed.leader_epoch.0 += 1;
        }
        self.agreed.isr = left;
        self.agreed.epoch += 1;
    }

    /// Restarts a node. It registers first, so it starts with the current partition state.
    fn restart(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        if !node.is_up {
            node.is_up = true;
            node.view = self.agreed.clone();
            node.replica = Replica::new(id, node.log.synced_end());
            node.replica
                .apply_state(&node.view, node.log.synced_end(), self.now);
        }
    }

    // Invariants

    /// Checks that the current leader, if it serves clients, has every acknowledged record.
    pub(crate) fn check(&self) -> Result<(), String> {
        let leader = self
            .agreed
            .leader
            .and_then(|leader| self.nodes.get(&leader));
        let leader = leader.filter(|it| it.is_up && it.view == self.agreed && it.replica.serves());
        let Some(leader) = leader else { return Ok(()) };
        for (at, value) in self.acknowledged.range(leader.log.start..) {
            let found = leader.log.at(*at).map(|(_, value)| value);
            if found != Some(*value) {
                return Err(format!("offset {at} had {value} and has {found:?}"));
            }
        }
        Ok(())
    }

    pub(crate) fn check_end(&self) -> Result<(), String> {
        self.check()?;
        if self.agreed.isr.len() != self.nodes.len() {
            return Err(format!("not all are in sync: {:?}", self.agreed.isr));
        }
        let leader = &self.nodes[&self.agreed.leader.unwrap()];
        // A later leader may still have records that an earlier leader deleted.
        let differs = |node: &&Node| {
            let start = node.log.start.max(leader.log.start);
            let mut both = start..node.log.end().max(leader.log.end());
            both.any(|at| node.log.at(at) != leader.log.at(at))
        };
        match self.nodes.values().find(differs) {
            Some(node) => Err(format!("{node:?} differs from the leader's log")),
            None => Ok(()),
        }
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    pub(crate) const fn terms(&self) -> usize {
        self.agreed.leader_epoch.0 as usize
    }

    pub(crate) const fn truncations(&self) -> usize {
        self.truncations
    }

    pub(crate) const fn deletions(&self) -> usize {
        self.deletions
    }
}

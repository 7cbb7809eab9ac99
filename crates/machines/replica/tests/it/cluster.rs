//! Nodes with a copy each, and the one who decides. Every node acts on what it believes, which may be old.

use std::collections::BTreeMap;
use std::time::Duration;

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, NodeId, Rng};
use replica::{Joint, Replica, compare, cut_at};

use crate::log::{Log, offset};

#[derive(Debug)]
pub(crate) struct Cluster {
    random: Rng,
    now: Instant,
    agreed: PartitionState,
    nodes: BTreeMap<NodeId, Node>,
    /// What was acknowledged, by offset.
    acknowledged: BTreeMap<u64, u64>,
    next_value: u64,
    cuts: usize,
    deletions: usize,
}

#[derive(Debug)]
struct Node {
    log: Log,
    replica: Replica,
    /// What it knows of the agreement.
    believes: PartitionState,
    is_up: bool,
    /// Records that it took as leader, by offset, and nobody was told of yet.
    waiting: BTreeMap<u64, u64>,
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
            replica.agree(&agreed, offset(0), Instant::ZERO);
            let node = Node {
                log: Log::default(),
                replica,
                believes: agreed.clone(),
                is_up: true,
                waiting: BTreeMap::new(),
            };
            (*id, node)
        };
        Self {
            random: Rng::new(seed),
            now: Instant::ZERO,
            nodes: replicas.iter().map(node).collect(),
            agreed,
            acknowledged: BTreeMap::new(),
            next_value: 0,
            cuts: 0,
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
            70..80 => self.hear(node),
            80..91 => self.ask_for_isr(node),
            91..93 => self.crash(node),
            93..99 => self.restart(node),
            99 if self.below(3) == 0 => self.delete(node),
            _ => self.now = self.now.after(Duration::from_secs(1)),
        }
    }

    /// Everybody is up, and everything gets through.
    pub(crate) fn converge(&mut self) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for round in 0..100 {
            for id in &ids {
                self.restart(*id);
                self.hear(*id);
                if round % 4 == 0 {
                    self.publish(*id);
                }
                self.sync(*id);
                self.follow(*id);
                self.ask_for_isr(*id);
            }
            self.now = self.now.after(Duration::from_millis(500));
        }
        for id in ids.iter().chain(&ids) {
            self.sync(*id);
            self.follow(*id);
        }
    }

    // -- what happens -----------------------------------------------------------

    fn publish(&mut self, id: NodeId) {
        let value = self.next_value;
        let node = self.nodes.get_mut(&id).unwrap();
        if node.is_up && node.replica.serves() && node.replica.lacks_copies().is_none() {
            node.waiting.insert(node.log.end(), value);
            node.log.records.push((node.believes.leader_epoch, value));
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

    /// Records are acknowledged once they are committed.
    fn acknowledge(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        let committed = node.replica.committed().get();
        if node.is_up && node.believes.leader == Some(id) {
            let later = node.waiting.split_off(&committed);
            let done = std::mem::replace(&mut node.waiting, later);
            self.acknowledged.extend(done);
        }
    }

    /// A follower asks its leader for more, once it has everything on disk that it got before.
    fn follow(&mut self, id: NodeId) {
        let follower = self.nodes.get_mut(&id).unwrap();
        let leader = follower.believes.leader.filter(|leader| *leader != id);
        let (Some(leader), true) = (leader, follower.is_up) else {
            return;
        };
        follower.log.synced = follower.log.records.len();
        follower.replica.synced(follower.log.synced_end());
        let (tip, epoch) = (follower.log.tip(), follower.believes.leader_epoch);
        let now = self.now;
        let leading = self.nodes.get_mut(&leader).unwrap();
        let leads = leading.believes.leader == Some(leader);
        if !leading.is_up || !leads || leading.believes.leader_epoch != epoch {
            return;
        }
        let start = offset(leading.log.start);
        let joint = if leading.replica.knows(id, tip, start) {
            Joint::Fits
        } else {
            compare(&leading.log.on_disk(), tip).unwrap()
        };
        if joint == Joint::Fits {
            leading.replica.follower_synced(id, tip.end, now);
        }
        let committed = leading.replica.committed();
        // Only what the leader has on disk.
        let more: Vec<_> = (tip.end.get()..leading.log.synced_end().get())
            .take(3)
            .filter_map(|at| leading.log.at(at))
            .collect();
        let follower = self.nodes.get_mut(&id).unwrap();
        match joint {
            Joint::Fits => {
                follower.log.records.extend(more);
                if start <= follower.log.synced_end() {
                    follower.log.delete_before(start);
                }
                follower.replica.heard_committed(committed);
            }
            Joint::Parts { end, epoch } => {
                let end = cut_at(&follower.log, end, epoch).unwrap();
                assert!(
                    end >= follower.replica.committed(),
                    "committed records are cut"
                );
                follower.log.cut(end);
                follower.replica.cut(end);
                self.cuts += 1;
            }
            Joint::Begins(start) => {
                follower.log.begin_at(start);
                follower.replica.cut(start);
            }
        }
        self.acknowledge(leader);
    }

    /// A leader keeps only the younger half of what is committed.
    fn delete(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        let committed = node.replica.committed().get();
        if node.is_up && node.replica.serves() && committed > node.log.start {
            let before = node.log.start + (committed - node.log.start).div_ceil(2);
            node.log.delete_before(offset(before));
            self.deletions += 1;
        }
    }

    /// A node learns what was agreed on.
    fn hear(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        if !node.is_up {
            return;
        }
        if node.believes.leader_epoch != self.agreed.leader_epoch {
            node.waiting.clear();
        }
        node.believes = self.agreed.clone();
        let reach = offset(node.log.end());
        node.replica.agree(&self.agreed, reach, self.now);
        self.acknowledge(id);
    }

    fn ask_for_isr(&mut self, id: NodeId) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).unwrap();
        let isr = node.replica.next_isr(now, |_| false).filter(|_| node.is_up);
        let is_current = node.believes.epoch == self.agreed.epoch;
        if let Some(isr) = isr.filter(|_| is_current) {
            self.agreed.isr = isr;
            self.agreed.epoch += 1;
        }
    }

    /// A node ends, is found to be down, and if it led, another one of the ISR takes over.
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

    /// A start is registered first, so the node knows all that was agreed on before.
    fn restart(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        if !node.is_up {
            node.is_up = true;
            node.believes = self.agreed.clone();
            node.replica = Replica::new(id, node.log.synced_end());
            node.replica
                .agree(&node.believes, node.log.synced_end(), self.now);
        }
    }

    // -- what must hold ------------------------------------------------------------

    /// The leader of the newest epoch, if it serves, has everything that was acknowledged.
    pub(crate) fn check(&self) -> Result<(), String> {
        let leader = self
            .agreed
            .leader
            .and_then(|leader| self.nodes.get(&leader));
        let leader =
            leader.filter(|it| it.is_up && it.believes == self.agreed && it.replica.serves());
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
        // A leader that came later may keep what an earlier one has deleted.
        let differs = |node: &&Node| {
            let start = node.log.start.max(leader.log.start);
            let mut both = start..node.log.end().max(leader.log.end());
            both.any(|at| node.log.at(at) != leader.log.at(at))
        };
        match self.nodes.values().find(differs) {
            Some(node) => Err(format!("{node:?} is another log than the leader's")),
            None => Ok(()),
        }
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    pub(crate) const fn terms(&self) -> usize {
        self.agreed.leader_epoch.0 as usize
    }

    pub(crate) const fn cuts(&self) -> usize {
        self.cuts
    }

    pub(crate) const fn deletions(&self) -> usize {
        self.deletions
    }
}

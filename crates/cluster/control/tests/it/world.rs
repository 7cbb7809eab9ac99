//! An in-process cluster with cuttable links, a perfect failure detector, and in-memory disks that survive crashes.

mod port;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Addresses, Command, CommandOutcome};
use control::testing::MemoryDisk;
use control::{
    Control, ControlDeps, ControlError, ControlOptions, JoinSettings, JoiningNode, MemberLiveness,
    Role, Status, Store, Timings,
};
use model::{NodeId, Site};
use port::{Port, WorldState};
use sorted::{SortedMap, SortedSet};

pub(crate) struct World {
    shared: Arc<WorldState>,
    pub(crate) nodes: SortedMap<u16, Node>,
    /// The nodes that start as edge nodes.
    pub(crate) edges: SortedSet<u16>,
    pub(crate) timings: Timings,
    pub(crate) snapshot_after: Option<u64>,
}

pub(crate) struct Node {
    pub(crate) control: Option<Control>,
    pub(crate) disk: MemoryDisk,
    pub(crate) rack: Option<String>,
}

impl Node {
    pub(crate) fn on(disk: MemoryDisk) -> Self {
        Self {
            control: None,
            disk,
            rack: None,
        }
    }

    pub(crate) fn in_rack(rack: &str) -> Self {
        Self {
            rack: Some(rack.to_owned()),
            ..Self::on(MemoryDisk::new())
        }
    }
}

impl World {
    pub(crate) fn new() -> Self {
        Self::with_seed(1)
    }

    pub(crate) fn with_seed(seed: u64) -> Self {
        Self {
            shared: Arc::new(WorldState::new(seed)),
            nodes: SortedMap::new(),
            edges: SortedSet::new(),
            timings: Timings::product(),
            snapshot_after: None,
        }
    }

    pub(crate) async fn of(count: u16) -> Self {
        let mut world = Self::new();
        world.start_all(count).await;
        world
    }

    /// Returns a cluster of `count` nodes that take a snapshot after `entries` entries.
    pub(crate) async fn with_snapshots(count: u16, entries: u64) -> Self {
        let mut world = Self::new();
        world.snapshot_after = Some(entries);
        world.start_all(count).await;
        world
    }

    /// Starts nodes `1..=count`, with node 1 as the founder, and waits for convergence.
    pub(crate) async fn start_all(&mut self, count: u16) {
        for id in 1..=count {
            self.start(id).await.unwrap();
        }
        self.converge(count.into()).await;
    }

    /// Waits until every node sees the expected number of voters for a cluster of `nodes`, and the same catalog.
    pub(crate) async fn converge(&self, nodes: usize) {
        let wanted = model::limits::voters_among(nodes);
        let is_final = |status: Status| status.stable && status.voters.len() == wanted;
        let are_final = || self.running().map(Control::status).all(is_final);
        self.until("the voters are chosen", 30, are_final).await;
        self.until_equal().await;
    }

    pub(crate) async fn start(&mut self, id: u16) -> Result<(), ControlError> {
        let fresh = || Node::on(MemoryDisk::new());
        let store = self.nodes.entry(id).or_insert_with(fresh).disk.open();
        let control = self.open(id, store).await;
        self.shared.running.lock().insert(id, control.clone());
        let outcome = self.enter(id, &control).await;
        if outcome.is_err() {
            control.crash();
            self.shared.running.lock().remove(&id);
            return outcome;
        }
        self.note(id, true);
        self.nodes.get_mut(&id).unwrap().control = Some(control);
        Ok(())
    }

    /// Starts and then crashes a node whose disk may fail during startup.
    pub(crate) async fn try_start(&mut self, id: u16) -> Result<(), String> {
        let store = self.nodes[&id].disk.open();
        let control = self.try_open(id, store).await?;
        self.shared.running.lock().insert(id, control.clone());
        let outcome = self.enter(id, &control).await;
        control.crash();
        self.shared.running.lock().remove(&id);
        outcome.map_err(|error| error.to_string())
    }

    /// Asks node `other` to register `control` as `id`.
    pub(crate) async fn register_from(
        &self,
        control: &Control,
        other: u16,
        id: u16,
    ) -> Result<(), ControlError> {
        let registration = control.registration(&self.introduction(id)).await?;
        let newcomer = JoiningNode {
            claim: &control.claim(),
            is_named: true,
        };
        let joined = self.control(other).handle_join(&newcomer, registration);
        let outcome = match joined.await {
            Ok(outcome) => outcome?,
            Err(why) => return Err(ControlError::Unavailable(why.to_string())),
        };
        control.joined(&outcome).await
    }

    /// Opens a `Control` without making it reachable or registering it.
    pub(crate) async fn open(&self, id: u16, store: Arc<dyn Store>) -> Control {
        self.try_open(id, store).await.unwrap()
    }

    async fn try_open(&self, id: u16, store: Arc<dyn Store>) -> Result<Control, String> {
        let options = ControlOptions {
            is_edge: self.edges.contains(&id),
            store,
            timings: self.timings.clone(),
            snapshot_after: self.snapshot_after,
            encryption: catalog::Encryption::Off,
            topic_memory: 0,
        };
        let port = Arc::new(Port::new(id, self.shared.clone()));
        let deps = ControlDeps {
            network: port.clone(),
            liveness: port.clone(),
            clock: port.clone(),
            entropy: port.clone(),
        };
        let opened = Control::open(options, deps).await;
        let control = opened.map_err(|error| error.to_string())?;
        port.set_boot(control.boot());
        Ok(control)
    }

    /// Opens a member's `Control` and makes it reachable, without registering its boot.
    pub(crate) async fn open_member(&mut self, id: u16, store: Arc<dyn Store>) -> Control {
        let control = self.open(id, store).await;
        self.shared.running.lock().insert(id, control.clone());
        self.note(id, true);
        self.nodes.get_mut(&id).unwrap().control = Some(control.clone());
        control
    }

    /// Restarts stopped members. Opens all before registering any, because registering needs a quorum.
    pub(crate) async fn restart_together(&mut self, ids: &[u16]) {
        for id in ids {
            self.reopen(*id).await;
        }
        for id in ids {
            self.register(*id).await;
        }
    }

    pub(crate) async fn reopen(&mut self, id: u16) -> Control {
        self.open_member(id, self.nodes[&id].disk.open()).await
    }

    pub(crate) async fn register(&self, id: u16) {
        let introduction = self.introduction(id);
        self.control(id).register(&introduction).await.unwrap();
    }

    /// Opens a second process of a node, on a copy of its disk.
    pub(crate) async fn open_copy(&self, id: u16) -> Control {
        self.open(id, self.nodes[&id].disk.copy().open()).await
    }

    /// Commits a command through node `id`.
    pub(crate) async fn commit(&self, id: u16, command: Command) -> CommandOutcome {
        self.control(id).propose(command).await.unwrap()
    }

    pub(crate) fn forget_disk(&self, seen_by: u16, id: u16) -> Command {
        let id = NodeId(id);
        let view = self.control(seen_by).view();
        Command::ForgetDisk {
            id,
            incarnation: view.node(id).unwrap().incarnation,
            lose_partitions: true,
        }
    }

    async fn enter(&self, id: u16, control: &Control) -> Result<(), ControlError> {
        let introduction = self.introduction(id);
        if control.identity().member.is_some() {
            return control.register(&introduction).await.map(drop);
        }
        let others = self.shared.running.lock().clone();
        let mut others = others
            .into_iter()
            .filter(|(other, control)| *other != id && control.identity().member.is_some());
        match others.next() {
            None => control.found(&introduction).await.map(drop),
            Some((other, _)) => self.register_from(control, other, id).await,
        }
    }

    pub(crate) fn introduction(&self, id: u16) -> JoinSettings {
        JoinSettings {
            id: Some(NodeId(id)),
            site: Site::EVERYWHERE,
            addresses: Addresses {
                peer: format!("10.0.0.{id}:7946"),
                http: format!("10.0.0.{id}:7070"),
            },
            rack: self.nodes.get(&id).and_then(|node| node.rack.clone()),
        }
    }

    pub(crate) fn kill(&mut self, id: u16) {
        let node = self.nodes.get_mut(&id).unwrap();
        if let Some(control) = node.control.take() {
            control.crash();
        }
        node.disk.crash(false);
        self.shared.running.lock().remove(&id);
        self.note(id, false);
    }

    /// Cuts or restores the link from `from` to `to`, in that direction only.
    pub(crate) fn cut(&self, from: u16, to: u16, is_cut: bool) {
        let mut cut = self.shared.cut.lock();
        if is_cut {
            cut.insert((from, to));
        } else {
            cut.remove(&(from, to));
        }
    }

    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        *self.shared.latency.lock() = round_trip / 2;
    }

    pub(crate) fn cut_both_ways(&self, one: u16, other: u16, is_cut: bool) {
        self.cut(one, other, is_cut);
        self.cut(other, one, is_cut);
    }

    /// Cuts or restores all links of a node.
    pub(crate) fn isolate(&self, id: u16, is_cut: bool) {
        let others = self.nodes.keys().filter(|other| **other != id);
        others.for_each(|other| self.cut_both_ways(id, *other, is_cut));
    }

    /// Sets the failure detector's opinion of a node.
    pub(crate) fn note(&self, id: u16, alive: bool) {
        let since = self.shared.now();
        let belief = MemberLiveness { alive, since };
        self.shared.members.lock().insert(NodeId(id), belief);
    }

    pub(crate) fn forget(&self, id: u16) {
        self.shared.members.lock().remove(&NodeId(id));
    }

    pub(crate) fn control(&self, id: u16) -> &Control {
        self.nodes[&id].control.as_ref().unwrap()
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Control> {
        self.nodes.values().filter_map(|node| node.control.as_ref())
    }

    pub(crate) fn last_request(&self, kind: u8) -> Bytes {
        self.shared.last_requests.lock()[&kind].clone()
    }

    /// Answers the next such request between two nodes with `answer`, without delivering it.
    pub(crate) fn answer_once(&self, request: Vec<u8>, answer: Vec<u8>) {
        *self.shared.canned.lock() = Some((request.into(), answer.into()));
    }

    pub(crate) fn arrived(&self) -> SortedMap<u16, u64> {
        self.shared.arrived.lock().clone()
    }

    /// Returns the number of delivered messages, and a hash of all of them.
    pub(crate) fn heard(&self) -> (u64, u64) {
        *self.shared.heard.lock()
    }

    /// Returns the leader, if exactly one running node believes that it leads.
    pub(crate) fn leader(&self) -> Option<u16> {
        let leads = |node: &&Node| {
            let status = node.control.as_ref().map(Control::status);
            status.is_some_and(|status| status.role == Role::Leader && status.controller.is_some())
        };
        let mut leaders = self.nodes.iter().filter(|(_, node)| leads(node));
        let leader = leaders.next().map(|(id, _)| *id);
        leader.filter(|_| leaders.next().is_none())
    }

    pub(crate) async fn until_leader(&self, seconds: u64) -> u16 {
        self.until("a leader is elected", seconds, || self.leader().is_some())
            .await;
        self.leader().unwrap()
    }

    pub(crate) async fn until_led_by(&self, id: u16, seconds: u64) {
        let leads = || self.leader() == Some(id);
        self.until(&format!("node {id} leads"), seconds, leads)
            .await;
    }

    pub(crate) async fn until_replaced(&self, old: u16, seconds: u64) {
        let is_replaced = || self.leader().is_some_and(|leader| leader != old);
        self.until("another node leads", seconds, is_replaced).await;
    }

    pub(crate) async fn until_equal(&self) {
        self.until("all nodes have the same catalog", 30, || {
            let Some(first) = self.running().next() else {
                return false;
            };
            let applied = first.status().applied;
            applied.is_some()
                && self.running().all(|it| it.status().applied == applied)
                && self
                    .running()
                    .all(|it| it.view().encode() == first.view().encode())
        })
        .await;
    }

    pub(crate) async fn until(&self, what: &str, seconds: u64, condition: impl Fn() -> bool) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(seconds);
        while !condition() {
            if tokio::time::Instant::now() > deadline {
                let all: Vec<_> = self.running().map(Control::status).collect();
                panic!("{what}: not within {seconds} s\n{all:#?}");
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

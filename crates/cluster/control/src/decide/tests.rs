use expect_test::{Expect, expect};

use super::*;

mod convergence;
mod voters;

/// Long enough without a response for a node to count as unresponsive.
const SILENT: Duration = Duration::from_secs(2);

struct Scene {
    facts: ControllerInput,
    memory: ControllerState,
    timings: Timings,
}

impl Scene {
    /// Creates healthy nodes `1..=count`. The first `voters` of them vote, and node `leader` leads.
    fn new(count: u16, voters: u16, leader: u16) -> Self {
        let now = Instant::ZERO.after(Duration::from_secs(1000));
        let ids = || (1..=count).map(NodeId);
        let raft = |id: NodeId| RaftId::new(id, 0);
        let alive = MemberLiveness {
            alive: true,
            since: Instant::ZERO,
        };
        let facts = ControllerInput {
            now,
            me: raft(NodeId(leader)),
            leading: Some(LeaderProgress {
                term: 7,
                quorum_heard: Some(Duration::ZERO),
                last: 100,
                matched: ids().map(|id| (raft(id), 100)).collect(),
                heard: ids().map(|id| (raft(id), Duration::ZERO)).collect(),
            }),
            nodes: ids().map(node).collect(),
            members: ids().map(|id| (id, alive)).collect(),
            voters: ids().filter(|id| id.0 <= voters).map(raft).collect(),
            learners: ids().filter(|id| id.0 > voters).map(raft).collect(),
            stable: true,
            half_done: false,
            transfer_seen: None,
        };
        Self {
            facts,
            memory: ControllerState::default(),
            timings: Timings::product(),
        }
    }

    fn with(mut self, change: impl FnOnce(&mut ControllerInput)) -> Self {
        change(&mut self.facts);
        self
    }

    fn leading(&mut self) -> &mut LeaderProgress {
        self.facts.leading.as_mut().unwrap()
    }

    fn node(&mut self, id: u16) -> &mut NodeFacts {
        let mut nodes = self.facts.nodes.iter_mut();
        nodes.find(|node| node.id.0 == id).unwrap()
    }

    /// Sets a node's liveness in gossip, and its Raft responsiveness to match.
    fn believe(&mut self, id: u16, alive: bool) {
        let since = self.facts.now;
        let belief = MemberLiveness { alive, since };
        self.facts.members.insert(NodeId(id), belief);
        self.hear(id, if alive { Duration::ZERO } else { SILENT });
    }

    fn fence_down(&mut self, id: u16) {
        self.node(id).fenced = true;
        self.believe(id, false);
    }

    fn hear(&mut self, id: u16, ago: Duration) {
        let raft_id = self.node(id).raft_id;
        self.leading().heard.insert(raft_id, ago);
    }

    fn look(&mut self) -> Vec<Action> {
        decide(&mut self.memory, &self.timings, &self.facts, false)
    }

    /// Ticks every 250 ms, and returns a trace of the changes in the actions, without applying them.
    fn watch(&mut self, seconds: u64) -> String {
        let begin = self.facts.now;
        let mut trace = Vec::new();
        let mut before = Vec::new();
        for _ in 0..=seconds * 4 {
            let actions = self.look();
            if actions != before {
                let at = self.facts.now.since(begin);
                trace.push(format!("{at:?}: {}", shown(&actions)));
            }
            before = actions;
            self.facts.now = self.facts.now.after(Duration::from_millis(250));
        }
        trace.join(" | ")
    }
}

fn node(id: NodeId) -> NodeFacts {
    NodeFacts {
        id,
        raft_id: RaftId::new(id, 0),
        incarnation: Incarnation(1),
        rack: None,
        state: NodeState::Active,
        fenced: false,
        awaits_disk: false,
        is_edge: false,
        has_replicas: false,
    }
}

fn shown(actions: &[Action]) -> String {
    let words = actions.iter().map(|action| match action {
        Action::Silence(true) => "silent".to_owned(),
        Action::Silence(false) => "-".to_owned(),
        Action::Fence {
            id, fenced: true, ..
        } => format!("fence {id}"),
        Action::Fence { id, .. } => format!("free {id}"),
        Action::Follow(nodes) => format!("follow {}", named(nodes)),
        Action::Forget(nodes) => format!("forget {}", named(nodes)),
        Action::Vote(nodes) => format!("vote {}", named(nodes)),
        Action::Finish => "finish".to_owned(),
        Action::Transfer(node) => format!("transfer {}", named(&SortedSet::from([*node]))),
    });
    words.collect::<Vec<_>>().join(", ")
}

/// Formats node ids, with `'N` appended for a node's Nth replacement disk.
fn named(nodes: &SortedSet<RaftId>) -> String {
    let names = nodes.iter().map(|node| match node.0 >> 16 {
        0 => node.node().to_string(),
        disk => format!("{}'{disk}", node.node()),
    });
    names.collect::<Vec<_>>().join("+")
}

fn check(mut scene: Scene, expected: Expect) {
    expected.assert_eq(&shown(&scene.look()));
}

#[test]
fn a_node_is_fenced_while_it_is_down() {
    let mut scene = Scene::new(5, 5, 5);
    scene.node(1).fenced = true;
    check(scene, expect!["-, free 1"]);
    // A node that has not responded since it was fenced stays fenced, because gossip may be late.
    let mut unheard = Scene::new(5, 5, 5);
    unheard.node(1).fenced = true;
    unheard.hear(1, Duration::from_millis(100));
    check(unheard, expect!["-"]);
    // The old process of a node whose disk was declared lost does not lift the fence.
    let mut awaited = Scene::new(5, 5, 5);
    awaited.node(1).fenced = true;
    awaited.node(1).awaits_disk = true;
    check(awaited, expect!["-"]);
    // A new incarnation restarts the fencing delay.
    let mut restarted = Scene::new(5, 5, 5);
    let since = Instant::ZERO;
    let down = MemberLiveness {
        alive: false,
        since,
    };
    restarted.facts.members.insert(NodeId(1), down);
    restarted.hear(1, SILENT);
    expect!["0ns: - | 2.5s: -, fence 1"].assert_eq(&restarted.watch(3));
    restarted.node(1).incarnation = Incarnation(2);
    expect!["0ns: - | 2.5s: -, fence 1"].assert_eq(&restarted.watch(3));
    // A node that gossip has never seen is fenced after `unknown_after`.
    let mut unknown = Scene::new(5, 5, 5);
    unknown.facts.members.remove(&NodeId(1));
    unknown.leading().heard.clear();
    expect!["0ns: - | 10s: -, fence 1"].assert_eq(&unknown.watch(12));
    // A node that responds to the leader is not fenced, whatever gossip says.
    let mut answers = Scene::new(5, 5, 5);
    answers.facts.members.clear();
    answers.believe(1, false);
    answers.hear(1, Duration::from_millis(200));
    expect!["0ns: -"].assert_eq(&answers.watch(30));
    // A leader that has no quorum, or is busy, changes no fences.
    let mut deaf = Scene::new(5, 5, 5);
    deaf.node(1).fenced = true;
    deaf.leading().quorum_heard = Some(Duration::from_millis(1500));
    check(deaf, expect!["-"]);
    let mut busy = Scene::new(5, 5, 5);
    busy.node(1).fenced = true;
    let actions = decide(&mut busy.memory, &busy.timings, &busy.facts, true);
    assert_eq!(actions, [Action::Silence(false)]);
}

#[test]
fn leadership_moves_to_the_highest_voter_once_it_is_stable() {
    expect![
        "0ns: - | 30s: -, transfer 5 | 30.25s: - | 33s: silent | 36s: - | 37s: silent | 40s: -"
    ]
    .assert_eq(&Scene::new(5, 5, 1).watch(40));
    // The leader already has the highest id.
    expect!["0ns: -"].assert_eq(&Scene::new(5, 5, 5).watch(100));
    // The next transfer comes a minute after the last known one.
    let mut early = Scene::new(3, 3, 1);
    early.facts.transfer_seen = Some(early.facts.now);
    expect!["0ns: - | 60s: -, transfer 3 | 60.25s: -"].assert_eq(&early.watch(61));
    // The highest node has just returned. The leader waits for it, and does not pick the second highest.
    let mut back = Scene::new(3, 3, 1);
    back.watch(10);
    back.believe(3, true);
    back.memory.steady.remove(&RaftId(3));
    expect!["0ns: - | 30s: -, transfer 3"].assert_eq(&back.watch(30));
    // The same holds if the highest node restarts before gossip notices.
    let mut again = Scene::new(3, 3, 1);
    again.watch(10);
    again.node(3).incarnation = Incarnation(2);
    expect!["0ns: - | 30s: -, transfer 3"].assert_eq(&again.watch(30));
    // A node that lacks the last entry does not get leadership.
    let mut behind = Scene::new(3, 3, 1);
    behind.leading().matched.insert(RaftId(3), 99);
    expect!["0ns: -"].assert_eq(&behind.watch(60));
}

#[test]
fn a_leader_without_a_quorum_is_silent_for_three_quarters_of_the_time() {
    let mut scene = Scene::new(3, 3, 3);
    for seconds in 0..13 {
        scene.leading().quorum_heard = Some(Duration::from_secs(seconds));
        let is_silent = matches!(seconds, 3..=5 | 7..=9 | 11..);
        assert_eq!(scene.look(), [Action::Silence(is_silent)], "{seconds} s");
    }
    // Only a leader gets the `Silence` action.
    scene.facts.leading = None;
    check(scene, expect!["-"]);
}

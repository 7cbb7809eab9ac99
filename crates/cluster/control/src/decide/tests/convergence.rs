//! A property test: every initial configuration converges to an odd number of voters.

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
struct RandomNode {
    votes: bool,
    /// `Some(true)` if the node was removed; `Some(false)` if its disk was replaced.
    gone: Option<bool>,
    drained: bool,
    fenced: bool,
    /// The liveness in gossip; `None` if the node was never seen.
    alive: Option<bool>,
    matched: Option<u64>,
    rack: u8,
}

fn drawn() -> impl Strategy<Value = RandomNode> {
    let rarely = || prop::bool::weighted(0.15);
    let gone = prop_oneof![8 => Just(None), 1 => any::<bool>().prop_map(Some)];
    let alive = prop_oneof![8 => Just(Some(true)), 2 => Just(Some(false)), 1 => Just(None)];
    let matched = prop_oneof![9 => Just(Some(1000)), 1 => Just(Some(100)), 1 => Just(None)];
    let node = (
        any::<bool>(),
        gone,
        rarely(),
        rarely(),
        alive,
        matched,
        0..4u8,
    );
    node.prop_map(
        |(votes, gone, drained, fenced, alive, matched, rack)| RandomNode {
            votes,
            gone,
            drained,
            fenced,
            alive,
            matched,
            rack,
        },
    )
}

fn scene(drawn: &[RandomNode], leader: prop::sample::Index) -> Option<Scene> {
    let mut scene = Scene::new(0, 0, 1);
    scene.leading().last = 1000;
    scene.leading().matched.clear();
    for (place, it) in drawn.iter().enumerate() {
        let id = NodeId(u16::try_from(place).unwrap() + 1);
        let first = RaftId::new(id, 0);
        if it.votes && scene.facts.voters.len() < 5 {
            scene.facts.voters.insert(first);
        } else {
            scene.facts.learners.insert(first);
        }
        let leading = scene.leading();
        leading.matched.extend(it.matched.map(|to| (first, to)));
        if it.alive == Some(true) {
            leading.heard.insert(first, Duration::ZERO);
        }
        let since = Instant::ZERO;
        let belief = it.alive.map(|alive| (id, MemberLiveness { alive, since }));
        scene.facts.members.extend(belief);
        let disk = match it.gone {
            Some(true) => continue,
            Some(false) => 1,
            None => 0,
        };
        scene.facts.nodes.push(NodeFacts {
            raft_id: RaftId::new(id, disk),
            rack: (it.rack > 0).then(|| it.rack.to_string()),
            state: if it.drained {
                NodeState::Draining
            } else {
                NodeState::Active
            },
            fenced: it.fenced,
            ..node(id)
        });
    }
    let voters: Vec<RaftId> = scene.facts.voters.iter().copied().collect();
    let registered = |it: &RaftId| scene.facts.nodes.iter().any(|node| node.raft_id == *it);
    let leaders: Vec<RaftId> = voters.into_iter().filter(registered).collect();
    scene.facts.me = *leaders.get(leader.index(leaders.len().max(1)))?;
    Some(scene)
}

impl Scene {
    fn is_live(&self, voter: RaftId) -> bool {
        let is_registered = self.facts.nodes.iter().any(|node| node.raft_id == voter);
        let belief = self.facts.members.get(&voter.node());
        is_registered && (voter == self.facts.me || belief.is_some_and(|is| is.alive))
    }

    fn has_majority(&self, voters: &SortedSet<RaftId>) -> bool {
        let live = voters.iter().filter(|voter| self.is_live(**voter));
        live.count() * 2 > voters.len()
    }

    /// Applies an action as Raft and the catalog would.
    fn perform(&mut self, action: Action) {
        let facts = &mut self.facts;
        match action {
            Action::Silence(_) | Action::Finish => {}
            Action::Fence { id, fenced, .. } => self.node(id.0).fenced = fenced,
            Action::Follow(nodes) => {
                for node in nodes {
                    self.leading().matched.insert(node, 1000);
                    if self.is_live(node) {
                        self.leading().heard.insert(node, Duration::ZERO);
                    }
                    self.facts.learners.insert(node);
                }
            }
            Action::Forget(nodes) => facts.learners.retain(|node| !nodes.contains(node)),
            Action::Vote(next) => {
                self.check(&next);
                let known = &self.facts.voters | &self.facts.learners;
                self.facts.learners = &known - &next;
                self.facts.voters = next;
                if !self.facts.voters.contains(&self.facts.me) {
                    let heir = self.facts.voters.first().copied();
                    self.lead(heir.expect("there is a voter"));
                }
            }
            Action::Transfer(to) => {
                assert!(self.facts.voters.contains(&to) && self.is_live(to));
                self.lead(to);
            }
        }
    }

    fn lead(&mut self, leader: RaftId) {
        let old = std::mem::replace(&mut self.facts.me, leader);
        // `members` omits the local node, so add the old leader as alive.
        let since = Instant::ZERO;
        let alive = MemberLiveness { alive: true, since };
        self.facts.members.insert(old.node(), alive);
        self.leading().term += 1;
        self.leading().matched.insert(old, 1000);
        self.leading().heard.insert(old, Duration::ZERO);
    }

    fn check(&self, next: &SortedSet<RaftId>) {
        let now = &self.facts.voters;
        assert!(self.has_majority(now), "{now:?} have no majority");
        assert!(self.has_majority(next), "{now:?} to {next:?}");
        assert!(
            now.symmetric_difference(next).count() <= 2,
            "{now:?} to {next:?} at once"
        );
        let known = now | &self.facts.learners;
        assert!(next.is_subset(&known), "{next:?} are not of {known:?}");
        assert!(next.len() % 2 == 1 && next.len() <= 5, "{next:?}");
        let kept = now & next;
        let leader_stays = next.contains(&self.facts.me);
        assert!(
            leader_stays || kept.is_empty(),
            "{next:?} without the leader"
        );
    }

    fn is_active(&self, voter: RaftId) -> bool {
        let mut nodes = self.facts.nodes.iter();
        nodes.any(|node| node.raft_id == voter && node.state == NodeState::Active)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_support::scaled(200, 2000)))]

    #[test]
    fn every_cluster_converges_to_an_odd_number_of_voters(
        drawn in prop::collection::vec(drawn(), 1..10),
        leader in any::<prop::sample::Index>(),
    ) {
        let Some(mut scene) = scene(&drawn, leader) else {
            return Ok(());
        };
        let mut quiet = 0;
        for _ in 0..100 {
            let actions = scene.look();
            let is_quiet = actions.iter().all(|action| matches!(action, Action::Silence(_)));
            quiet = if is_quiet { quiet + 1 } else { 0 };
            actions.into_iter().for_each(|action| scene.perform(action));
            // Longer than every delay in `Timings`.
            scene.facts.now = scene.facts.now.after(Duration::from_secs(61));
        }
        prop_assert!(quiet > 10, "the voters do not converge: {:?}", scene.facts);
        let voters = &scene.facts.voters;
        let stuck = !scene.has_majority(voters) || !scene.is_active(scene.facts.me);
        prop_assert!(voters.len() % 2 == 1 || stuck, "{:?}", scene.facts);
        // No eligible node is left out if it could grow the voter set or replace a lost voter.
        let fit = scene.facts.nodes.iter().filter(|node| {
            let matched = scene.facts.leading.as_ref().unwrap().matched.get(&node.raft_id);
            let is_caught_up = node.raft_id == scene.facts.me || matched == Some(&1000);
            node.state == NodeState::Active && !node.fenced && is_caught_up && scene.is_live(node.raft_id)
        });
        let fit: SortedSet<RaftId> = fit.map(|node| node.raft_id).collect();
        let mut wanted = model::limits::voters_among(fit.len());
        // Three are enough if one rack would have the majority of five.
        let in_rack = |rack: u8| scene.facts.nodes.iter().filter(|it| fit.contains(&it.raft_id) && it.rack == Some(rack.to_string())).count();
        let surplus: usize = (1..=9).map(|rack| in_rack(rack).saturating_sub(2)).sum();
        if fit.len() - surplus < 5 {
            wanted = wanted.min(3);
        }
        // A lagging voter still counts, because it will catch up.
        let serve = voters.iter().filter(|it| scene.is_live(**it) && scene.is_active(**it));
        prop_assert!(serve.count() >= wanted || stuck, "{:?}", scene.facts);
    }
}

//! Tests of the choice of learners and voters.

use expect_test::expect;

use super::*;

#[test]
fn voters_grow_only_with_eligible_nodes() {
    // Steady state: five of nine nodes vote, and the highest voter leads.
    check(Scene::new(9, 5, 5), expect!["-"]);
    // The voter set grows to three and to five, preferring high ids.
    check(Scene::new(2, 1, 1), expect!["-"]);
    check(Scene::new(3, 1, 1), expect!["-, vote 1+2+3"]);
    check(Scene::new(4, 3, 3), expect!["-"]);
    check(Scene::new(9, 3, 1), expect!["-, vote 1+2+3+8+9"]);
    // A joint configuration is completed first.
    let half = |facts: &mut ControllerInput| (facts.stable, facts.half_done) = (false, true);
    check(Scene::new(3, 1, 1).with(half), expect!["-, finish"]);
    // No growth during another change, or with a node that is lagging, down or draining.
    check(Scene::new(3, 1, 1).with(|f| f.stable = false), expect!["-"]);
    let mut behind = Scene::new(3, 1, 1);
    behind.leading().last = 1_000;
    check(behind, expect!["-"]);
    let mut unknown = Scene::new(3, 1, 1);
    unknown.facts.members.remove(&NodeId(2));
    unknown.leading().heard.clear();
    check(unknown, expect!["-"]);
    let mut down = Scene::new(3, 1, 1);
    down.believe(2, false);
    check(down, expect!["-"]);
    let mut drained = Scene::new(3, 1, 1);
    drained.node(2).state = NodeState::Draining;
    check(drained, expect!["-"]);
    // No growth with a node that has stopped responding, even if gossip sees it.
    let mut silent = Scene::new(3, 1, 1);
    silent.hear(2, SILENT);
    check(silent, expect!["-"]);
    // No growth while a voter lags, because fewer than five nodes are eligible.
    let mut lags = Scene::new(5, 3, 3);
    lags.leading().last = 1_000;
    for id in [2, 3, 4, 5] {
        lags.leading().matched.insert(RaftId(id), 1_000);
    }
    check(lags, expect!["-"]);
}

#[test]
fn an_even_voter_set_becomes_odd() {
    check(Scene::new(3, 2, 2), expect!["-, vote 1+2+3"]);
    check(Scene::new(9, 4, 1), expect!["-, vote 1+2+3+4+9"]);
    // Without a spare, a voter that is down is dropped, or else the lowest one.
    check(Scene::new(2, 2, 2), expect!["-, vote 2"]);
    check(Scene::new(2, 2, 1), expect!["-, vote 1"]);
    check(Scene::new(4, 4, 1), expect!["-, vote 1+3+4"]);
    let mut down = Scene::new(4, 4, 4);
    down.fence_down(3);
    check(down, expect!["-, vote 1+2+4"]);
    // No change while the old set lacks a majority.
    let mut half = Scene::new(2, 2, 2);
    half.fence_down(1);
    check(half, expect!["-"]);
    // A draining leader transfers leadership first.
    let mut leaves = Scene::new(4, 4, 4);
    leaves.node(4).state = NodeState::Draining;
    check(leaves, expect!["-, transfer 3"]);
}

#[test]
fn the_higher_of_two_nodes_becomes_the_only_voter() {
    expect!["0ns: - | 30s: -, vote 2 | 30.25s: -"].assert_eq(&Scene::new(2, 1, 1).watch(40));
    // The vote moves to the lower node only if the higher one drains.
    let mut highest = Scene::new(2, 1, 1).with(|facts| {
        facts.me = RaftId(2);
        std::mem::swap(&mut facts.voters, &mut facts.learners);
    });
    expect!["0ns: -"].assert_eq(&highest.watch(100));
    highest.node(2).state = NodeState::Draining;
    check(highest, expect!["-, vote 1"]);
    // After the change commits, leadership follows the vote unless openraft has already moved it.
    let gave = Scene::new(2, 1, 1).with(|facts| facts.me = RaftId(2));
    check(gave, expect!["-, transfer 1"]);
    // A lagging or unresponsive node does not get the vote.
    let mut behind = Scene::new(2, 1, 1);
    behind.leading().matched.insert(RaftId(2), 99);
    let mut silent = Scene::new(2, 1, 1);
    silent.hear(2, SILENT);
    for mut scene in [behind, silent] {
        expect!["0ns: -"].assert_eq(&scene.watch(60));
    }
}

#[test]
fn removed_and_draining_nodes_are_replaced() {
    // A new node first becomes a learner.
    check(
        Scene::new(3, 3, 3).with(|f| f.nodes.push(node(NodeId(8)))),
        expect!["-, follow 8"],
    );
    // A removed voter is replaced if there is a spare. Otherwise a second voter is demoted too.
    let removed = |facts: &mut ControllerInput| facts.nodes.retain(|node| node.id.0 != 2);
    check(Scene::new(5, 5, 5).with(removed), expect!["-, vote 3+4+5"]);
    check(Scene::new(3, 3, 3).with(removed), expect!["-, vote 3"]);
    check(
        Scene::new(6, 5, 5).with(removed),
        expect!["-, vote 1+3+4+5+6"],
    );
    // A removed learner leaves the group.
    let gone = |facts: &mut ControllerInput| facts.nodes.retain(|node| node.id.0 != 6);
    check(Scene::new(6, 5, 5).with(gone), expect!["-, forget 6"]);
    // A replacement disk joins as a learner under a new Raft id before the old id leaves.
    let mut replaced = Scene::new(3, 3, 3);
    replaced.node(2).raft_id = RaftId::new(NodeId(2), 1);
    check(replaced, expect!["-, follow 2'1"]);
    // A draining voter is replaced if there is a spare, and otherwise keeps its vote.
    let mut drained = Scene::new(3, 3, 3);
    drained.node(1).state = NodeState::Draining;
    check(drained, expect!["-"]);
    let mut followed = Scene::new(4, 3, 3);
    followed.node(1).state = NodeState::Draining;
    check(followed, expect!["-, vote 2+3+4"]);
    // The removed voter leaves, together with the voter that is down.
    let mut several = Scene::new(5, 5, 5).with(removed);
    several.node(1).state = NodeState::Draining;
    several.fence_down(4);
    check(several, expect!["-, vote 1+3+5"]);
    // No change while a voter of the new set is unresponsive: node 1 may have just died, although gossip still sees it.
    // Once it is known to be down, it is replaced first.
    let mut dying = Scene::new(4, 3, 3);
    dying.node(2).state = NodeState::Draining;
    dying.hear(1, SILENT);
    check(dying, expect!["-"]);
    let mut down = Scene::new(4, 3, 3);
    down.node(2).state = NodeState::Draining;
    down.fence_down(1);
    check(down, expect!["-, vote 2+3+4"]);
    let mut dead = Scene::new(3, 3, 3).with(removed);
    dead.hear(1, SILENT);
    check(dead, expect!["-"]);
    let mut five = Scene::new(5, 4, 4);
    five.hear(1, SILENT);
    five.hear(2, SILENT);
    check(five, expect!["-"]);
    let mut thin = Scene::new(3, 3, 3).with(removed);
    thin.believe(1, false);
    check(thin, expect!["-"]);
}

#[test]
fn a_draining_leader_transfers_leadership_to_a_responsive_voter() {
    let leaves = |facts: &mut ControllerInput| facts.nodes[2].state = NodeState::Draining;
    check(Scene::new(3, 3, 3).with(leaves), expect!["-, transfer 2"]);
    // Node 2 is alive in gossip but does not respond to Raft, so node 1 gets leadership.
    let mut silent = Scene::new(3, 3, 3).with(leaves);
    silent.hear(2, SILENT);
    check(silent, expect!["-, transfer 1"]);
    // All nodes are draining, so there is no better leader.
    let drained = |facts: &mut ControllerInput| {
        for node in &mut facts.nodes {
            node.state = NodeState::Draining;
        }
    };
    check(Scene::new(3, 3, 3).with(drained), expect!["-"]);
    // A leader that is not a voter transfers leadership even to a draining voter.
    let gave = |facts: &mut ControllerInput| facts.me = RaftId(2);
    check(
        Scene::new(2, 1, 1).with(drained).with(gave),
        expect!["-, transfer 1"],
    );
}

#[test]
fn voters_that_are_down_are_replaced_but_not_dropped() {
    let mut alone = Scene::new(5, 5, 5);
    alone.believe(2, false);
    expect!["0ns: - | 2.5s: -, fence 2"].assert_eq(&alone.watch(20));
    alone.node(2).fenced = true;
    expect!["0ns: -"].assert_eq(&alone.watch(20));
    let mut replaced = Scene::new(7, 5, 5);
    replaced.fence_down(2);
    check(replaced, expect!["-, vote 1+3+4+5+7"]);
}

#[test]
fn voters_are_chosen_from_different_racks() {
    let mut scene = Scene::new(6, 3, 3);
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b"), (4, "c"), (5, "b"), (6, "a")] {
        scene.node(id).rack = Some(rack.to_owned());
    }
    check(scene, expect!["-, vote 1+2+3+4+5"]);
}

#[test]
fn no_rack_keeps_a_majority_whatever_order_the_nodes_joined_in() {
    // The racks of nodes 1 and up, the number of them that vote at first, and the racks of the voters in the end.
    let cases = [
        ("aaabbc", 5, "aabbc"),
        ("aaabbc", 3, "aabbc"),
        ("aaabc", 5, "abc"),
        ("aaabc", 3, "abc"),
        ("aaaaabc", 5, "abc"),
        ("abcaa", 3, "abc"),
        ("abcab", 3, "aabbc"),
        ("aaaaabb", 5, "aaaaa"),
        ("aaaaa", 3, "aaaaa"),
    ];
    for (racks, voters, expected) in cases {
        let mut scene = Scene::new(racks.len() as u16, voters, 1);
        for (id, rack) in (1..).zip(racks.chars()) {
            scene.node(id).rack = Some(rack.to_string());
        }
        for _ in 0..10 {
            if let [_, Action::Vote(next)] = &scene.look()[..] {
                scene.facts.learners = &(&scene.facts.voters | &scene.facts.learners) - next;
                scene.facts.voters.clone_from(next);
            }
        }
        let voters = scene.facts.voters.clone();
        let found = voters
            .iter()
            .filter_map(|it| scene.node(it.node().0).rack.clone());
        let mut found: Vec<String> = found.collect();
        found.sort();
        assert_eq!(found.concat(), expected, "{racks}");
        check(scene, expect!["-"]);
    }
}

#[test]
fn edge_nodes_get_no_vote_and_lose_one_that_they_had() {
    let edges_from = |first: usize| {
        move |facts: &mut ControllerInput| {
            for node in &mut facts.nodes[first - 1..] {
                node.is_edge = true;
            }
        }
    };
    check(Scene::new(9, 3, 3).with(edges_from(4)), expect!["-"]);
    check(Scene::new(3, 1, 1).with(edges_from(2)), expect!["-"]);
    check(
        Scene::new(5, 5, 3).with(edges_from(4)),
        expect!["-, vote 1+2+3"],
    );
    check(
        Scene::new(3, 3, 3).with(edges_from(3)),
        expect!["-, transfer 2"],
    );
}

#[test]
fn an_absent_edge_node_is_fenced_only_while_it_has_replicas() {
    let mut scene = Scene::new(4, 3, 3);
    scene.node(4).is_edge = true;
    scene.believe(4, false);
    expect!["0ns: -"].assert_eq(&scene.watch(20));
    scene.node(4).has_replicas = true;
    check(scene, expect!["-, fence 4"]);
}

//! Scenarios for one node: a sequence of inputs, and the expected outputs.

mod world;

use expect_test::{Expect, expect};
use model::{NodeId, StorageId};

use super::*;

fn address(text: &str) -> PeerAddress {
    text.parse().unwrap()
}

/// Node `n` has the address `n{n}:7946` and the configured id `n`.
fn candidate(n: u8) -> Candidate {
    Candidate {
        wanted: Some(NodeId(u16::from(n))),
        storage: StorageId::from_bytes([n; 16]),
    }
}

fn node_address(n: u8) -> PeerAddress {
    address(&format!("n{n}:7946"))
}

fn entry(n: u8) -> ResolvedSource {
    ResolvedSource {
        written: node_address(n).to_string(),
        addresses: Ok(vec![node_address(n)]),
    }
}

const RULES: FormationRules = FormationRules {
    bootstrap: false,
    may_stand_alone: true,
    joins_only: false,
};

const BOOTSTRAP: FormationRules = FormationRules {
    bootstrap: true,
    ..RULES
};

fn node_2(rules: FormationRules) -> ClusterFormation {
    ClusterFormation::new(candidate(2), node_address(2), rules, Instant::ZERO)
}

fn cluster(n: u8) -> ClusterId {
    ClusterId::from_bytes([n; 16])
}

/// Feeds the inputs to node 2, one per millisecond, and checks its outputs and wait reasons after each.
fn check(rules: FormationRules, inputs: Vec<Input>, expected: &Expect) {
    let mut formation = node_2(rules);
    let mut reported = String::new();
    let mut now = Instant::ZERO;
    for input in inputs {
        now = now.after(Duration::from_millis(1));
        formation.handle(now, input);
        let mut outputs = Vec::new();
        while let Some(output) = formation.poll() {
            outputs.push(shown(&output));
        }
        reported += &format!(
            "[{}] waits for {}\n",
            outputs.join(" "),
            formation.waiting()
        );
    }
    expected.assert_eq(&reported);
}

fn shown(output: &Output) -> String {
    let list = |all: &[PeerAddress]| Vec::from_iter(all.iter().map(PeerAddress::host)).join("+");
    match output {
        Output::Probe(peer) => format!("ask {}", peer.host()),
        Output::Found => "FOUND".to_owned(),
        Output::Join(_, through) => format!("JOIN {}", list(through)),
        Output::SeveralClusters(a, b) => format!("TORN {} {}", a.host(), b.host()),
    }
}

fn listed(nodes: &[u8]) -> Input {
    Input::Listed(nodes.iter().map(|n| entry(*n)).collect())
}

fn responded(n: u8, stage: Stage, known: &[u8]) -> Input {
    let response = ProbeResponse {
        who: candidate(n),
        stage,
        known: known.iter().map(|n| node_address(*n)).collect(),
    };
    Input::Responded(node_address(n), response)
}

fn unjoined(n: u8) -> Input {
    responded(n, Stage::Unjoined, &[])
}

fn silent(n: u8) -> Input {
    Input::Silent(node_address(n), "refused".to_owned())
}

fn refused(n: u8) -> Input {
    Input::Refused(node_address(n), "another key".to_owned())
}

fn probed(n: u8) -> Input {
    Input::Probed(ProbeRequest {
        who: candidate(n),
        address: node_address(n),
    })
}

#[test]
fn a_node_without_peers_founds_a_cluster_at_once() {
    for list in [listed(&[]), listed(&[2])] {
        check(
            RULES,
            vec![list],
            &expect![[r#"
            [FOUND] waits for another node in its list of peers
        "#]],
        );
    }
}

#[test]
fn a_dns_name_with_only_this_node_does_not_allow_founding() {
    let rules = FormationRules {
        may_stand_alone: false,
        ..RULES
    };
    check(
        rules,
        vec![listed(&[2]), listed(&[2, 3]), unjoined(3)],
        &expect![[r#"
            [] waits for another node in its list of peers
            [ask n3] waits for n3:7946 (no answer yet)
            [FOUND] waits for another node in its list of peers
        "#]],
    );
}

#[test]
fn the_node_with_the_lowest_id_founds_the_cluster_once_all_have_answered() {
    check(
        RULES,
        vec![listed(&[2, 3, 4]), unjoined(3), unjoined(4)],
        &expect![[r#"
            [ask n4 ask n3] waits for n3:7946 (no answer yet), n4:7946 (no answer yet)
            [] waits for n4:7946 (no answer yet)
            [FOUND] waits for another node in its list of peers
        "#]],
    );
}

#[test]
fn a_higher_node_waits_for_the_lowest_and_joins() {
    let member = responded(1, Stage::Member(cluster(1)), &[]);
    let founding = responded(1, Stage::Founding, &[]);
    let inputs = vec![listed(&[1, 3]), unjoined(3), unjoined(1), founding, member];
    check(
        RULES,
        inputs,
        &expect![[r#"
            [ask n3 ask n1] waits for n1:7946 (no answer yet), n3:7946 (no answer yet)
            [] waits for n1:7946 (no answer yet)
            [] waits for n1:7946 (ready, and the first to found)
            [] waits for n1:7946 (about to found)
            [JOIN n1] waits for another node in its list of peers
        "#]],
    );
}

#[test]
fn a_silent_peer_blocks_founding() {
    let inputs = vec![listed(&[3, 4]), silent(4), unjoined(3), unjoined(4)];
    check(
        RULES,
        inputs,
        &expect![[r#"
            [ask n4 ask n3] waits for n3:7946 (no answer yet), n4:7946 (no answer yet)
            [] waits for n3:7946 (no answer yet), n4:7946 (refused)
            [] waits for n4:7946 (refused)
            [FOUND] waits for another node in its list of peers
        "#]],
    );
}

#[test]
fn a_cluster_is_joined_despite_silent_peers() {
    let member = responded(4, Stage::Member(cluster(1)), &[3]);
    let inputs = vec![listed(&[3, 4]), silent(3), member, silent(4)];
    check(
        RULES,
        inputs,
        &expect![[r#"
        [ask n4 ask n3] waits for n3:7946 (no answer yet), n4:7946 (no answer yet)
        [] waits for n3:7946 (refused), n4:7946 (no answer yet)
        [JOIN n4] waits for n3:7946 (refused)
        [] waits for n3:7946 (refused), n4:7946 (refused)
    "#]],
    );
}

#[test]
fn peers_of_two_clusters_are_an_error() {
    let members = [1, 3].map(|n| responded(n, Stage::Member(cluster(n)), &[]));
    // Both responses must arrive before the first poll.
    let mut formation = node_2(RULES);
    formation.handle(Instant::ZERO, listed(&[1, 3]));
    for member in members {
        formation.handle(Instant::ZERO, member);
    }
    let outputs = std::iter::from_fn(|| formation.poll());
    let outputs: Vec<String> = outputs.map(|output| shown(&output)).collect();
    assert_eq!(outputs, ["ask n3", "ask n1", "TORN n1 n3"]);
}

#[test]
fn probing_and_reported_nodes_become_peers() {
    let inputs = vec![
        listed(&[3]),
        probed(1),
        unjoined(3),
        responded(3, Stage::Unjoined, &[4]),
        unjoined(1),
        responded(1, Stage::Member(cluster(1)), &[]),
    ];
    check(
        RULES,
        inputs,
        &expect![[r#"
        [ask n3] waits for n3:7946 (no answer yet)
        [ask n1] waits for n1:7946 (no answer yet), n3:7946 (no answer yet)
        [] waits for n1:7946 (no answer yet)
        [ask n4] waits for n1:7946 (no answer yet), n4:7946 (no answer yet)
        [] waits for n1:7946 (ready, and the first to found), n4:7946 (no answer yet)
        [JOIN n1] waits for n4:7946 (no answer yet)
    "#]],
    );
}

#[test]
fn bootstrap_probes_every_peer_once() {
    check(
        BOOTSTRAP,
        vec![listed(&[])],
        &expect![[r#"
            [FOUND] waits for another node in its list of peers
        "#]],
    );
    check(
        BOOTSTRAP,
        vec![listed(&[1, 3]), silent(1), unjoined(3)],
        &expect![[r#"
        [ask n3 ask n1] waits for n1:7946 (no answer yet), n3:7946 (no answer yet)
        [] waits for n1:7946 (refused), n3:7946 (no answer yet)
        [FOUND] waits for n1:7946 (refused)
    "#]],
    );
    let member = responded(1, Stage::Member(cluster(1)), &[]);
    check(
        BOOTSTRAP,
        vec![listed(&[1, 3]), silent(3), member],
        &expect![[r#"
        [ask n3 ask n1] waits for n1:7946 (no answer yet), n3:7946 (no answer yet)
        [] waits for n1:7946 (no answer yet), n3:7946 (refused)
        [JOIN n1] waits for n3:7946 (refused)
    "#]],
    );
}

#[test]
fn a_rejected_handshake_blocks_founding() {
    for bootstrap in [false, true] {
        let rules = FormationRules { bootstrap, ..RULES };
        let mut formation = node_2(rules);
        // Node 3 rejects the handshake, and then goes silent.
        for input in [listed(&[3, 4]), refused(3), unjoined(4), silent(3)] {
            formation.handle(Instant::ZERO, input);
            while let Some(output) = formation.poll() {
                assert!(matches!(output, Output::Probe(_)), "{output:?}");
            }
        }
        assert_eq!(formation.waiting(), "n3:7946 (another key)");
        let advice = formation.advice();
        assert_eq!(advice.contains("founds no cluster"), bootstrap);
        assert!(bootstrap || advice.is_empty(), "{advice}");
        // Node 3 responds once it has the right key.
        formation.handle(Instant::ZERO, unjoined(3));
        assert_eq!(formation.poll(), Some(Output::Found));
    }
}

#[test]
fn a_node_on_loopback_with_a_silent_remote_peer_is_told_about_the_secret() {
    let own = address("127.0.0.1:7946");
    let mut formation = ClusterFormation::new(candidate(2), own, RULES, Instant::ZERO);
    let peer = address("192.0.2.1:7946");
    let source = ResolvedSource {
        written: peer.to_string(),
        addresses: Ok(vec![peer.clone()]),
    };
    for input in [
        Input::Listed(vec![source]),
        Input::Silent(peer, "refused".to_owned()),
    ] {
        formation.handle(Instant::ZERO, input);
    }

    assert!(formation.advice().contains("`hark init`"));
}

/// The peer runs and may have a cluster, so `--bootstrap` would be bad advice.
#[test]
fn a_closed_peer_port_is_named_instead_of_bootstrap() {
    let mut formation = node_2(RULES);
    let closed = Input::ClosedPeerPort(node_address(3), "port 8877".to_owned());
    for input in [listed(&[3]), closed] {
        formation.handle(Instant::ZERO, input);
    }

    assert_eq!(formation.waiting(), "n3:7946 (port 8877)");
    let advice = "; open each node's peer port in the firewall, for TCP and UDP";
    assert_eq!(formation.advice(), advice);
}

/// A join may fail only because the cluster is electing a controller.
#[test]
fn a_busy_cluster_blocks_founding() {
    let member = || responded(1, Stage::Member(cluster(1)), &[]);
    check(
        BOOTSTRAP,
        vec![
            listed(&[1]),
            member(),
            silent(1),
            listed(&[]),
            listed(&[1]),
            member(),
        ],
        &expect![[r#"
            [ask n1] waits for n1:7946 (no answer yet)
            [JOIN n1] waits for another node in its list of peers
            [] waits for n1:7946 (refused)
            [] waits for another node in its list of peers
            [ask n1] waits for n1:7946 (no answer yet)
            [JOIN n1] waits for another node in its list of peers
        "#]],
    );
}

#[test]
fn an_unresolved_name_blocks_founding() {
    let unknown = ResolvedSource {
        written: "nowhere:7946".to_owned(),
        addresses: Err("the name is not known".to_owned()),
    };
    let inputs = vec![
        Input::Listed(vec![entry(3), unknown]),
        unjoined(3),
        listed(&[3]),
    ];
    check(
        RULES,
        inputs,
        &expect![[r#"
            [ask n3] waits for nowhere:7946 (the name is not known), n3:7946 (no answer yet)
            [] waits for nowhere:7946 (the name is not known)
            [FOUND] waits for another node in its list of peers
        "#]],
    );
}

#[test]
fn the_old_address_of_a_moved_peer_is_dropped() {
    let mut moved = probed(4);
    if let Input::Probed(request) = &mut moved {
        request.address = address("elsewhere:7946");
    }
    let response = ProbeResponse {
        who: candidate(4),
        stage: Stage::Unjoined,
        known: Vec::new(),
    };
    let inputs = vec![
        listed(&[3]),
        unjoined(3),
        probed(4),
        silent(4),
        moved,
        Input::Responded(address("elsewhere:7946"), response),
        listed(&[3]),
    ];
    let mut formation = ClusterFormation::new(candidate(5), node_address(5), RULES, Instant::ZERO);
    for input in inputs {
        formation.handle(Instant::ZERO, input);
    }
    assert_eq!(
        formation.waiting(),
        "elsewhere:7946 (ready, and the first to found), n3:7946 (ready, and the first to found)"
    );
}

#[test]
fn a_node_with_the_same_address_gets_no_answer() {
    let mut formation = node_2(RULES);
    let mut request = ProbeRequest {
        who: candidate(3),
        address: node_address(2),
    };
    formation.handle(Instant::ZERO, Input::Probed(request.clone()));
    assert_eq!(formation.respond(&request), None);
    request.who = candidate(2);
    assert!(formation.respond(&request).is_some());
}

#[test]
fn probes_back_off_exponentially() {
    let mut formation = node_2(RULES);
    formation.handle(Instant::ZERO, listed(&[3]));
    let mut pauses = Vec::new();
    let mut now = Instant::ZERO;
    for _ in 0..7 {
        assert_eq!(formation.poll(), Some(Output::Probe(node_address(3))));
        formation.handle(now, silent(3));
        let next = formation.deadline().unwrap();
        pauses.push(next.since(now).as_millis());
        now = next;
        formation.handle(now, Input::Tick);
    }
    assert_eq!(pauses, [50, 100, 200, 400, 800, 1000, 1000]);
}

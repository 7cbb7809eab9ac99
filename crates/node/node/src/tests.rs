//! The tests of `node_net`, which are too few for a test program of their own.

use catalog::{Catalog, Command, RaftId};
use control::{Role, Status};
use model::{BootId, NodeId};
use node_net::join_progress::{JoinProgress, ProbeRound};
use node_net::majority::{QuorumMonitor, lost};
use node_net::transport::AddressBook;
use sorted::SortedSet;

use crate::PeerAddress;
use crate::fixtures::{catalog_of, registration};

#[test]
fn a_hint_is_tried_until_the_node_registers_again() {
    let book = AddressBook::default();
    let moved: PeerAddress = "moved:1".parse().unwrap();
    assert!(book.addresses(NodeId(1), &Catalog::default()).is_empty());
    let mut catalog = catalog_of(&[registration(1, 1, "first:1")]);
    assert_eq!(book.addresses(NodeId(1), &catalog), ["first:1"]);
    book.add_hint(NodeId(1), moved, &catalog);
    assert_eq!(book.addresses(NodeId(1), &catalog), ["first:1", "moved:1"]);
    let everywhere = ["first:1", "moved:1"].map(|text| text.parse().unwrap());
    assert!(book.everywhere(&catalog).into_iter().eq(everywhere));

    let mut again = registration(1, 1, "moved-again:1");
    again.known_boots = vec![again.boot];
    again.boot = BootId::from_bytes([2; 16]);
    catalog.apply(&Command::Register(again)).unwrap();
    assert_eq!(book.addresses(NodeId(1), &catalog), ["moved-again:1"]);
}

fn status(voters: &[u16], controller: Option<u16>) -> Status {
    let id = |id: u16| RaftId::new(NodeId(id), 0);
    Status {
        me: Some(id(0)),
        role: Role::Follower,
        term: 1,
        controller: controller.map(id),
        voters: voters.iter().copied().map(id).collect(),
        learners: SortedSet::new(),
        stable: true,
        last: None,
        committed: None,
        applied: None,
        snapshot: None,
        purged: None,
        quorum_heard: None,
        revision: 0,
        failure: None,
    }
}

#[test]
fn a_majority_needs_more_than_half_of_the_voters_to_answer() {
    // Voters, controller, silent voters, expected majority.
    let cases: [(&[u16], _, &[u16], _); 8] = [
        (&[], None, &[], true),
        (&[0], Some(0), &[], true),
        (&[1], Some(1), &[1], false),
        (&[0, 1, 2], Some(1), &[2], true),
        (&[0, 1, 2], Some(1), &[1, 2], false),
        (&[0, 1, 2], Some(0), &[1, 2], true),
        (&[0, 1, 2, 3], None, &[1, 2], false),
        (&[0, 1, 2, 3, 4], None, &[3, 4], true),
    ];
    for (voters, controller, silent, answers) in cases {
        let status = status(voters, controller);
        let seen = |is_led| QuorumMonitor::of(&status, is_led, |id| silent.contains(&id.0));
        assert_eq!(seen(true).answers, answers, "{voters:?} without {silent:?}");
        assert_eq!(seen(true).silent.len(), silent.len());
        let decides = voters.is_empty() || controller == Some(0);
        assert_eq!(
            seen(false).answers,
            decides,
            "{voters:?} without a controller"
        );
    }
}

#[test]
fn the_message_names_the_silent_voters() {
    let cases: [(&[u16], &str); 4] = [
        (
            &[],
            "this node hears too few of them, or its own disk hangs.",
        ),
        (&[7], "node 7 is down."),
        (&[1, 2], "nodes 1 and 2 are down."),
        (&[1, 2, 5], "nodes 1, 2 and 5 are down."),
    ];
    for (silent, expected) in cases {
        let silent: Vec<NodeId> = silent.iter().copied().map(NodeId).collect();
        assert!(lost(&silent).contains(expected), "{}", lost(&silent));
    }
}

fn round(members: &[u16]) -> ProbeRound {
    ProbeRound {
        members: members.iter().copied().map(NodeId).collect(),
        ..ProbeRound::default()
    }
}

#[tokio::test]
async fn a_joining_node_says_what_it_waits_for() {
    let voters: SortedSet<RaftId> = [1, 3, 5].map(|id| RaftId::new(NodeId(id), 0)).into();
    let progress = JoinProgress::new("10.0.0.9:7946".parse().ok());
    let waits = || progress.waits_for(NodeId(1), &voters);
    let alone = Some("a majority of the voters: node 3, node 5");
    assert_eq!(waits().as_deref(), alone);
    progress.set_round(round(&[9]));
    progress.set_member();
    progress.wait_until_readable().await;
    assert_eq!(waits().as_deref(), alone);
    progress.set_round(round(&[5]));
    let advice = "its cluster to register this start; if this lasts, check that other nodes reach 10.0.0.9:7946";
    assert!(waits().is_some_and(|it| it.starts_with(advice)));
    progress.set_round(ProbeRound {
        missed_recovery: Some("rejoin".to_owned()),
        ..round(&[])
    });
    assert_eq!(waits().as_deref(), Some("an operator: rejoin"));
    progress.set_round(ProbeRound {
        duplicate: "10.0.0.1:7946".parse().ok(),
        ..round(&[3, 5])
    });
    let names_it = waits().is_some_and(|what| what.contains("the process at 10.0.0.1:7946"));
    assert!(progress.has_duplicate() && names_it);
    progress.set_registered();
    assert_eq!(waits(), None);
    progress.set_round(round(&[]));
    assert_eq!(waits(), None, "registration is permanent");
}

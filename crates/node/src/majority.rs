//! Decides whether a majority of the Raft voters is reachable. Without one, the catalog cannot change.

use control::Status;
use model::NodeId;
use sorted::SortedSet;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Majority {
    pub silent: Vec<NodeId>,
    pub answers: bool,
}

impl Majority {
    /// Evaluates the voters in `status`. `is_led` says that this node hears from a controller; without one there is no
    /// majority, whatever `is_silent` says.
    pub(crate) fn of(status: &Status, is_led: bool, is_silent: impl Fn(NodeId) -> bool) -> Self {
        let voters: SortedSet<NodeId> = status.voters.iter().map(|voter| voter.node()).collect();
        let all = voters.len();
        let silent: Vec<NodeId> = voters.into_iter().filter(|id| is_silent(*id)).collect();
        // If this node is the controller, the voters' Raft acknowledgements already prove a majority.
        let decides = status.controller.is_some() && status.controller == status.me;
        Self {
            answers: decides || all == 0 || (is_led && 2 * silent.len() < all),
            silent,
        }
    }
}

/// Describes an edge node that reaches too few hubs, which is no fault.
pub const AWAY: &str = "this edge node is away from its cluster. It serves gossip topics, and sends their messages when it is connected again";

/// Describes a lost majority: the silent voters, the operations that still work, and how to recover.
pub fn lost(silent: &[NodeId]) -> String {
    let down = match silent {
        [] => "this node hears too few of them, or its own disk hangs".to_owned(),
        [one] => format!("node {one} is down"),
        [others @ .., last] => {
            let others: Vec<String> = others.iter().map(ToString::to_string).collect();
            format!("nodes {} and {last} are down", others.join(", "))
        }
    };
    format!(
        "no majority of the voters answers: {down}. Nodes that run still serve readers. They take messages for \
         partitions of which all in-sync copies are up, and for gossip topics. If the others are lost \
         permanently, see `hark node recover`. Topics and nodes cannot be changed until a majority answers"
    )
}

#[cfg(test)]
mod tests {
    use catalog::RaftId;
    use control::Role;

    use super::*;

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
            let seen = |is_led| Majority::of(&status, is_led, |id| silent.contains(&id.0));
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
}

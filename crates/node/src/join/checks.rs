//! What a member that starts again learns from its peers: whether they want it back, and whether another process runs
//! on its data directory or on a copy of it.
//!
//! The controller tells two such processes apart when one registers. That fails when the original is the controller: to
//! the consensus both are the same node, so the copy would ask itself. And a single voter asks nobody. So a starting node
//! looks for a duplicate itself.

use catalog::{Claim, Node};
use model::{BootId, ClusterId, NodeId};
use peer::{Rejection, RejectionCode, Side};

use super::{Answer, Stage, Unanswered};
use crate::error::{Result, StartError};
use crate::transport::is_final;

/// Who answers with the same data directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Duplicate {
    /// This process, under another of its addresses.
    Myself,
    /// One that is not known to be registered: it may be the copy.
    Waiting,
    /// The one that the cluster has registered.
    Registered(NodeId),
}

impl Duplicate {
    /// Who it is that claims this: `boot` is this start, `known` this node as the catalog here has it.
    pub(super) fn of(claim: &Claim, boot: BootId, known: Option<&Node>) -> Self {
        if claim.boot == boot {
            return Self::Myself;
        }
        match known {
            // What is registered later than all that is known here is news of the cluster, not of this process.
            Some(node) if claim.boot == node.boot || claim.incarnation > node.incarnation => {
                Self::Registered(node.id)
            }
            _ => Self::Waiting,
        }
    }
}

/// A member that talks to nobody learns from a refusal alone that it must not go on: its cluster knows a
/// newer copy of its directory, or has given it up, or the peers that it was told of are all of another
/// cluster. With each answer comes whether it is of such a peer: where a member of its own cluster was,
/// this node itself perhaps, anybody may be by now.
pub(super) fn check_wanted<'a>(
    mine: ClusterId,
    answers: impl Iterator<Item = (&'a Result<Answer, Unanswered>, bool)>,
) -> Result {
    let (mut strangers, mut own, mut missed) = (false, false, None);
    for (answer, is_told_of) in answers {
        missed = missed.or_else(|| missed_recovery(answer));
        let rejection = match answer {
            Ok(answer) => {
                own |= answer.stage == Stage::Member(mine);
                continue;
            }
            Err(unanswered) => unanswered.rejection.as_ref(),
        };
        match rejection {
            Some(it) if is_final(it) => return Err(StartError::Rejected(it.clone())),
            Some(rejection) if is_told_of => {
                strangers |= rejection.code == RejectionCode::OtherCluster;
            }
            _ => {}
        }
    }
    if let Some(rejection) = missed.filter(|_| !own) {
        return Err(StartError::Rejected(rejection.clone()));
    }
    if strangers && !own {
        return Err(StartError::PeersOfOtherCluster(mine));
    }
    Ok(())
}

/// What to do, when the one who was asked belongs to this node's cluster as it was recovered without it.
pub(super) fn missed_recovery(answer: &Result<Answer, Unanswered>) -> Option<&Rejection> {
    let rejection = answer.as_ref().err()?.rejection.as_ref()?;
    // The one who dials compares the clusters first.
    let is_missed = rejection.code == RejectionCode::Recovered && rejection.by == Side::Us;
    is_missed.then_some(rejection)
}

#[cfg(test)]
mod tests {
    use catalog::{Addresses, Catalog, Command, Registration};
    use model::{Incarnation, Site, StorageId, Timestamp};

    use super::*;
    use crate::join::Candidate;

    const STORAGE: StorageId = StorageId::from_bytes([1; 16]);

    fn boot(n: u8) -> BootId {
        BootId::from_bytes([n; 16])
    }

    fn catalog() -> Catalog {
        let mut catalog = Catalog::default();
        let cluster = ClusterId::from_bytes([9; 16]);
        catalog.apply(&Command::Found { cluster }).unwrap();
        let registration = Registration {
            id: Some(NodeId(3)),
            site: Site::EVERYWHERE,
            storage: STORAGE,
            boot: boot(1),
            known_boots: Vec::new(),
            addresses: Addresses::default(),
            rack: None,
            holder_is_alive: false,
            at: Timestamp::default(),
        };
        catalog.apply(&Command::Register(registration)).unwrap();
        catalog
    }

    #[test]
    fn the_registered_one_is_told_from_one_that_waits() {
        let catalog = catalog();
        let known: Option<&Node> = catalog.node(NodeId(3)).map(AsRef::as_ref);
        let at = known.unwrap().incarnation.0;
        let cases = [
            (2, at, Duplicate::Myself),
            (1, at, Duplicate::Registered(NodeId(3))),
            (1, at - 1, Duplicate::Registered(NodeId(3))),
            (4, at, Duplicate::Waiting),
            (4, at + 1, Duplicate::Registered(NodeId(3))),
        ];
        for (claimed, incarnation, expected) in cases {
            let claim = Claim {
                cluster: catalog.cluster(),
                id: Some(NodeId(3)),
                storage: STORAGE,
                boot: boot(claimed),
                known_boots: Vec::new(),
                incarnation: Incarnation(incarnation),
            };
            assert_eq!(Duplicate::of(&claim, boot(2), known), expected, "{claim:?}");
            let unknown = Duplicate::of(&claim, boot(2), None);
            assert_eq!(unknown == Duplicate::Myself, claimed == 2, "{claim:?}");
        }
    }

    fn member_of(cluster: u8) -> Result<Answer, Unanswered> {
        Ok(Answer {
            who: Candidate {
                wanted: None,
                storage: StorageId::from_bytes([1; 16]),
            },
            stage: Stage::Member(ClusterId::from_bytes([cluster; 16])),
            known: Vec::new(),
        })
    }

    fn rejected(code: RejectionCode, by: Side) -> Result<Answer, Unanswered> {
        let rejection = Rejection {
            code,
            reason: format!("{code:?}"),
            by,
        };
        Err(Unanswered::from(peer::CallError::Refused(rejection)))
    }

    #[test]
    fn a_member_goes_on_unless_its_own_cluster_or_everybody_refuses_it() {
        use RejectionCode::{OldCopy, OtherCluster, OtherNode, Recovered, Removed};
        let silent = || Err(Unanswered::from(peer::CallError::Closed));
        let cases = [
            (vec![], None),
            (vec![silent(), member_of(7)], None),
            (vec![rejected(OtherNode, Side::Them), silent()], None),
            (vec![rejected(OldCopy, Side::Us)], None),
            (
                vec![member_of(7), rejected(OldCopy, Side::Them)],
                Some("OldCopy"),
            ),
            (
                vec![silent(), rejected(Removed, Side::Them)],
                Some("Removed"),
            ),
            (vec![rejected(OtherCluster, Side::Them), member_of(7)], None),
            (
                vec![rejected(OtherCluster, Side::Us), silent()],
                Some("another one"),
            ),
            (vec![rejected(Recovered, Side::Us), member_of(7)], None),
            (
                vec![silent(), rejected(Recovered, Side::Us)],
                Some("Recovered"),
            ),
            (vec![rejected(Recovered, Side::Them)], None),
        ];
        for (answers, expected) in cases {
            let told_of = answers.iter().map(|answer| (answer, true));
            let checked = check_wanted(ClusterId::from_bytes([7; 16]), told_of);
            match expected {
                None => assert!(checked.is_ok(), "{answers:?}"),
                Some(words) => {
                    let failure = checked.unwrap_err();
                    assert!(failure.to_string().contains(words), "{failure}");
                    assert!(matches!(
                        failure,
                        StartError::Rejected(_) | StartError::PeersOfOtherCluster(_)
                    ));
                }
            }
        }
    }

    #[test]
    fn another_cluster_where_a_member_once_was_says_nothing() {
        let mine = ClusterId::from_bytes([7; 16]);
        let check = |code| {
            let answer = rejected(code, Side::Them);
            check_wanted(mine, [(&answer, false)].into_iter())
        };
        assert!(check(RejectionCode::OtherCluster).is_ok());
        assert!(check(RejectionCode::Removed).is_err());
    }
}

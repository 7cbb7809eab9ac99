//! The checks that a restarting member runs: whether its cluster still accepts it, and whether another process is
//! running on its data directory or on a copy of it.
//!
//! Normally the controller detects a duplicate process when that process registers. This does not work if the original
//! is the controller: both processes have the same Raft id, so the copy would send its registration to itself. A single
//! voter does not consult any other node either. Therefore a starting node looks for duplicates itself.

use catalog::{Node, PeerIdentity};
use control::Control;
use model::{BootId, ClusterId, NodeId};
use node_net::transport::{PeerLinks, is_final};
use peer::{RejectingSide, Rejection, RejectionCode};
use sorted::SortedSet;

use super::client::ProbeError;
use super::messages::{ProbeResponse, Stage};
use crate::PeerAddress;
use crate::error::{Result, StartError};

/// A process that reports this node's storage id.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DuplicateProcess {
    /// This process, reached at another of its addresses.
    Myself,
    /// Another process that is not known to be registered. Either it or this process may be the copy.
    Waiting,
    /// Another process, which the cluster has registered as this node.
    Registered(NodeId),
}

impl DuplicateProcess {
    /// Classifies the process that presented `claim` in its handshake. `boot` is this process's boot id, and `known` is
    /// this node's entry in the local catalog.
    pub(super) fn of(claim: &PeerIdentity, boot: BootId, known: Option<&Node>) -> Self {
        if claim.boot == boot {
            return Self::Myself;
        }
        match known {
            // A higher incarnation means that the process registered after the last update of the local catalog.
            Some(node) if claim.boot == node.boot || claim.incarnation > node.incarnation => {
                Self::Registered(node.id)
            }
            _ => Self::Waiting,
        }
    }
}

/// Fails if the probe results show that this member must stop.
///
/// That is the case if the cluster knows a newer copy of its data directory, if the cluster has removed or replaced it,
/// if the cluster was recovered without it, or if the configured peers belong to another cluster.
///
/// Each result comes with a flag that is true for a configured peer. Only configured peers count as evidence of another
/// cluster, because an unrelated node may have taken over a member's old address. An edge node does not stop if another
/// cluster has replaced its hubs, but keeps serving its site.
pub(super) fn check_accepted<'a>(
    mine: ClusterId,
    is_edge: bool,
    responses: impl Iterator<Item = (&'a Result<ProbeResponse, ProbeError>, bool)>,
) -> Result {
    let mut other_cluster = false;
    let mut own = false;
    let mut missed = None;
    for (response, is_configured) in responses {
        missed = missed.or_else(|| missed_recovery(response));
        let rejection = match response {
            Ok(response) => {
                own |= response.stage == Stage::Member(mine);
                continue;
            }
            Err(unanswered) => unanswered.rejection.as_ref(),
        };
        match rejection {
            Some(rejection) if is_final(rejection) => {
                return Err(StartError::Rejected(rejection.clone()));
            }
            Some(rejection) if is_configured => {
                other_cluster |= rejection.code == RejectionCode::OtherCluster;
            }
            _ => {}
        }
    }

    if own || is_edge {
        return Ok(());
    }
    match missed {
        Some(rejection) => Err(StartError::Rejected(rejection.clone())),
        None if other_cluster => Err(StartError::PeersOfOtherCluster(mine)),
        None => Ok(()),
    }
}

/// Returns the addresses of the nodes whose rejections are ignored. They consider this node's data directory outdated,
/// but they may be the outdated ones, having missed a restore of the cluster.
pub(super) fn ignored_refusals(
    control: &Control,
    links: &PeerLinks,
    responses: &[(Result<ProbeResponse, ProbeError>, PeerAddress)],
) -> SortedSet<String> {
    let refusals = responses
        .iter()
        .filter(|(response, _)| is_refusal(response));
    let refused_at = SortedSet::from_iter(refusals.map(|(_, address)| address.to_string()));
    let has_refused = |id: &NodeId| {
        links
            .addresses(*id)
            .iter()
            .any(|it| refused_at.contains(it))
    };
    let catalog = control.view();
    let refusing = SortedSet::from_iter(catalog.nodes().map(|it| it.id).filter(has_refused));
    let ignored = refusing
        .iter()
        .filter(|it| !control.yields_to(**it, &refusing));
    let addresses = ignored.flat_map(|it| links.addresses(*it));
    addresses.filter(|it| refused_at.contains(it)).collect()
}

/// Returns true if a peer has rejected this node's data directory as outdated or removed.
fn is_refusal(response: &Result<ProbeResponse, ProbeError>) -> bool {
    response
        .as_ref()
        .is_err_and(|it| it.rejection.as_ref().is_some_and(is_final))
}

/// Returns the rejection if it says that this node's cluster was recovered without this node.
pub(super) fn missed_recovery(response: &Result<ProbeResponse, ProbeError>) -> Option<&Rejection> {
    let rejection = response.as_ref().err()?.rejection.as_ref()?;
    // The dialling side compares cluster ids first, so this rejection is always raised locally.
    let is_missed = rejection.code == RejectionCode::Recovered && rejection.by == RejectingSide::Us;
    is_missed.then_some(rejection)
}

#[cfg(test)]
mod tests {
    use model::{Incarnation, StorageId};

    use super::*;
    use crate::fixtures::{catalog_of, registration};
    use crate::join::Candidate;

    const STORAGE: StorageId = StorageId::from_bytes([1; 16]);

    fn boot(n: u8) -> BootId {
        BootId::from_bytes([n; 16])
    }

    #[test]
    fn registered_and_waiting_duplicates_are_distinguished() {
        let catalog = catalog_of(&[registration(1, 3, "")]);
        let known: Option<&Node> = catalog.node(NodeId(3)).map(AsRef::as_ref);
        let at = known.unwrap().incarnation.0;
        let cases = [
            (2, at, DuplicateProcess::Myself),
            (1, at, DuplicateProcess::Registered(NodeId(3))),
            (1, at - 1, DuplicateProcess::Registered(NodeId(3))),
            (4, at, DuplicateProcess::Waiting),
            (4, at + 1, DuplicateProcess::Registered(NodeId(3))),
        ];
        for (claimed, incarnation, expected) in cases {
            let claim = PeerIdentity {
                cluster: catalog.cluster(),
                id: Some(NodeId(3)),
                storage: STORAGE,
                boot: boot(claimed),
                known_boots: Vec::new(),
                incarnation: Incarnation(incarnation),
            };
            assert_eq!(
                DuplicateProcess::of(&claim, boot(2), known),
                expected,
                "{claim:?}"
            );
            let unknown = DuplicateProcess::of(&claim, boot(2), None);
            assert_eq!(
                unknown == DuplicateProcess::Myself,
                claimed == 2,
                "{claim:?}"
            );
        }
    }

    fn member_of(cluster: u8) -> Result<ProbeResponse, ProbeError> {
        Ok(ProbeResponse {
            who: Candidate {
                wanted: None,
                storage: STORAGE,
            },
            stage: Stage::Member(ClusterId::from_bytes([cluster; 16])),
            known: Vec::new(),
        })
    }

    fn rejected(code: RejectionCode, by: RejectingSide) -> Result<ProbeResponse, ProbeError> {
        let rejection = Rejection {
            code,
            reason: format!("{code:?}"),
            by,
            other_cluster: None,
        };
        Err(ProbeError::from(peer::CallError::Refused(rejection)))
    }

    #[test]
    fn a_member_stops_only_if_its_cluster_or_all_peers_reject_it() {
        use RejectionCode::{OldCopy, OtherCluster, OtherNode, Recovered, Removed};
        let silent = || Err(ProbeError::from(peer::CallError::Closed));
        let cases = [
            (vec![], None),
            (vec![silent(), member_of(7)], None),
            (
                vec![rejected(OtherNode, RejectingSide::Them), silent()],
                None,
            ),
            (vec![rejected(OldCopy, RejectingSide::Us)], None),
            (
                vec![member_of(7), rejected(OldCopy, RejectingSide::Them)],
                Some("OldCopy"),
            ),
            (
                vec![silent(), rejected(Removed, RejectingSide::Them)],
                Some("Removed"),
            ),
            (
                vec![rejected(OtherCluster, RejectingSide::Them), member_of(7)],
                None,
            ),
            (
                vec![rejected(OtherCluster, RejectingSide::Us), silent()],
                Some("another one"),
            ),
            (
                vec![rejected(Recovered, RejectingSide::Us), member_of(7)],
                None,
            ),
            (
                vec![silent(), rejected(Recovered, RejectingSide::Us)],
                Some("Recovered"),
            ),
            (vec![rejected(Recovered, RejectingSide::Them)], None),
        ];
        for (responses, expected) in cases {
            let configured_peers = responses.iter().map(|response| (response, true));
            let checked = check_accepted(ClusterId::from_bytes([7; 16]), false, configured_peers);
            match expected {
                None => assert!(checked.is_ok(), "{responses:?}"),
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
    fn another_cluster_at_an_old_address_is_ignored() {
        let mine = ClusterId::from_bytes([7; 16]);
        let check = |code| {
            let response = rejected(code, RejectingSide::Them);
            check_accepted(mine, false, [(&response, false)].into_iter())
        };
        assert!(check(RejectionCode::OtherCluster).is_ok());
        assert!(check(RejectionCode::Removed).is_err());
    }
}

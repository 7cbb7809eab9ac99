use bytes::Bytes;
use openraft::vote::RaftLeaderId;
use proptest::prelude::*;

use super::*;
use crate::codec::{sealed, unseal, unsealed};
use crate::{Identity, snapshot};

fn position() -> impl Strategy<Value = Position> {
    (0..9u64, any::<u64>(), 0..=limits::LOG_POSITION_MAX).prop_map(|(term, node, index)| Position {
        leader_id: LeaderId::new(term, node),
        index,
    })
}

pub(crate) fn entry() -> impl Strategy<Value = Entry> {
    let command = proptest::collection::vec(any::<u8>(), 0..40);
    let normal = (any::<[u8; 16]>(), command).prop_map(|(id, command)| {
        Payload::Normal(Proposal {
            id,
            command: command.into(),
        })
    });
    let set = || proptest::collection::btree_set(0..9u64, 1..5);
    let members = (set(), set(), set()).prop_map(|(one, two, learners)| {
        let all = one.iter().chain(&two).chain(&learners);
        let nodes: BTreeMap<u64, EmptyNode> = all.map(|n| (*n, EmptyNode::new())).collect();
        Payload::Membership(Membership::new(vec![one, two], nodes).unwrap())
    });
    let payload = prop_oneof![Just(Payload::Blank), normal, members];
    (position(), payload).prop_map(|(log_id, payload)| Entry { log_id, payload })
}

proptest! {
    #[test]
    fn log_entries_round_trip(entry in entry()) {
        let bytes = Writer::encode(&entry);
        prop_assert_eq!(Reader::new(&bytes).last::<Entry>(), Ok(entry));
        for cut in 0..bytes.len() {
            let cut = Bytes::copy_from_slice(&bytes[..cut]);
            prop_assert!(Reader::new(&cut).last::<Entry>().is_err());
        }
    }

    #[test]
    fn votes_and_memberships_round_trip(
        position in proptest::option::of(position()),
        term in any::<u64>(),
        node in any::<u64>(),
        committed in any::<bool>(),
    ) {
        let vote = Vote { leader_id: LeaderId::new(term, node), committed };
        let bytes = Writer::encode(&vote);
        prop_assert_eq!(Reader::new(&bytes).last::<Vote>(), Ok(vote));
        let stored = StoredMembership::new(position, Membership::default());
        let bytes = Writer::encode(&stored);
        prop_assert_eq!(Reader::new(&bytes).last::<StoredMembership>(), Ok(stored));
    }

    #[test]
    fn any_bytes_are_read_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let bytes = Bytes::from(bytes);
        let _ = Reader::new(&bytes).last::<Entry>();
        let _ = Reader::new(&bytes).last::<StoredMembership>();
        let _ = unseal(bytes.to_vec());
    }
}

#[test]
fn forged_counts_indexes_and_lengths_are_rejected() {
    let mut bytes = vec![2; 25];
    bytes.extend([1, 0xFF, 0xFF, 0, 0, 0, 0]);
    assert!(Reader::new(&bytes).last::<Entry>().is_err());
    let impossible = Position {
        leader_id: LeaderId::new(1, 1),
        index: limits::LOG_POSITION_MAX + 1,
    };
    let impossible = Writer::encode(&impossible);
    assert!(Reader::new(&impossible).last::<Position>().is_err());
    let long = Writer::encode(&Proposal {
        id: [0; 16],
        command: vec![0; limits::COMMAND_BYTES_MAX + 1].into(),
    });
    assert!(Reader::new(&long).last::<Proposal>().is_err());
}

#[test]
fn an_empty_voter_set_is_rejected() {
    let nodes = BTreeSet::from([1]);
    let membership = Membership::new(vec![nodes.clone(), BTreeSet::new()], nodes).unwrap();
    let bytes = Writer::encode(&membership);
    assert!(Reader::new(&bytes).last::<Membership>().is_err());
}

#[test]
fn released_bytes_keep_their_meaning() {
    test_support::check_golden("stored", |kind, bytes| {
        let read = match kind {
            "entry" => unsealed::<Entry>(bytes).map(|it| (sealed(&it), format!("{it:?}"))),
            "identity" => Identity::decode(bytes).map(|it| (it.encode(), format!("{it:?}"))),
            "contents" => snapshot::decode_contents(bytes.into()).map(|(catalog, dedup)| {
                let again = snapshot::encode_contents(&catalog, &dedup);
                (again.to_vec(), format!("{dedup:?}"))
            }),
            _ => {
                snapshot::decode(bytes).map(|it| (snapshot::encode(&it), format!("{:?}", it.meta)))
            }
        };
        read.unwrap()
    });
}

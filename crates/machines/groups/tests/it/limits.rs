//! Requests over a limit are refused and change nothing.

use std::time::Duration;

use bytes::Bytes;
use groups::{
    CallId, Commit, CommitRequest, Coordinator, CoordinatorLoader, Error, GroupReply, Input,
    JoinRequest, LeaveRequest, LeavingMember, MemberEpoch, MemberSubscription, Options, Output,
    ReconcileRequest, Request,
};
use model::limits::{
    COMMIT_METADATA_BYTES_MAX, GROUP_BYTES_MAX, GROUP_MEMBER_BYTES_MAX,
    GROUP_PROTOCOLS_PER_MEMBER_MAX, GROUP_TOPICS_PER_MEMBER_MAX,
};
use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};

fn coordinator() -> Coordinator {
    CoordinatorLoader::new().start(Instant::ZERO, Options::default(), 1, [])
}

/// Returns the response to `request`, with a disk that never fails.
fn send(coordinator: &mut Coordinator, request: Request) -> Option<Result<GroupReply, Error>> {
    coordinator.handle(
        Instant::ZERO,
        Input::Request {
            token: CallId(1),
            request,
        },
    );
    let mut answer = None;
    while let Some(output) = coordinator.poll() {
        match output {
            Output::Persist { ticket, .. } => {
                coordinator.handle(Instant::ZERO, Input::Persisted { ticket });
            }
            Output::Reply { result, .. } => answer = Some(result),
        }
    }
    answer
}

fn join(client: &str, subscription: MemberSubscription) -> Request {
    Request::Join(JoinRequest {
        group: "g".parse().unwrap(),
        member: None,
        instance: None,
        client: client.into(),
        host: "".into(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::MAX,
        subscription,
        member_id_required: false,
    })
}

fn by_client(protocols: usize, bytes: usize) -> MemberSubscription {
    let protocol = |number: usize| (format!("p{number}").into(), Bytes::from(vec![0; bytes]));
    MemberSubscription::ByClient {
        protocol_type: "consumer".into(),
        protocols: (0..protocols).map(protocol).collect(),
        topics: [].into(),
    }
}

#[test]
fn oversized_joins_are_refused() {
    let topics = |count: usize| MemberSubscription::ByServer {
        topics: (0..count)
            .map(|number| format!("t{number}").parse().unwrap())
            .collect(),
    };
    let long_name = "x".repeat(GROUP_MEMBER_BYTES_MAX);
    let cases = [
        (join("c", topics(GROUP_TOPICS_PER_MEMBER_MAX)), None),
        (
            join("c", topics(GROUP_TOPICS_PER_MEMBER_MAX + 1)),
            Some(Error::TooLarge),
        ),
        (
            join("c", by_client(GROUP_PROTOCOLS_PER_MEMBER_MAX, 0)),
            None,
        ),
        (
            join("c", by_client(GROUP_PROTOCOLS_PER_MEMBER_MAX + 1, 0)),
            Some(Error::TooLarge),
        ),
        (
            join("c", by_client(1, GROUP_MEMBER_BYTES_MAX)),
            Some(Error::TooLarge),
        ),
        (join(&long_name, topics(1)), Some(Error::TooLarge)),
        (
            join("c", by_client(0, 0)),
            Some(Error::InconsistentProtocol),
        ),
    ];
    for (request, expected) in cases {
        let mut coordinator = coordinator();
        let answer = send(&mut coordinator, request).unwrap();
        assert_eq!(answer.err(), expected);
        if expected.is_some() {
            assert_eq!(
                send(&mut coordinator, Request::List),
                Some(Ok(GroupReply::List(vec![])))
            );
            assert_eq!(coordinator.deadline(), None);
        }
    }
}

#[test]
fn a_group_accepts_members_up_to_its_size_limit() {
    let mut coordinator = coordinator();
    let bytes = GROUP_MEMBER_BYTES_MAX - 100;
    let mut taken = 0;
    while send(&mut coordinator, join("c", by_client(1, bytes))) != Some(Err(Error::GroupFull)) {
        taken += 1;
    }
    assert_eq!(taken, GROUP_BYTES_MAX / (bytes + 23));
}

#[test]
fn a_topic_with_a_short_name_counts_its_entries_too() {
    let subscription = MemberSubscription::ByServer {
        topics: (0..1000)
            .map(|it| format!("{it:03}").parse().unwrap())
            .collect(),
    };
    for (bytes, expected) in [(150_000, Some(Error::OutOfMemory)), (200_000, None)] {
        let mut coordinator = coordinator();
        coordinator.set_room(groups::GrowthAllowance {
            groups: 1,
            new_group_bytes: bytes,
            bytes,
        });
        let answer = send(&mut coordinator, join("c", subscription.clone())).unwrap();
        assert_eq!(coordinator.bytes() > 150_000, expected.is_none());
        assert_eq!(answer.err(), expected);
    }
}

#[test]
fn groups_get_the_partitions_of_a_new_topic_only_if_they_fit() {
    let reconcile = |group: usize| Request::Reconcile {
        heartbeat: ReconcileRequest {
            group: format!("g{group:02}").parse().unwrap(),
            member: None,
            instance: None,
            epoch: MemberEpoch::Joining,
            client: "c".into(),
            host: "".into(),
            rebalance_timeout: None,
            rack: None,
            assignor: None,
            names: Some(["t".parse().unwrap()].into()),
            pattern: None,
            owned: None,
        }
        .into(),
        handed_over: None,
    };
    let mut coordinator = coordinator();
    for group in 0..20 {
        send(&mut coordinator, reconcile(group)).unwrap().unwrap();
    }
    coordinator.set_memory(quota::Budget::new(1 << 20, coordinator.bytes()));
    let created = Input::PartitionsChanged {
        topic: TopicId::from_bytes([1; 16]),
        name: "t".parse().unwrap(),
        count: 1000,
    };
    coordinator.handle(Instant::ZERO, created);
    let Some(Ok(GroupReply::List(groups))) = send(&mut coordinator, Request::List) else {
        panic!("a list is never refused");
    };
    assert_eq!(groups.iter().map(|it| it.members).sum::<usize>(), 6);
    assert!(coordinator.bytes() <= 1 << 20);

    // A group that has the partitions needs no room for them again.
    coordinator.set_memory(quota::Budget::new(0, 0));
    coordinator.set_room(groups::GrowthAllowance {
        groups: 1,
        new_group_bytes: 10_000,
        bytes: 10_000,
    });
    let refused = send(&mut coordinator, reconcile(19));
    assert_eq!(refused, Some(Err(Error::OutOfMemory)));
    let joined = send(&mut coordinator, reconcile(0));
    assert!(matches!(joined, Some(Ok(GroupReply::Reconciled(it))) if it.epoch > 0));
}

#[test]
fn further_protocols_count_their_entries_too() {
    let mut coordinator = coordinator();
    send(&mut coordinator, join("c", by_client(64, 0)));
    assert!(coordinator.bytes() > 64 * 256);
}

#[test]
fn a_group_counts_what_it_keeps_of_a_member_that_has_left() {
    let subscription = |type_bytes, metadata_bytes| MemberSubscription::ByClient {
        protocol_type: "t".repeat(type_bytes).into(),
        protocols: vec![("p".into(), Bytes::from(vec![0; metadata_bytes]))],
        topics: [].into(),
    };
    // An empty group keeps the protocol type. One that waits for a member keeps the whole stored membership.
    for (type_bytes, metadata_bytes, is_rebalancing) in [(30_000, 0, false), (1, 30_000, true)] {
        let mut coordinator = coordinator();
        let large = join("large", subscription(type_bytes, metadata_bytes));
        let Some(Ok(GroupReply::Joined(joined))) = send(&mut coordinator, large) else {
            panic!("the first member joins at once");
        };
        if is_rebalancing {
            let Request::Join(mut small) = join("small", subscription(1, 0)) else {
                panic!("it is a join");
            };
            send(&mut coordinator, Request::Join(small.clone()));
            small.member_id_required = true;
            send(&mut coordinator, Request::Join(small));
        }
        let leave = LeaveRequest {
            group: "g".parse().unwrap(),
            members: vec![LeavingMember {
                member: Some(joined.member),
                instance: None,
            }],
        };
        send(&mut coordinator, Request::Leave(leave));
        assert!(coordinator.bytes() > 30_000, "{is_rebalancing}");
    }
}

#[test]
fn oversized_metadata_fails_only_its_partition() {
    let note = |length: usize| "x".repeat(length);
    let row = |index, length| {
        let topic = TopicId::from_bytes([1; 16]);
        let partition = PartitionId {
            topic,
            index: PartitionIndex(index),
        };
        let metadata = note(length).into();
        (
            partition,
            Commit {
                offset: Offset::ZERO,
                leader_epoch: None,
                metadata,
            },
        )
    };
    let offsets = vec![
        row(0, COMMIT_METADATA_BYTES_MAX + 1),
        row(1, COMMIT_METADATA_BYTES_MAX),
    ];
    let request = CommitRequest {
        group: "g".parse().unwrap(),
        fence: None,
        offsets,
    };
    let Some(Ok(GroupReply::Committed(rows))) = send(&mut coordinator(), Request::Commit(request))
    else {
        panic!("the request as a whole is good");
    };
    let results: Vec<_> = rows.into_iter().map(|(_, result)| result).collect();
    assert_eq!(results, [Err(Error::MetadataTooLarge), Ok(())]);
}

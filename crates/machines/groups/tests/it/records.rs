//! Round trips of the stored records, and rejection of invalid bytes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use expect_test::expect;
use groups::{
    Assignment, AssignmentSource, Assignor, Commit, HeldPartition, MemberSubscription, Membership,
    ReconcilingMember, StateRecord, StoredMember, TimingSetting, TopicSelection,
};
use model::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use sorted::SortedSet;
use wire::codec::DecodeFault;

fn partition() -> impl Strategy<Value = PartitionId> {
    let topic = prop_oneof![Just([0; 16]), any::<[u8; 16]>()].prop_map(TopicId::from_bytes);
    (topic, any::<u32>()).prop_map(|(topic, i)| PartitionId {
        topic,
        index: PartitionIndex(i),
    })
}

fn commit() -> impl Strategy<Value = Commit> {
    (0..=Offset::MAX.get(), option::of(any::<u32>()), ".{0,20}").prop_map(
        |(offset, epoch, note)| Commit {
            offset: Offset::new(offset).unwrap(),
            leader_epoch: epoch.map(LeaderEpoch),
            metadata: note.into(),
        },
    )
}

fn topics() -> impl Strategy<Value = SortedSet<TopicName>> {
    btree_set("[a-z]{1,9}".prop_map(|name| name.parse().unwrap()), 0..4)
        .prop_map(SortedSet::from_iter)
}

fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

fn text() -> impl Strategy<Value = Arc<str>> {
    ".{0,9}".prop_map(Arc::from)
}

fn subscription() -> impl Strategy<Value = MemberSubscription> {
    prop_oneof![
        topics().prop_map(|topics| MemberSubscription::ByServer { topics }),
        (text(), vec((text(), bytes()), 0..3), topics()).prop_map(
            |(protocol_type, protocols, topics)| MemberSubscription::ByClient {
                protocol_type,
                protocols,
                topics
            }
        ),
    ]
}

fn assignment() -> impl Strategy<Value = Assignment> {
    prop_oneof![
        Just(Assignment::None),
        bytes().prop_map(Assignment::Opaque),
        btree_set(partition(), 0..6)
            .prop_map(|set| Assignment::Partitions(set.into_iter().collect())),
    ]
}

fn member() -> impl Strategy<Value = StoredMember> {
    let names = (".{1,9}", option::of(".{1,9}"), text(), text());
    (
        names,
        any::<u32>(),
        any::<u32>(),
        subscription(),
        assignment(),
    )
        .prop_map(
            |((id, instance, client, host), session, rebalance, subscription, assignment)| {
                StoredMember {
                    member: id.parse().unwrap(),
                    instance: instance.map(|name| name.parse().unwrap()),
                    client,
                    host,
                    session_timeout: Duration::from_millis(session.into()),
                    rebalance_timeout: Duration::from_millis(rebalance.into()),
                    subscription,
                    assignment,
                }
            },
        )
}

fn membership() -> impl Strategy<Value = Membership> {
    let assigner = prop::sample::select(vec![
        AssignmentSource::None,
        AssignmentSource::Leader,
        AssignmentSource::Coordinator,
        AssignmentSource::Reconciler,
    ]);
    let agreed = (text(), option::of(text()), option::of(".{1,9}"));
    (any::<u32>(), assigner, agreed, vec(member(), 0..4)).prop_map(
        |(generation, assigner, (protocol_type, protocol, leader), members)| Membership {
            generation,
            assigner,
            protocol_type,
            protocol,
            leader: leader.map(|name| name.parse().unwrap()),
            members,
        },
    )
}

fn reconciling() -> impl Strategy<Value = ReconcilingMember> {
    let assignor = option::of(prop::sample::select(Assignor::ALL.to_vec()));
    let selection = (topics(), option::of((text(), topics())), assignor);
    let partitions = (
        btree_map(partition(), any::<(u32, bool)>(), 0..4),
        btree_set(partition(), 0..4),
    );
    let names = (option::of(".{1,9}"), text(), text(), option::of(text()));
    (names, any::<([u32; 4], bool)>(), selection, partitions).prop_map(
        |(
            (instance, client, host, rack),
            (numbers, is_away),
            (names, pattern, assignor),
            (held, target),
        )| {
            let held = held
                .into_iter()
                .map(|(partition, (since, is_revoked))| HeldPartition {
                    partition,
                    since,
                    is_revoked,
                });
            ReconcilingMember {
                instance: instance.map(|name| name.parse().unwrap()),
                client,
                host,
                rack,
                session_timeout: Duration::from_millis(numbers[0].into()),
                rebalance_timeout: Duration::from_millis(numbers[1].into()),
                selection: Arc::new(TopicSelection {
                    names,
                    pattern,
                    assignor,
                }),
                epoch: numbers[2],
                previous_epoch: numbers[3],
                is_away,
                held: held.collect(),
                target: target.into_iter().collect(),
            }
        },
    )
}

fn record() -> impl Strategy<Value = StateRecord> {
    prop_oneof![
        (".{1,30}", partition(), option::of(commit())).prop_map(|(group, partition, value)| {
            StateRecord::Commit {
                group: group.parse().unwrap(),
                partition,
                value,
            }
        }),
        (".{1,30}", option::of(membership())).prop_map(|(group, value)| StateRecord::Membership {
            group: group.parse().unwrap(),
            value: value.map(Arc::new),
        }),
        (".{1,30}", any::<(bool, Option<u32>)>()).prop_map(|(group, (is_session, millis))| {
            StateRecord::Timing {
                group: group.parse().unwrap(),
                timing: if is_session {
                    TimingSetting::SessionTimeout
                } else {
                    TimingSetting::HeartbeatInterval
                },
                value: millis.map(|it| Duration::from_millis(it.into())),
            }
        }),
        (".{1,30}", ".{1,9}", option::of(reconciling())).prop_map(|(group, member, value)| {
            StateRecord::Member {
                group: group.parse().unwrap(),
                member: member.parse().unwrap(),
                value: value.map(Arc::new),
            }
        }),
    ]
}

proptest! {
    #[test]
    fn records_round_trip(record in record()) {
        let key = record.key();
        let value = record.value();
        prop_assert_eq!(StateRecord::decode(&key, value.as_deref()), Ok(record));
    }

    #[test]
    fn truncated_records_and_trailing_bytes_are_rejected(record in record(), cut in any::<prop::sample::Index>()) {
        let key = record.key();
        let value = record.value();
        let short = &key[..cut.index(key.len())];
        prop_assert!(StateRecord::decode(short, value.as_deref()).is_err());
        if let Some(value) = value {
            prop_assert!(StateRecord::decode(&key, Some(&value[..cut.index(value.len())])).is_err());
            let long = [&value[..], &[0]].concat();
            prop_assert_eq!(StateRecord::decode(&key, Some(&long)).map_err(|it| it.fault), Err(DecodeFault::TrailingBytes(1)));
        }
    }

    #[test]
    fn any_bytes_are_refused_or_read_but_never_panic(
        record in record(), noise in vec(any::<u8>(), 0..60), at in any::<prop::sample::Index>(), byte in any::<u8>(),
    ) {
        let key = record.key();
        let _ = StateRecord::decode(&noise, Some(&noise));
        let _ = StateRecord::decode(&key, Some(&noise));
        if let Some(value) = record.value() {
            let mut damaged = value.to_vec();
            damaged[at.index(value.len())] = byte;
            if let Ok(read) = StateRecord::decode(&key, Some(&damaged)) {
                // Anything that decodes must also round-trip.
                prop_assert_eq!(StateRecord::decode(&read.key(), read.value().as_deref()), Ok(read));
            }
        }
    }
}

#[test]
fn a_commit_record_has_the_documented_bytes() {
    let group = "g".parse().unwrap();
    let partition = PartitionId {
        topic: TopicId::from_bytes([0xaa; 16]),
        index: PartitionIndex(3),
    };
    let value = Commit {
        offset: Offset::new(258).unwrap(),
        leader_epoch: Some(LeaderEpoch(7)),
        metadata: "hi".into(),
    };
    let record = StateRecord::Commit {
        group,
        partition,
        value: Some(value),
    };
    expect!["010000000167aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa00000003"].assert_eq(&hex(&record.key()));
    expect![
        "01000000000000010201000000070000000268\
             69"
    ]
    .assert_eq(&hex(&record.value().unwrap()));
}

#[test]
fn a_member_record_has_the_documented_bytes() {
    let partition = PartitionId {
        topic: TopicId::from_bytes([0xaa; 16]),
        index: PartitionIndex(3),
    };
    let names = |name: &str| SortedSet::from([name.parse().unwrap()]);
    let state = ReconcilingMember {
        instance: "i".parse().ok(),
        client: "c".into(),
        host: "h".into(),
        rack: Some("r".into()),
        session_timeout: Duration::from_millis(0x11),
        rebalance_timeout: Duration::from_millis(0x22),
        selection: Arc::new(TopicSelection {
            names: names("t"),
            pattern: Some(("p".into(), names("p"))),
            assignor: Some(Assignor::Range),
        }),
        epoch: 7,
        previous_epoch: 6,
        is_away: false,
        held: vec![HeldPartition {
            partition,
            since: 5,
            is_revoked: true,
        }],
        target: [partition].into(),
    };
    let record = StateRecord::Member {
        group: "g".parse().unwrap(),
        member: "m".parse().unwrap(),
        value: Some(Arc::new(state)),
    };
    expect!["050000000167000000016d"].assert_eq(&hex(&record.key()));
    expect!["01010000000169000000016300000001680100000001720000001100000022000000010000000174010000000170000000010000000170010100000007000000060000000001aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa00000003000000050100000001aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa0000000100000003"].assert_eq(&hex(&record.value().unwrap()));
}

#[test]
fn a_timing_record_has_the_documented_bytes() {
    let record = StateRecord::Timing {
        group: "g".parse().unwrap(),
        timing: TimingSetting::HeartbeatInterval,
        value: Some(Duration::from_millis(258)),
    };
    expect!["06000000016701"].assert_eq(&hex(&record.key()));
    expect!["0100000102"].assert_eq(&hex(&record.value().unwrap()));
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn a_forged_count_is_reported_as_truncation() {
    // version, generation, assigner, protocol type, no protocol, no leader, four billion members
    let value = [&[1][..], &[0; 4], &[0], &[0; 4], &[0], &[0], &[0xff; 4]].concat();
    let truncated = fault(&membership_key(), Some(&value));
    assert_eq!(truncated, DecodeFault::Truncated);
}

#[test]
fn unknown_versions_and_tags_are_rejected() {
    let version = DecodeFault::Version("the records of groups", 2);
    assert_eq!(fault(&membership_key(), Some(&[2])), version);
    assert_eq!(fault(&[9], None), DecodeFault::Tag("StateRecord", 9));
    assert_eq!(fault(&[], None), DecodeFault::Truncated);
}

fn membership_key() -> Vec<u8> {
    let group = "g".parse().unwrap();
    let value = None;
    StateRecord::Membership { group, value }.key().into()
}

fn fault(key: &[u8], value: Option<&[u8]>) -> DecodeFault {
    StateRecord::decode(key, value).unwrap_err().fault
}

/// Each sample is the length of the key, the key and the value.
#[test]
fn released_bytes_keep_their_meaning() {
    test_support::check_golden("records", |_, bytes| {
        let (key, value) = bytes[1..].split_at(bytes[0].into());
        let it = StateRecord::decode(key, Some(value)).unwrap();
        let again = [&bytes[..1], &it.key(), &it.value().unwrap()].concat();
        (again, format!("{it:?}"))
    });
}

//! Fuzzes the records of `__groups`. An accepted record must round-trip, and a coordinator that loads it must still
//! handle timers, accept a new member and describe the group.
//!
//! The first byte selects a valid key. If it selects none, the next byte is the key's length.

#![no_main]

use sorted::SortedSet;
use std::sync::Arc;
use std::time::Duration;

use groups::{
    Assignment, AssignmentSource, CallId, Commit, Coordinator, CoordinatorLoader, GroupName,
    HeldPartition, Input, JoinRequest, MemberSubscription, Membership, Options, Output,
    ReconcilingMember, Request, StateRecord, StoredMember,
};
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use model::{Instant, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId, TopicName};

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);
const PARTITION: PartitionId = PartitionId {
    topic: TOPIC,
    index: PartitionIndex(0),
};

begin_with!(|| {
    let group: GroupName = "g".parse().unwrap();
    let topics = SortedSet::from(["t".parse().unwrap()]);
    let member = |id: &str, assigns, assignment| StoredMember {
        member: id.parse().unwrap(),
        instance: Some("i".parse().unwrap()),
        client: "c".into(),
        host: "h".into(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::from_secs(60),
        subscription: assigns,
        assignment,
    };
    let protocols = vec![("range".into(), vec![1, 2].into())];
    let by_client = MemberSubscription::ByClient {
        protocol_type: "consumer".into(),
        protocols,
        topics: topics.clone(),
    };
    let by_server = MemberSubscription::ByServer { topics };
    let share = Assignment::Partitions([PARTITION].into());
    let of = |assigner, members: Vec<StoredMember>| StateRecord::Membership {
        group: group.clone(),
        value: Some(Arc::new(Membership {
            generation: 3,
            assigner,
            protocol_type: "consumer".into(),
            protocol: Some("range".into()),
            leader: members.first().map(|member| member.member.clone()),
            members,
        })),
    };
    let commit = Commit {
        offset: Offset::ZERO,
        leader_epoch: Some(LeaderEpoch(1)),
        metadata: "note".into(),
    };
    let commit = StateRecord::Commit {
        group: group.clone(),
        partition: PARTITION,
        value: Some(commit),
    };
    let opaque = Assignment::Opaque(vec![3].into());
    let reconciling = ReconcilingMember {
        held: vec![HeldPartition {
            partition: PARTITION,
            since: 1,
            is_revoked: true,
        }],
        target: [PARTITION].into(),
        ..ReconcilingMember::default()
    };
    let valid = [
        (3, member_record(Some(reconciling)).value()),
        (1, commit.value()),
        (
            2,
            of(
                AssignmentSource::Coordinator,
                vec![member("a", by_server, share)],
            )
            .value(),
        ),
        (
            2,
            of(
                AssignmentSource::Leader,
                vec![member("a", by_client.clone(), opaque)],
            )
            .value(),
        ),
        (
            2,
            of(
                AssignmentSource::None,
                vec![member("a", by_client, Assignment::None)],
            )
            .value(),
        ),
    ];
    let valid = valid.map(|(choice, value)| [&[choice], &value.unwrap_or_default()[..]].concat());
    valid.into()
});

fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else {
        return;
    };
    let group: GroupName = "g".parse().unwrap();
    match choice % 4 {
        0 => {
            let (length, rest) = rest.split_first().unwrap_or((&0, rest));
            let (key, value) = rest.split_at(usize::from(*length).min(rest.len()));
            check(key, value);
        }
        1 => {
            let partition = PARTITION;
            let value = None;
            check(
                &StateRecord::Commit {
                    group,
                    partition,
                    value,
                }
                .key(),
                rest,
            );
        }
        2 => check(&StateRecord::Membership { group, value: None }.key(), rest),
        _ => check(&member_record(None).key(), rest),
    }
});

fn member_record(state: Option<ReconcilingMember>) -> StateRecord {
    StateRecord::Member {
        group: "g".parse().unwrap(),
        member: "a".parse().unwrap(),
        value: state.map(Arc::new),
    }
}

fn check(key: &[u8], value: &[u8]) {
    for value in [Some(value), None] {
        let bytes = value.unwrap_or(key);
        if let Ok(record) = in_proportion(bytes, || StateRecord::decode(key, value)) {
            let key = record.key();
            let value = record.value();
            assert_eq!(
                StateRecord::decode(&key, value.as_deref()).as_ref(),
                Ok(&record)
            );
            work_with(record);
        }
    }
}

fn work_with(record: StateRecord) {
    let group = record.group().clone();
    let mut restoring = CoordinatorLoader::new();
    restoring.apply(record);
    let topic: TopicName = "t".parse().unwrap();
    let topics = [(TOPIC, topic.clone(), 3)];
    let mut now = Instant::ZERO;
    let mut coordinator = restoring.start(now, Options::default(), 1, topics);
    let mut answered = carry_out(&mut coordinator, now);
    let requests = [
        Request::Join(newcomer(group.clone(), topic)),
        Request::Describe(group),
        Request::List,
    ];
    for (request, token) in requests.into_iter().zip(0..) {
        let token = CallId(token);
        coordinator.handle(now, Input::Request { token, request });
        answered.extend(carry_out(&mut coordinator, now));
    }
    for _ in 0..8 {
        let Some(next) = coordinator.deadline() else {
            break;
        };
        now = now.max(next);
        coordinator.handle(now, Input::Tick);
        answered.extend(carry_out(&mut coordinator, now));
    }
    answered.sort_unstable();
    assert!(
        answered.windows(2).all(|pair| pair[0] < pair[1]),
        "{answered:?}"
    );
    assert!(answered.ends_with(&[CallId(1), CallId(2)]), "{answered:?}");
}

/// Completes all pending writes and returns the tokens of the requests that got a response.
fn carry_out(coordinator: &mut Coordinator, now: Instant) -> Vec<CallId> {
    let mut answered = Vec::new();
    while let Some(output) = coordinator.poll() {
        match output {
            Output::Persist { ticket, .. } => {
                coordinator.handle(now, Input::Persisted { ticket });
            }
            Output::Reply { token, .. } => answered.push(token),
        }
    }
    answered
}

fn newcomer(group: GroupName, topic: TopicName) -> JoinRequest {
    JoinRequest {
        group,
        member: None,
        instance: None,
        client: "c".into(),
        host: "h".into(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::from_secs(10),
        subscription: MemberSubscription::ByServer {
            topics: SortedSet::from([topic]),
        },
        member_id_required: false,
    }
}

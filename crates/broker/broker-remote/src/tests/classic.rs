//! Proptest strategies for the messages of classic group members.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;

use broker_api::{CommittedOffset, OffsetError, PartitionMap};
use groups::{
    Assignment, CandidateMember, Departure, Description, Error, Fence, Join, Joined, Leave,
    MemberDescription, MemberSubscription, NameError, StateName, Synced,
};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;

use super::strategies::{bytes, duration, index, log, offset, topic_name};
use crate::message::classic::{ClassicRequest, ClassicResponse};

pub(super) fn request() -> BoxedStrategy<ClassicRequest> {
    let departure = (of(name()), of(name()));
    let departure = departure.prop_map(|(member, instance)| Departure { member, instance });
    let assignments = vec((name(), bytes()), 0..3);
    prop_oneof![
        join().prop_map(ClassicRequest::Join),
        (name(), fence(), of((text(), text())), assignments).prop_map(|it| {
            ClassicRequest::Sync(groups::Sync {
                group: it.0,
                fence: it.1,
                protocol: it.2,
                assignments: it.3,
            })
        }),
        (name(), fence()).prop_map(|(group, fence)| ClassicRequest::Heartbeat { group, fence }),
        (name(), vec(departure, 0..3))
            .prop_map(|(group, members)| ClassicRequest::Leave(Leave { group, members })),
        (name(), of(fence()), map(of(commit()))).prop_map(|it| ClassicRequest::Commit {
            group: it.0,
            fence: it.1,
            offsets: it.2,
        }),
        (name(), of(map(Just(()))))
            .prop_map(|(group, partitions)| ClassicRequest::FetchOffsets { group, partitions }),
        (name(), map(Just(())))
            .prop_map(|(group, partitions)| ClassicRequest::DeleteOffsets { group, partitions }),
        name().prop_map(ClassicRequest::Describe),
    ]
    .boxed()
}

pub(super) fn response() -> BoxedStrategy<ClassicResponse> {
    use OffsetError::{Denied, Refused, Subscribed, UnknownPartition};
    let plain = select(vec![Denied, UnknownPartition, Subscribed]);
    prop_oneof![
        error().prop_map(ClassicResponse::Refused),
        joined().prop_map(ClassicResponse::Joined),
        (text(), of(text()), assignment()).prop_map(|it| ClassicResponse::Synced(Synced {
            protocol_type: it.0,
            protocol: it.1,
            assignment: it.2,
        })),
        Just(ClassicResponse::Alive),
        vec(of(error()), 0..3).prop_map(ClassicResponse::Left),
        map(prop_oneof![plain, error().prop_map(Refused)]).prop_map(ClassicResponse::Failures),
        map(commit()).prop_map(ClassicResponse::Offsets),
        description().prop_map(ClassicResponse::Described),
    ]
    .boxed()
}

fn join() -> impl Strategy<Value = Join> {
    let topics = || btree_set(topic_name(), 0..3);
    let subscription = prop_oneof![
        topics().prop_map(|topics| MemberSubscription::ByServer { topics }),
        (text(), vec((text(), bytes()), 0..3), topics()).prop_map(|it| {
            MemberSubscription::ByClient {
                protocol_type: it.0,
                protocols: it.1,
                topics: it.2,
            }
        }),
    ];
    let who = (name(), of(name()), of(name()), text(), text());
    (who, duration(), duration(), subscription, any::<bool>()).prop_map(|it| Join {
        group: it.0.0,
        member: it.0.1,
        instance: it.0.2,
        client: it.0.3,
        host: it.0.4,
        session_timeout: it.1,
        rebalance_timeout: it.2,
        subscription: it.3,
        member_id_required: it.4,
    })
}

fn joined() -> impl Strategy<Value = Joined> {
    let member = (name(), of(name()), bytes()).prop_map(|it| CandidateMember {
        member: it.0,
        instance: it.1,
        metadata: it.2,
    });
    let (members, numbers) = (vec(member, 0..3), any::<(u32, bool)>());
    (name(), text(), of(text()), name(), members, numbers).prop_map(|it| Joined {
        member: it.0,
        protocol_type: it.1,
        protocol: it.2,
        leader: it.3,
        members: it.4,
        generation: it.5.0,
        skip_assignment: it.5.1,
        partitions: None,
    })
}

fn description() -> impl Strategy<Value = Description> {
    use StateName::{CompletingRebalance, Empty, PreparingRebalance, Stable};
    let member = (name(), of(name()), text(), text(), bytes(), assignment());
    let member = member.prop_map(|it| MemberDescription {
        member: it.0,
        instance: it.1,
        client: it.2,
        host: it.3,
        metadata: it.4,
        assignment: it.5,
        topics: BTreeSet::new(),
    });
    let state = select(vec![Empty, PreparingRebalance, CompletingRebalance, Stable]);
    let (members, numbers) = (vec(member, 0..3), any::<(u32, usize)>());
    let all = (
        name(),
        state,
        text(),
        of(text()),
        of(name()),
        members,
        numbers,
    );
    all.prop_map(|it| Description {
        group: it.0,
        state: it.1,
        protocol_type: it.2,
        protocol: it.3,
        leader: it.4,
        members: it.5,
        generation: it.6.0,
        commits: it.6.1,
    })
}

fn assignment() -> impl Strategy<Value = Assignment> {
    prop_oneof![
        Just(Assignment::None),
        bytes().prop_map(Assignment::Opaque),
        vec(log(), 0..3).prop_map(|all| Assignment::Partitions(all.into())),
    ]
}

fn error() -> impl Strategy<Value = Error> {
    let plain = select(vec![
        Error::InvalidName(NameError::Empty),
        Error::InvalidName(NameError::TooLong),
        Error::UnknownMember,
        Error::IllegalGeneration,
        Error::RebalanceInProgress,
        Error::FencedInstance,
        Error::InconsistentProtocol,
        Error::InvalidSessionTimeout,
        Error::GroupFull,
        Error::TooManyGroups,
        Error::TooLarge,
        Error::GroupNotEmpty,
        Error::GroupNotFound,
        Error::NotOwner,
        Error::MetadataTooLarge,
        Error::TooManyCommits,
        Error::NotPersisted,
    ]);
    prop_oneof![plain, name().prop_map(Error::MemberIdRequired)]
}

fn fence() -> impl Strategy<Value = Fence> {
    (name(), of(name()), any::<u32>()).prop_map(|(member, instance, generation)| Fence {
        member,
        instance,
        generation,
    })
}

fn commit() -> impl Strategy<Value = CommittedOffset> {
    (offset(), of(0..1000_u32), text()).prop_map(|(offset, epoch, metadata)| CommittedOffset {
        offset,
        leader_epoch: epoch.map(model::LeaderEpoch),
        metadata,
    })
}

fn map<T: Debug>(value: impl Strategy<Value = T>) -> impl Strategy<Value = PartitionMap<T>> {
    btree_map(topic_name(), btree_map(index(), value, 0..3), 0..3).prop_map(PartitionMap)
}

fn name<N: FromStr<Err = NameError> + Debug>() -> impl Strategy<Value = N> {
    any::<u16>().prop_map(|number| format!("n{number}").parse().unwrap())
}

fn text() -> impl Strategy<Value = Arc<str>> {
    any::<u16>().prop_map(|number| number.to_string().into())
}

//! Proptest strategies for commands. Ids come from small pools, so that commands interact.

use std::time::Duration;

use catalog::{
    AclEntry, Addresses, Command, Effect, FinalOffset, NodeState, Operation, PartitionChange,
    Registration, ReplicationChanges, ReplicationSettings, Resource, Rollback, TopicChanges,
    TopicDefinition, TopicSettings, TopicUpdate, User,
};
use model::{
    BootId, ClusterId, Incarnation, LeaderEpoch, Mode, NodeId, Offset, PartitionId, PartitionIndex,
    Site, StorageId, Timestamp, TopicId,
};
use proptest::collection::{btree_map, vec};
use proptest::option::{of, weighted};
use proptest::prelude::*;

pub(crate) fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        6 => registration().prop_map(Command::Register),
        8 => create(),
        4 => of_nodes(),
        4 => of_topics(),
        3 => of_configuration(),
        1 => any::<u32>().prop_map(|count| Command::TakeProducerIds { count }),
        2 => of_access(),
        1 => any::<[u8; 16]>().prop_map(|id| Command::Found { cluster: ClusterId::from_bytes(id) }),
    ]
}

fn node() -> impl Strategy<Value = NodeId> {
    (0..6u16).prop_map(NodeId)
}

fn topic() -> impl Strategy<Value = TopicId> {
    (0..8u8).prop_map(|n| TopicId::from_bytes([n; 16]))
}

fn boot() -> impl Strategy<Value = BootId> {
    (0..6u8).prop_map(|n| BootId::from_bytes([n; 16]))
}

fn time() -> impl Strategy<Value = Timestamp> {
    (0..i64::MAX).prop_map(|millis| Timestamp::from_millis(millis).unwrap())
}

fn duration() -> impl Strategy<Value = Duration> {
    (any::<u64>(), 0..1_000_000_000u32).prop_map(|(secs, nanos)| Duration::new(secs, nanos))
}

fn registration() -> impl Strategy<Value = Registration> {
    let who = (of(node()), 0..8u8, boot(), vec(boot(), 0..3));
    let what = (
        "[a-z0-9:.]{0,20}",
        "[a-z0-9:.]{0,20}",
        of("[a-z]{1,3}"),
        weighted(0.2, Just(())),
    );
    let site = prop_oneof![Just("xxxxxxxxxxxxxxxx"), Just("1x"), Just("0x")];
    (who, what, site, time()).prop_map(
        |((id, disk, boot, known_boots), (peer, http, rack, alive), site, at)| Registration {
            id,
            site: site.parse::<Site>().unwrap(),
            storage: StorageId::from_bytes([disk; 16]),
            boot,
            known_boots,
            addresses: Addresses { peer, http },
            rack,
            holder_is_alive: alive.is_some(),
            at,
        },
    )
}

fn of_nodes() -> impl Strategy<Value = Command> {
    let state = prop_oneof![3 => Just(NodeState::Active), 1 => Just(NodeState::Draining)];
    prop_oneof![
        (node(), 0..4u64, any::<bool>()).prop_map(|(id, incarnation, fenced)| Command::Fence {
            id,
            incarnation: Incarnation(incarnation),
            fenced,
        }),
        (node(), state).prop_map(|(id, state)| Command::SetNodeState { id, state }),
        (node(), any::<bool>()).prop_map(|(id, lose_partitions)| Command::RemoveNode {
            id,
            lose_partitions
        }),
        (node(), 0..4u64, any::<bool>()).prop_map(|(id, incarnation, lose_partitions)| {
            Command::ForgetDisk {
                id,
                incarnation: Incarnation(incarnation),
                lose_partitions,
            }
        }),
    ]
}

fn create() -> impl Strategy<Value = Command> {
    let promise = (weighted(0.1, 0..4u16), weighted(0.05, Just(Mode::Gossip)));
    (
        topic(),
        "[ab]{1,2}",
        0..9u32,
        promise,
        changes(),
        time(),
        weighted(0.2, node()),
    )
        .prop_map(
            |(id, name, partitions, (copies, mode), changes, created, preferred_leader)| {
                Command::CreateTopic {
                    id,
                    name: name.parse().unwrap(),
                    partitions,
                    replication_factor: copies.unwrap_or(1),
                    mode: mode.unwrap_or_default(),
                    settings: TopicSettings::default().with(&changes),
                    created,
                    preferred_leader,
                }
            },
        )
}

fn changes() -> impl Strategy<Value = TopicChanges> {
    let segment = prop_oneof![Just(1 << 20), any::<u64>()];
    let message = prop_oneof![Just(1 << 10), any::<usize>()];
    let rarely = 0.2;
    (
        weighted(rarely, of(duration())),
        weighted(rarely, of(any::<u64>())),
        weighted(rarely, of(segment)),
        weighted(rarely, of(message)),
    )
        .prop_map(
            |(retention, retention_bytes, segment_bytes, max_message_bytes)| TopicChanges {
                retention,
                retention_bytes,
                segment_bytes,
                max_message_bytes,
            },
        )
}

fn partition() -> impl Strategy<Value = PartitionId> {
    (topic(), 0..9u32).prop_map(|(topic, index)| PartitionId {
        topic,
        index: PartitionIndex(index),
    })
}

fn change() -> impl Strategy<Value = PartitionChange> {
    let nodes = || vec(node(), 0..4);
    (partition(), 0..4u64, nodes(), nodes(), of(node())).prop_map(
        |(partition, expected_epoch, replicas, isr, leader)| PartitionChange {
            partition,
            expected_epoch,
            replicas,
            isr,
            leader,
        },
    )
}

fn of_topics() -> impl Strategy<Value = Command> {
    let place = || vec(node(), 0..4);
    prop_oneof![
        any::<u8>().prop_map(|version| Command::RaiseVersion { version }),
        (topic(), of(of(0..6u16)), of(of(0..6u16))).prop_map(|(id, copies, in_sync_min)| {
            let changes = ReplicationChanges {
                copies,
                in_sync_min,
            };
            Command::ConfigureReplication { id, changes }
        }),
        vec(change(), 0..4).prop_map(|changes| Command::ChangePartitions { changes }),
        (topic(), any::<bool>()).prop_map(|(id, is_on)| Command::Compact { id, is_on }),
        (topic(), any::<bool>()).prop_map(|(id, is_on)| Command::Sign { id, is_on }),
        (node(), any::<u8>()).prop_map(|(id, key)| Command::AddKey { id, key: [key; 32] }),
        (topic(), vec(place(), 0..4), of(0..5u16), time()).prop_map(
            |(id, places, copies, created)| Command::PlaceTopic {
                name: format!("placed-{}", id.as_bytes()[0]).parse().unwrap(),
                id,
                places,
                copies,
                mode: Mode::Leader,
                settings: TopicSettings::default(),
                created,
            }
        ),
        (topic(), topic(), any::<bool>(), vec(place(), 0..4), time()).prop_map(
            |(id, next, is_gossiped, places, at)| Command::SwitchMode {
                id,
                next,
                mode: if is_gossiped {
                    Mode::Gossip
                } else {
                    Mode::Leader
                },
                places: if is_gossiped { Vec::new() } else { places },
                at,
            }
        ),
        of_closing(),
        topic().prop_map(|id| Command::DeleteTopic { id }),
        topic().prop_map(|id| Command::DiscardTopic { id }),
        (topic(), changes()).prop_map(|(id, changes)| Command::ConfigureTopic { id, changes }),
        (partition(), 0..3u64, of(node()), vec(node(), 0..3)).prop_map(
            |(partition, expected_epoch, leader, isr)| Command::AlterPartition {
                partition,
                expected_epoch,
                leader,
                isr,
            }
        ),
    ]
}

fn of_closing() -> impl Strategy<Value = Command> {
    prop_oneof![
        (partition(), 0..2u32, 0..9u64).prop_map(|(partition, epoch, end)| {
            Command::ClosePartition {
                partition,
                leader_epoch: LeaderEpoch(epoch),
                end: Offset::new(end).unwrap(),
            }
        }),
        (partition(), 0..2u32, 0..9u64, any::<bool>()).prop_map(|(it, epoch, end, is_proven)| {
            let partition = it.index;
            let leader_epoch = LeaderEpoch(epoch);
            let end = Offset::new(end).unwrap();
            let ends = vec![FinalOffset {
                partition,
                leader_epoch,
                end,
                is_proven,
            }];
            Command::ClosePartitions {
                topic: it.topic,
                ends,
            }
        }),
        partition().prop_map(|it| Command::JumpOffsets {
            topic: it.topic,
            partitions: vec![it.index]
        }),
    ]
}

fn of_configuration() -> impl Strategy<Value = Command> {
    let places = || vec(vec(node(), 1..3), 0..3);
    let factor = || weighted(0.3, 0..4u16);
    let properties = btree_map("[ab]{0,2}", "[0-9]?", 0..3).prop_map(sorted::SortedMap::from_iter);
    let definition = (
        topic(),
        places(),
        time(),
        factor(),
        factor(),
        any::<bool>(),
        properties,
    );
    let edits = vec(("[ab]{0,2}", of("[0-9]?")), 0..3);
    let update = (topic(), changes(), of(factor()), of(any::<bool>()), edits);
    prop_oneof![
        definition.prop_map(
            |(id, places, created, copies, in_sync_min, is_compacted, properties)| {
                Command::DefineTopic(Box::new(TopicDefinition {
                    name: format!("defined-{}", id.as_bytes()[0]).parse().unwrap(),
                    id,
                    places,
                    mode: Mode::Leader,
                    created,
                    settings: TopicSettings::default(),
                    replication: ReplicationSettings {
                        copies,
                        in_sync_min,
                    },
                    is_compacted,
                    properties,
                }))
            }
        ),
        update.prop_map(|(id, settings, in_sync_min, is_compacted, properties)| {
            Command::UpdateTopic(Box::new(TopicUpdate {
                id,
                settings,
                replication: ReplicationChanges {
                    copies: None,
                    in_sync_min,
                },
                is_compacted,
                properties,
            }))
        }),
        (topic(), 0..5u32, places()).prop_map(|(id, first, places)| Command::AddPartitions {
            id,
            first,
            places
        }),
        (0..3u32, 0..3u16).prop_map(|(seconds, node)| Command::MarkRolledBack(Rollback {
            at: Timestamp::from_millis(1000 * i64::from(seconds)).unwrap(),
            node: NodeId(node),
            incarnation: Incarnation(1),
        })),
    ]
}

fn of_access() -> impl Strategy<Value = Command> {
    let user = ("[ab*]?", vec(any::<u8>(), 0..9));
    prop_oneof![
        user.prop_map(|(name, credential)| Command::PutUser(User { name, credential })),
        "[ab]".prop_map(|name| Command::DeleteUser { name }),
        ("[ab]", vec(0..2_u8, 0..2), of(vec(0..2_u8, 0..2))).prop_map(
            |(name, credential, before)| Command::SwapUser {
                user: User { name, credential },
                before
            }
        ),
        ("[ab]", any::<bool>())
            .prop_map(|(name, may_be_last)| Command::RemoveUser { name, may_be_last }),
        rule().prop_map(Command::PutAcl),
        rule().prop_map(Command::DeleteAcl),
    ]
}

fn rule() -> impl Strategy<Value = AclEntry> {
    let operation = prop_oneof![
        Just(Operation::Read),
        Just(Operation::Write),
        Just(Operation::Admin),
        Just(Operation::All)
    ];
    let resource = prop_oneof![
        Just(Resource::Cluster),
        "[ab]?\\*?".prop_map(Resource::Topic),
        "[ab]?\\*?".prop_map(Resource::Group),
        "[ab]?\\*?".prop_map(Resource::TransactionalId),
        "[ab+]/?#?".prop_map(Resource::Mqtt),
    ];
    let effect = prop_oneof![Just(Effect::Allow), Just(Effect::Deny)];
    ("[ab*]", operation, resource, effect).prop_map(|(principal, operation, resource, effect)| {
        AclEntry {
            principal,
            operation,
            resource,
            effect,
        }
    })
}

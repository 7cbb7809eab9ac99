//! Creating, configuring and deleting topics, and changing leaders.

use std::time::Duration;

use catalog::{Catalog, Command, CommandOutcome, Refusal, TopicChanges, TopicSettings};
use expect_test::expect;
use model::{LeaderEpoch, Mode, NodeId, PartitionId};

use crate::clusters::{
    applied, applied_as_noop, cluster, create, partition, refused, register, start, topic, topic_id,
};

fn gossiped(partitions: u32) -> Command {
    let mut command = create(1, "t", partitions);
    if let Command::CreateTopic { mode, .. } = &mut command {
        *mode = Mode::Gossip;
    }
    command
}

#[test]
fn a_topic_is_spread_over_the_nodes() {
    let mut catalog = cluster(3);
    let made = applied(&mut catalog, &create(1, "orders", 12));
    assert_eq!(
        made,
        CommandOutcome::Topic(catalog.topic_by_id(topic_id(1)).unwrap().clone())
    );
    let loads: Vec<_> = catalog
        .loads()
        .map(|(_, load)| (load.preferred_leads, load.leads, load.holds))
        .collect();
    assert_eq!(loads, [(4, 4, 4); 3]);
    assert_eq!(catalog.partition_count(), 12);
    assert_eq!(topic(&catalog, 1).changed, catalog.revision());
    let states = catalog.partitions().map(|(_, _, state)| state);
    assert_eq!(states.filter(|it| it.is_led_by(NodeId(1))).count(), 4);
    let name = "orders".parse().unwrap();
    assert_eq!(catalog.topic(&name), catalog.topic_by_id(topic_id(1)));
    let state = catalog.partition(partition(1, 11)).unwrap();
    assert_eq!(
        (&state.isr, state.leader),
        (&state.replicas, state.preferred_leader())
    );
    assert_eq!(catalog.partition(partition(1, 12)), None);
}

#[test]
fn a_preview_matches_the_placement() {
    let mut catalog = cluster(5);
    applied(&mut catalog, &create(1, "orders", 7));
    let preview = catalog.preview(topic_id(2), 11, 1).unwrap();
    applied(&mut catalog, &create(2, "more", 11));
    let placed: Vec<_> = topic(&catalog, 2)
        .partitions
        .iter()
        .map(|p| p.replicas.clone())
        .collect();
    assert_eq!(preview, placed);
    assert_eq!(
        catalog.preview(topic_id(2), u32::MAX, 1),
        Err(Refusal::Partitions(u32::MAX))
    );
}

#[test]
fn many_topics_fill_the_nodes_evenly() {
    let mut catalog = cluster(7);
    for n in 0..200 {
        applied(
            &mut catalog,
            &create(n, &format!("t{n}"), 1 + u32::from(n) % 5),
        );
    }
    let loads: Vec<_> = catalog.loads().map(|(_, load)| load.leads).collect();
    let least = loads.iter().min().unwrap();
    let most = loads.iter().max().unwrap();
    assert!(most - least <= 2, "{loads:?}");
}

#[test]
fn a_topic_can_be_pinned_to_one_node() {
    let mut catalog = cluster(3);
    let at = |node| {
        let mut command = create(1, "old", 5);
        if let Command::CreateTopic {
            preferred_leader, ..
        } = &mut command
        {
            *preferred_leader = Some(NodeId(node));
        }
        command
    };
    let refusal = refused(&mut catalog, &at(9));
    assert_eq!(refusal, Refusal::UnknownNode(NodeId(9)));
    applied(&mut catalog, &at(2));
    assert_eq!(topic(&catalog, 1).leaders(), [NodeId(2)]);
    assert_eq!(catalog.held_by(NodeId(2)).count(), 5);
}

#[test]
fn topic_commands_are_idempotent() {
    let mut catalog = cluster(2);
    let first = applied(&mut catalog, &create(1, "orders", 2));
    let outcome = applied_as_noop(&mut catalog, &create(1, "orders", 2));
    assert_eq!(outcome, first);
    let exists = Refusal::TopicExists("orders".to_owned());
    assert_eq!(refused(&mut catalog, &create(2, "orders", 2)), exists);
    assert_eq!(refused(&mut catalog, &create(1, "other", 2)), exists);
    let delete = Command::DeleteTopic { id: topic_id(1) };
    applied(&mut catalog, &delete);
    applied_as_noop(&mut catalog, &delete);
    assert!(catalog.is_deleted(topic_id(1)));
    assert!(catalog.topic_by_id(topic_id(1)).is_none());
    // A topic id cannot be reused, but a name can.
    let refusal = refused(&mut catalog, &create(1, "orders", 2));
    assert_eq!(refusal, Refusal::Stale);
    applied(&mut catalog, &create(2, "orders", 2));
    applied_as_noop(&mut catalog, &delete);
    let unknown = Command::DeleteTopic { id: topic_id(9) };
    assert_eq!(refused(&mut catalog, &unknown), Refusal::UnknownTopic);
}

#[test]
fn invalid_topics_are_refused() {
    type Change = fn(&mut TopicSettings);
    let with = |change: Change| {
        let mut command = create(1, "t", 1);
        if let Command::CreateTopic { settings, .. } = &mut command {
            change(settings);
        }
        command
    };
    let copies = |copies| {
        let mut command = create(1, "t", 1);
        if let Command::CreateTopic {
            replication_factor, ..
        } = &mut command
        {
            *replication_factor = copies;
        }
        command
    };
    let cases = [
        (
            create(1, "t", 0),
            expect!["a topic has 1 to 10000 partitions, not 0"],
        ),
        (
            create(1, "t", 10_001),
            expect!["a topic has 1 to 10000 partitions, not 10001"],
        ),
        (
            copies(0),
            expect!["replication factor 0 is not possible: each copy needs its own available node"],
        ),
        (
            copies(3),
            expect!["replication factor 3 is not possible: each copy needs its own available node"],
        ),
        (
            gossiped(1),
            expect!["mode 'gossip' needs a newer release on all nodes; use 'leader'"],
        ),
        (
            with(|s| s.retention = Some(Duration::from_micros(999))),
            expect!["retention must be at least one millisecond"],
        ),
        (
            with(|s| s.segment_bytes = Some(1)),
            expect!["segment_bytes must lie between 65536 and 1073741824"],
        ),
        (
            with(|s| s.segment_bytes = Some(u64::MAX)),
            expect!["segment_bytes must lie between 65536 and 1073741824"],
        ),
        (
            with(|s| s.max_message_bytes = Some(127)),
            expect!["max_message_bytes must lie between 128 and 16777216"],
        ),
        (
            with(|s| s.max_message_bytes = Some(usize::MAX)),
            expect!["max_message_bytes must lie between 128 and 16777216"],
        ),
    ];
    let mut catalog = cluster(1);
    for (command, expected) in cases {
        expected.assert_eq(&refused(&mut catalog, &command).to_string());
    }
}

#[test]
fn a_gossip_topic_has_no_placed_partitions() {
    let mut catalog = cluster(2);
    applied(&mut catalog, &Command::RaiseVersion { version: 3 });
    let why = refused(&mut catalog, &gossiped(1));
    assert_eq!(why, Refusal::Partitions(1));
    applied(&mut catalog, &gossiped(0));
    let topic = catalog.topic(&"t".parse().unwrap()).unwrap();
    assert_eq!((topic.mode, topic.partitions.len()), (Mode::Gossip, 0));
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(1) });
}

#[test]
fn new_partitions_are_refused_while_all_nodes_are_full() {
    let mut catalog = cluster(2);
    for n in 0..40 {
        applied(&mut catalog, &create(n, &format!("t{n}"), 10_000));
    }
    let full = refused(&mut catalog, &create(99, "more", 1));
    expect!["the nodes have no room for 1 more partitions: each holds at most 200000; add a node, or delete topics that are no longer needed"]
        .assert_eq(&full.to_string());
    let third = start(9, 109);
    applied(&mut catalog, &register(third));
    applied(&mut catalog, &create(99, "more", 10_000));
    assert_eq!(topic(&catalog, 99).leaders(), [NodeId(2)]);
}

#[test]
fn a_settings_change_leaves_other_settings_alone() {
    let mut catalog = cluster(1);
    applied(&mut catalog, &create(1, "t", 1));
    let configure = |changes| Command::ConfigureTopic {
        id: topic_id(1),
        changes,
    };
    let day = Some(Duration::from_secs(86_400));
    let one = TopicChanges {
        retention: Some(day),
        segment_bytes: Some(Some(1 << 20)),
        ..TopicChanges::default()
    };
    applied(&mut catalog, &configure(one.clone()));
    applied_as_noop(&mut catalog, &configure(one));
    applied_as_noop(&mut catalog, &configure(TopicChanges::default()));
    let back = TopicChanges {
        segment_bytes: Some(None),
        retention_bytes: Some(Some(5)),
        ..TopicChanges::default()
    };
    applied(&mut catalog, &configure(back));
    let expected = TopicSettings {
        retention: day,
        retention_bytes: Some(5),
        ..TopicSettings::default()
    };
    assert_eq!(topic(&catalog, 1).settings, expected);
    assert_eq!(topic(&catalog, 1).changed, catalog.revision());
    let bad = TopicChanges {
        max_message_bytes: Some(Some(0)),
        ..TopicChanges::default()
    };
    let refusal = refused(&mut catalog, &configure(bad));
    assert!(matches!(refusal, Refusal::Invalid(_)), "{refusal}");
    let unknown = Command::ConfigureTopic {
        id: topic_id(9),
        changes: TopicChanges::default(),
    };
    assert_eq!(refused(&mut catalog, &unknown), Refusal::UnknownTopic);
}

#[test]
fn a_leader_change_needs_the_current_epoch() {
    let mut catalog = cluster(1);
    applied(&mut catalog, &create(1, "t", 1));
    let alter = |partition: PartitionId, expected_epoch, leader: Option<u16>, isr: &[u16]| {
        Command::AlterPartition {
            partition,
            expected_epoch,
            leader: leader.map(NodeId),
            isr: isr.iter().copied().map(NodeId).collect(),
        }
    };
    let it = partition(1, 0);
    applied(&mut catalog, &alter(it, 0, None, &[0]));
    let state = |catalog: &Catalog| {
        let state = catalog.partition(it).unwrap();
        (state.leader, state.leader_epoch, state.epoch)
    };
    assert_eq!(state(&catalog), (None, LeaderEpoch(1), 1));
    applied_as_noop(&mut catalog, &alter(it, 1, None, &[0]));
    applied(&mut catalog, &alter(it, 1, Some(0), &[0]));
    assert_eq!(state(&catalog), (Some(NodeId(0)), LeaderEpoch(2), 2));
    let cases = [
        (alter(it, 1, None, &[0]), Refusal::Stale),
        (alter(it, 2, Some(0), &[]), Refusal::InvalidPartition),
        (alter(it, 2, Some(1), &[0]), Refusal::InvalidPartition),
        (alter(it, 2, Some(0), &[0, 1]), Refusal::InvalidPartition),
        (alter(it, 2, Some(0), &[0, 0]), Refusal::InvalidPartition),
        (alter(partition(1, 1), 0, None, &[0]), Refusal::UnknownTopic),
        (alter(partition(2, 0), 0, None, &[0]), Refusal::UnknownTopic),
    ];
    for (command, expected) in cases {
        assert_eq!(refused(&mut catalog, &command), expected, "{command:?}");
    }
}

#[test]
fn producer_ids_are_never_allocated_twice() {
    let mut catalog = cluster(1);
    let take = |count| Command::TakeProducerIds { count };
    let first = applied(&mut catalog, &take(1_000));
    assert_eq!(
        first,
        CommandOutcome::ProducerIds {
            first: 0,
            count: 1_000
        }
    );
    let next = applied(&mut catalog, &take(7));
    assert_eq!(
        next,
        CommandOutcome::ProducerIds {
            first: 1_000,
            count: 7
        }
    );
    let refusal = refused(&mut catalog, &take(0));
    assert!(matches!(refusal, Refusal::Invalid(_)), "{refusal}");
}

//! Mode switches and repartitioning.

use catalog::{
    Catalog, Command, CommandOutcome, FinalOffset, LogSpan, Refusal, Topic, TopicChanges,
};
use links::prelude::*;
use model::{LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, Timestamp};

use crate::clusters::{applied, applied_as_noop, cluster, create, partition, refused, topic_id};

const VERSION: Command = Command::RaiseVersion { version: 4 };

fn switch(topic: u8, next: u8, mode: Mode) -> Command {
    Command::SwitchMode {
        id: topic_id(topic),
        next: topic_id(next),
        mode,
        places: match mode {
            Mode::Leader => vec![vec![NodeId(0)], vec![NodeId(1)]],
            Mode::Gossip => Vec::new(),
        },
        at: Timestamp::from_millis(1_800_000_000_000 + 10_000 * i64::from(next)).unwrap(),
    }
}

fn close(topic: u8, index: u32, epoch: u32, end: u64) -> Command {
    Command::ClosePartition {
        partition: partition(topic, index),
        leader_epoch: LeaderEpoch(epoch),
        end: Offset::new(end).unwrap(),
    }
}

fn named(catalog: &Catalog) -> &Topic {
    catalog.topic(&"t".parse().unwrap()).unwrap()
}

/// Returns a catalog whose two-partition topic was switched to gossip mode.
fn switched() -> Catalog {
    let mut catalog = cluster(3);
    applied(&mut catalog, &VERSION);
    applied(&mut catalog, &create(1, "t", 2));
    applied(&mut catalog, &switch(1, 2, Mode::Gossip));
    catalog
}

#[test]
fn the_successor_takes_the_name_and_the_predecessor_remains() {
    let mut catalog = switched();
    assert_eq!(
        (named(&catalog).id, named(&catalog).mode),
        (topic_id(2), Mode::Gossip)
    );
    let old = catalog.topic_by_id(topic_id(1)).unwrap();
    assert!(old.name.is_predecessor() && old.name.holds_user_records());
    assert_eq!(catalog.public_name(old).as_str(), "t");
    assert_eq!(catalog.before(topic_id(2)), [topic_id(1)]);

    let before = catalog.clone();
    let again = catalog.apply(&switch(1, 2, Mode::Gossip));
    assert!(matches!(again, Ok(CommandOutcome::Topic(topic)) if topic.id == topic_id(2)));
    assert_eq!(catalog, before);
    let refusal = refused(&mut catalog, &switch(1, 3, Mode::Gossip));
    assert_eq!(refusal, Refusal::Stale);

    applied(&mut catalog, &switch(2, 3, Mode::Leader));
    assert_eq!(catalog.before(topic_id(3)), [topic_id(1), topic_id(2)]);
    let old = catalog.topic_by_id(topic_id(1)).unwrap();
    assert_eq!(catalog.public_name(old).as_str(), "t");
    // Each of the three nodes may have an origin log of the gossip topic.
    assert_eq!(catalog.succession(topic_id(2)).unwrap().partitions, 3);
}

#[test]
fn a_predecessor_is_complete_once_all_partitions_are_closed() {
    let mut catalog = switched();
    let after = |catalog: &Catalog| catalog.succession(topic_id(1)).unwrap().clone();
    assert_eq!(refused(&mut catalog, &close(1, 1, 7, 9)), Refusal::Stale);
    let refusal = refused(&mut catalog, &close(1, 2, 0, 9));
    assert_eq!(refusal, Refusal::UnknownTopic);
    assert_eq!(refused(&mut catalog, &close(2, 0, 0, 9)), Refusal::Stale);
    applied(&mut catalog, &close(1, 1, 0, 9));
    assert!(!after(&catalog).is_complete());
    applied(&mut catalog, &close(1, 0, 0, 4));
    // Only the first reported end offset counts.
    applied_as_noop(&mut catalog, &close(1, 0, 0, 5));
    let ends = [0, 1, 2].map(|index| after(&catalog).stored_end(PartitionIndex(index)));
    assert_eq!(
        ends.map(|end| end.map(Offset::get)),
        [Some(4), Some(9), None]
    );
    assert!(after(&catalog).is_complete());
}

#[test]
fn settings_and_deletion_apply_to_predecessors() {
    let mut catalog = switched();
    let changes = TopicChanges {
        retention_bytes: Some(Some(7)),
        ..TopicChanges::default()
    };
    let id = topic_id(2);
    applied(&mut catalog, &Command::ConfigureTopic { id, changes });
    let old = catalog.topic_by_id(topic_id(1)).unwrap();
    assert_eq!(old.settings.retention_bytes, Some(7));
    applied(&mut catalog, &Command::DeleteTopic { id });
    assert!(catalog.is_deleted(topic_id(1)) && catalog.is_deleted(topic_id(2)));
    assert_eq!(catalog.topics().count(), 0);
    assert_eq!(catalog.successions().count(), 0);
    assert_eq!(catalog.partition_count(), 0);
}

#[test]
fn repartitioning_needs_version_7() {
    let mut catalog = cluster(3);
    applied(&mut catalog, &VERSION);
    applied(&mut catalog, &create(1, "t", 1));
    applied_as_noop(&mut catalog, &switch(1, 2, Mode::Leader));
    applied(&mut catalog, &Command::RaiseVersion { version: 7 });
    applied(&mut catalog, &switch(1, 2, Mode::Leader));
    assert_eq!(
        (named(&catalog).id, named(&catalog).partitions.len()),
        (topic_id(2), 2)
    );
    assert_eq!(catalog.before(topic_id(2)), [topic_id(1)]);
    applied_as_noop(&mut catalog, &switch(2, 3, Mode::Leader));
}

#[test]
fn a_mode_switch_needs_version_4() {
    let mut catalog = cluster(3);
    applied(&mut catalog, &create(1, "t", 2));
    let refusal = refused(&mut catalog, &switch(1, 2, Mode::Gossip));
    assert_eq!(refusal, Refusal::Mode);
    let same = catalog.apply(&switch(1, 2, Mode::Leader));
    assert!(matches!(same, Ok(CommandOutcome::Topic(topic)) if topic.id == topic_id(1)));
}

#[test]
fn successions_are_encoded_in_format_4() {
    let mut catalog = switched();
    applied(&mut catalog, &close(1, 1, 0, 300));
    let bytes = catalog.encode();
    assert_eq!(bytes[0], 4);
    // One succession: predecessor, successor, the time, two partitions, and the end offset of partition 1.
    let mut written = vec![1];
    written.extend([1; 16]);
    written.extend([2; 16]);
    written.extend([0xA0, 0xBC, 0xF2, 0xC2, 0xB1, 0x34]);
    written.extend([2, 1, 1, 0xAC, 0x02]);
    assert!(bytes.ends_with(&written), "{bytes:02x?}");
    assert_eq!(Catalog::decode(&bytes), Ok(catalog));
}

fn starts(catalog: &Catalog, topic: u8) -> [Option<u64>; 3] {
    [0, 1, 2].map(|index| {
        catalog
            .span(partition(topic, index))
            .first()
            .map(Offset::get)
    })
}

#[test]
fn a_successor_from_before_dense_offsets_jumps_in_every_partition() {
    let mut catalog = switched();
    let jump = Some(named(&catalog).jump_offset().get());
    assert_eq!(starts(&catalog, 2), [jump; 3]);
    applied(&mut catalog, &Command::RaiseVersion { version: 17 });
    applied(&mut catalog, &close(1, 0, 0, 4));
    assert_eq!(starts(&catalog, 2), [jump; 3]);
}

#[test]
fn a_partition_starts_at_its_last_proven_end_or_jumps() {
    let mut catalog = cluster(3);
    applied(&mut catalog, &Command::RaiseVersion { version: 17 });
    applied(&mut catalog, &create(1, "t", 2));
    applied(&mut catalog, &switch(1, 2, Mode::Gossip));
    let jump = Some(named(&catalog).jump_offset().get());
    assert_eq!(starts(&catalog, 2), [None, None, Some(0)]);
    applied(&mut catalog, &close(1, 0, 0, 4));
    let partitions = vec![PartitionIndex(0), PartitionIndex(1)];
    let give_up = Command::JumpOffsets {
        topic: topic_id(2),
        partitions,
    };
    applied(&mut catalog, &give_up);
    applied(&mut catalog, &close(1, 1, 0, 9));
    assert_eq!(starts(&catalog, 2), [Some(4), jump, Some(0)]);

    // The origin logs 0 and 1 were never written, and the node of the third is absent.
    applied(&mut catalog, &switch(2, 3, Mode::Leader));
    let ends =
        [(0, 0, true), (1, 0, true), (2, 7, false)].map(|(index, end, is_proven)| FinalOffset {
            partition: PartitionIndex(index),
            leader_epoch: LeaderEpoch(0),
            end: Offset::new(end).unwrap(),
            is_proven,
        });
    let close_all = Command::ClosePartitions {
        topic: topic_id(2),
        ends: ends.into(),
    };
    applied(&mut catalog, &close_all);
    let later_jump = Some(named(&catalog).jump_offset().get());
    assert_eq!(starts(&catalog, 3), [Some(4), jump, None]);

    // A link that lacks the third partition passes the jump on.
    applied(&mut catalog, &switch(3, 4, Mode::Gossip));
    assert_eq!(starts(&catalog, 4), [None, None, later_jump]);
    assert_eq!(Catalog::decode(&catalog.encode()).unwrap(), catalog);
}

#[test]
fn a_span_is_pending_then_open_then_closed() {
    let mut catalog = cluster(2);
    applied(&mut catalog, &Command::RaiseVersion { version: 17 });
    applied(&mut catalog, &create(1, "t", 1));
    applied(&mut catalog, &switch(1, 2, Mode::Gossip));
    let at = |offset| Offset::new(offset).unwrap();
    let limit = Offset::MAX;
    assert_eq!(catalog.span(partition(1, 1)), LogSpan::Absent);
    assert_eq!(catalog.span(partition(2, 0)), LogSpan::Pending { limit });

    applied(&mut catalog, &close(1, 0, 0, 4));
    let first = at(4);
    assert_eq!(catalog.span(partition(1, 0)).end(), Some(first));
    assert_eq!(
        catalog.span(partition(2, 0)),
        LogSpan::Open { first, limit }
    );

    // Commands store 0 for an origin log without records.
    applied(&mut catalog, &switch(2, 3, Mode::Leader));
    assert_eq!(catalog.end_to_store(partition(2, 0), first), at(0));
    applied(&mut catalog, &close(2, 0, 0, 0));
    let empty = LogSpan::Closed { first, end: first };
    assert_eq!(catalog.span(partition(2, 0)), empty);
    assert_eq!(catalog.span(partition(3, 0)).first(), Some(first));
}

#[test]
fn an_open_partition_keeps_its_records_after_a_change_dated_before_2026() {
    let mut catalog = cluster(2);
    applied(&mut catalog, &Command::RaiseVersion { version: 17 });
    applied(&mut catalog, &create(1, "t", 1));
    let mut early = switch(1, 2, Mode::Gossip);
    if let Command::SwitchMode { at, .. } = &mut early {
        *at = Timestamp::from_millis(5_000).unwrap();
    }
    applied(&mut catalog, &early);
    assert!(catalog.span(partition(1, 0)).continues_at(Offset::ZERO));
}

//! Topics that go on in another mode.

use catalog::{Catalog, Command, Outcome, Refusal, Topic, TopicChanges};
use model::{LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, Timestamp};

use crate::clusters::{cluster, create, idle, partition, refused, taken, topic_id};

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
        at: Timestamp::from_millis(5_000).unwrap(),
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

/// A topic of two partitions that is now gossiped.
fn switched() -> Catalog {
    let mut catalog = cluster(3);
    taken(&mut catalog, &VERSION);
    taken(&mut catalog, &create(1, "t", 2));
    taken(&mut catalog, &switch(1, 2, Mode::Gossip));
    catalog
}

#[test]
fn the_name_means_the_next_topic_and_the_old_one_is_still_there() {
    let mut catalog = switched();
    assert_eq!(
        (named(&catalog).id, named(&catalog).mode),
        (topic_id(2), Mode::Gossip)
    );
    let old = catalog.topic_by_id(topic_id(1)).unwrap();
    assert!(old.name.is_former() && old.name.is_of_users());
    assert_eq!(catalog.public_name(old).as_str(), "t");
    assert_eq!(catalog.before(topic_id(2)), [topic_id(1)]);

    // The same command again is answered as before.
    let before = catalog.clone();
    let again = catalog.apply(&switch(1, 2, Mode::Gossip));
    assert!(matches!(again, Ok(Outcome::Topic(topic)) if topic.id == topic_id(2)));
    assert_eq!(catalog, before);
    assert_eq!(
        refused(&mut catalog, &switch(1, 3, Mode::Gossip)),
        Refusal::Stale
    );

    // And back.
    taken(&mut catalog, &switch(2, 3, Mode::Leader));
    assert_eq!(catalog.before(topic_id(3)), [topic_id(1), topic_id(2)]);
    let old = catalog.topic_by_id(topic_id(1)).unwrap();
    assert_eq!(catalog.public_name(old).as_str(), "t");
    // Three nodes may have written to it.
    assert_eq!(catalog.succession(topic_id(2)).unwrap().partitions, 3);
}

#[test]
fn a_topic_is_complete_once_every_leader_has_said_where_it_ends() {
    let mut catalog = switched();
    let after = |catalog: &Catalog| catalog.succession(topic_id(1)).unwrap().clone();
    assert_eq!(refused(&mut catalog, &close(1, 1, 7, 9)), Refusal::Stale);
    assert_eq!(
        refused(&mut catalog, &close(1, 2, 0, 9)),
        Refusal::UnknownTopic
    );
    assert_eq!(refused(&mut catalog, &close(2, 0, 0, 9)), Refusal::Stale);
    taken(&mut catalog, &close(1, 1, 0, 9));
    assert!(!after(&catalog).is_complete());
    taken(&mut catalog, &close(1, 0, 0, 4));
    // Only the first word counts.
    idle(&mut catalog, &close(1, 0, 0, 5));
    let ends = [0, 1, 2].map(|index| after(&catalog).end_of(PartitionIndex(index)));
    assert_eq!(
        ends.map(|end| end.map(Offset::get)),
        [Some(4), Some(9), None]
    );
    assert!(after(&catalog).is_complete());
}

#[test]
fn settings_and_deletion_are_for_all_that_had_the_name() {
    let mut catalog = switched();
    let changes = TopicChanges {
        retention_bytes: Some(Some(7)),
        ..TopicChanges::default()
    };
    let id = topic_id(2);
    taken(&mut catalog, &Command::ConfigureTopic { id, changes });
    let old = catalog.topic_by_id(topic_id(1)).unwrap();
    assert_eq!(old.settings.retention_bytes, Some(7));
    taken(&mut catalog, &Command::DeleteTopic { id });
    assert!(catalog.is_deleted(topic_id(1)) && catalog.is_deleted(topic_id(2)));
    assert_eq!(catalog.topics().count(), 0);
    assert_eq!(catalog.successions().count(), 0);
    assert_eq!(catalog.partition_count(), 0);
}

#[test]
fn a_led_topic_goes_on_with_more_partitions_once_all_nodes_know_of_that() {
    let mut catalog = cluster(3);
    taken(&mut catalog, &VERSION);
    taken(&mut catalog, &create(1, "t", 1));
    idle(&mut catalog, &switch(1, 2, Mode::Leader));
    taken(&mut catalog, &Command::RaiseVersion { version: 7 });
    taken(&mut catalog, &switch(1, 2, Mode::Leader));
    assert_eq!(
        (named(&catalog).id, named(&catalog).partitions.len()),
        (topic_id(2), 2)
    );
    assert_eq!(catalog.before(topic_id(2)), [topic_id(1)]);
    idle(&mut catalog, &switch(2, 3, Mode::Leader));
}

#[test]
fn older_nodes_are_waited_for() {
    let mut catalog = cluster(3);
    taken(&mut catalog, &create(1, "t", 2));
    assert_eq!(
        refused(&mut catalog, &switch(1, 2, Mode::Gossip)),
        Refusal::Mode
    );
    // To the mode that it has: nothing is to be done.
    let same = catalog.apply(&switch(1, 2, Mode::Leader));
    assert!(matches!(same, Ok(Outcome::Topic(topic)) if topic.id == topic_id(1)));
}

#[test]
fn what_came_after_a_topic_is_written_down_in_format_4() {
    let mut catalog = switched();
    taken(&mut catalog, &close(1, 1, 0, 300));
    let bytes = catalog.encode();
    assert_eq!(bytes[0], 4);
    // One succession: its topic, the next one, 5,000 ms, two partitions, and the end of number 1.
    let mut written = vec![1];
    written.extend([1; 16]);
    written.extend([2; 16]);
    written.extend([0x88, 0x27, 2, 1, 1, 0xAC, 0x02]);
    assert!(bytes.ends_with(&written), "{bytes:02x?}");
    assert_eq!(Catalog::decode(&bytes), Ok(catalog));
}

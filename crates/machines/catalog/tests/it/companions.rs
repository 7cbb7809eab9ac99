//! One command creates, switches or deletes a topic and its companion.

use catalog::{COMPANION_SETTINGS, Catalog, Command, Refusal, VERSION_OF_COMPANIONS};
use model::{Mode, Timestamp};

use crate::clusters::{applied, applied_as_noop, cluster, create, ids, refused, topic_id};

fn current() -> Catalog {
    let mut catalog = cluster(2);
    let version = VERSION_OF_COMPANIONS;
    applied(&mut catalog, &Command::RaiseVersion { version });
    catalog
}

fn with_both() -> Catalog {
    let mut catalog = current();
    apply_once(&mut catalog, create(1, "mqtt", 3));
    catalog
}

/// Applies a command with the companion, and checks that a retry changes nothing.
fn apply_once(catalog: &mut Catalog, command: Command) {
    let command = command.with_companion();
    assert_eq!(Command::decode(&command.encode()).as_ref(), Ok(&command));
    catalog.apply(&command).unwrap();
    applied_as_noop(catalog, &command);
}

fn switch(topic: u8, next: u8, mode: Mode) -> Command {
    Command::SwitchMode {
        id: topic_id(topic),
        next: topic_id(next),
        mode,
        places: match mode {
            Mode::Leader => vec![ids(&[1]), ids(&[0])],
            Mode::Gossip => Vec::new(),
        },
        at: Timestamp::from_millis(1_800_000_000_000 + 10_000 * i64::from(next)).unwrap(),
    }
}

fn companion(catalog: &Catalog) -> Option<&catalog::Topic> {
    let name = "mqtt.retained".parse().unwrap();
    catalog.topic(&name).map(AsRef::as_ref)
}

#[test]
fn a_new_topic_gets_a_compacted_companion_with_one_partition() {
    let catalog = with_both();
    let companion = companion(&catalog).unwrap();
    assert!(catalog.is_compacted(companion.id));
    assert_eq!(companion.settings, COMPANION_SETTINGS);
    assert_eq!(companion.partitions.len(), 1);
    // Every node derives the id, so it is a part of the format.
    assert_eq!(companion.id.to_string(), "b034c945a030aefa43a7c8ce98f0fd7c");
}

#[test]
fn a_companion_changes_with_the_mode_but_not_with_the_partitions() {
    let mut catalog = with_both();
    let first = companion(&catalog).unwrap().id;
    apply_once(&mut catalog, switch(1, 2, Mode::Leader));
    assert_eq!(companion(&catalog).unwrap().id, first);

    apply_once(&mut catalog, switch(2, 3, Mode::Gossip));
    assert_eq!(companion(&catalog).unwrap().mode, Mode::Gossip);

    apply_once(&mut catalog, switch(3, 4, Mode::Leader));
    let last = companion(&catalog).unwrap();
    assert_eq!(last.partitions[0].replicas, ids(&[1]));
    assert_eq!(catalog.ids_of(last.id).len(), 3);
    assert!(catalog.is_compacted(last.id));
}

#[test]
fn a_deletion_that_follows_an_unseen_change_deletes_both() {
    let mut catalog = with_both();
    apply_once(&mut catalog, switch(1, 2, Mode::Gossip));
    let unused = catalog.next_companion_id(topic_id(2));

    apply_once(&mut catalog, Command::DeleteTopic { id: topic_id(1) });
    assert_eq!(catalog.topics().count(), 0);
    assert!(catalog.is_deleted(unused));
}

#[test]
fn a_refused_command_changes_neither() {
    let mut catalog = with_both();
    let again = create(2, "mqtt", 1).with_companion();
    assert!(matches!(
        refused(&mut catalog, &again),
        Refusal::TopicExists(_)
    ));

    let too_early = create(1, "mqtt", 1).with_companion();
    refused(&mut cluster(1), &too_early);
}

#[test]
fn only_a_command_for_a_topic_decodes_with_a_companion() {
    let delete = Command::DeleteTopic { id: topic_id(1) }.with_companion();
    let encoded = delete.encode();
    let (head, _) = encoded.split_at(2);
    for inner in [delete, Command::DiscardTopic { id: topic_id(1) }] {
        let bytes = [head, &inner.encode()[1..]].concat();
        assert!(Command::decode(&bytes).is_err(), "{inner:?}");
    }
}

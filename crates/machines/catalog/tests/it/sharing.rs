//! The cost of a change does not depend on the number of topics.

use catalog::{Catalog, Command};
use model::limits::TOPIC_CHANGES_REMEMBERED_MAX;

use crate::clusters::{applied, cluster, create, topic_id};

/// Returns the memory address of each topic's entry.
fn places(catalog: &Catalog) -> Vec<*const u8> {
    let topics = catalog.topics();
    topics
        .map(|topic| std::ptr::from_ref(topic).cast())
        .collect()
}

#[test]
fn a_change_copies_no_topic_but_its_own() {
    let mut catalog = cluster(3);
    for n in 0..100 {
        applied(&mut catalog, &create(n, &format!("t{n}"), 1));
    }
    let before = catalog.clone();
    applied(&mut catalog, &create(200, "made", 1));
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(7) });
    let before = places(&before);
    let after = places(&catalog);
    let shared = after.iter().filter(|place| before.contains(place));
    assert_eq!((after.len(), shared.count()), (100, 99));
}

#[test]
fn touched_since_lists_the_changed_topics() {
    let mut catalog = cluster(1);
    for n in 0..3 {
        applied(&mut catalog, &create(n, &format!("t{n}"), 1));
    }
    let seen = catalog.revision();
    let touched = |catalog: &Catalog, since| -> Option<Vec<_>> {
        catalog.touched_since(since).map(Iterator::collect)
    };
    assert_eq!(touched(&catalog, seen), Some(vec![]));
    applied(&mut catalog, &Command::DeleteTopic { id: topic_id(1) });
    applied(&mut catalog, &create(3, "t1", 1));
    let changed = Some(vec![topic_id(1), topic_id(3)]);
    assert_eq!(touched(&catalog, seen), changed);
    // A snapshot does not include the change history.
    let mut restored = Catalog::decode(&catalog.encode()).unwrap();
    assert_eq!(touched(&restored, seen), None);
    let seen = restored.revision();
    applied(&mut restored, &create(4, "t4", 1));
    assert_eq!(touched(&restored, seen), Some(vec![topic_id(4)]));
}

#[test]
fn the_history_of_changed_topics_is_bounded() {
    let mut catalog = cluster(1);
    applied(&mut catalog, &create(0, "t", 1));
    let seen = catalog.revision();
    let compact = |is_on| Command::Compact {
        id: topic_id(0),
        is_on,
    };
    for n in 0..TOPIC_CHANGES_REMEMBERED_MAX {
        applied(&mut catalog, &compact(n % 2 == 0));
    }
    assert!(catalog.touched_since(seen).is_some());
    applied(&mut catalog, &compact(true));
    assert!(catalog.touched_since(seen).is_none());
    assert!(catalog.touched_since(seen + 1).is_some());
}

//! Checks how a queue moves its cursor.

use model::Offset;
use queue::{Input, Request, Settings};

use crate::host::{Host, cursor};

#[test]
fn a_start_at_an_unknown_end_is_stored_once_it_is_known() {
    let mut host = Host::starting_at(Settings::default(), Offset::MAX);
    host.feed(Input::Found {
        from: cursor(Offset::MAX.get()),
        to: cursor(7),
        messages: Vec::new(),
    });
    host.settle();
    assert!(host.restart());
    assert_eq!(*host.queue.cursor(), cursor(7));
}

#[test]
fn a_read_from_an_outdated_cursor_is_ignored() {
    let mut host = Host::new(Settings::default());
    host.publish(None);
    let found = host.found().unwrap();
    host.call(Request::Reset(cursor(1)));
    host.feed(found);
    assert_eq!(host.queue.open_count(), 0);
}

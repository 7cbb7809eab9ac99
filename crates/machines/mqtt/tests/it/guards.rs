//! The marks by which a will recognizes that its device is back.

use model::Record;
use mqtt::WillGuard;

use crate::fixtures::{CLIENT, Host, connect, connection, message, time};

/// Returns the guard of a connection that begins at `second`.
fn guard(second: u8) -> WillGuard {
    let mut host = Host::new(1);
    host.advance_to(second.into());
    host.connect(connect(connection(1, second.into()), 0, Some(0)));
    WillGuard::of(&host.session().unwrap().header)
}

fn value(client: &'static str, guard: WillGuard) -> Record {
    let mut record = message("status").to_record(client.into(), time(99));
    guard.mark(&mut record);
    record
}

#[test]
fn a_late_value_of_an_earlier_connection_does_not_cancel_a_will() {
    // The value's client, the time of its connect, and whether it succeeds the connection from second 20.
    let rows = [
        (CLIENT, 10, false),
        (CLIENT, 20, false),
        (CLIENT, 30, true),
        ("other", 10, true),
    ];
    for row @ (client, second, expected) in rows {
        let record = value(client, guard(second));
        assert_eq!(
            guard(20).is_succeeded_by(&record, CLIENT),
            expected,
            "{row:?}"
        );
        assert_eq!(guard(20).has_marked(&record), second == 20, "{row:?}");
    }
}

#[test]
fn stored_marks_are_read_as_before() {
    let mut record = value(CLIENT, guard(10));
    let [.., id, connected_at] = record.headers.as_slice() else {
        panic!("{record:?}");
    };
    assert_eq!(id.name, "mqtt-will-of");
    assert_eq!(id.value, Some("3f2".into()));
    assert_eq!(connected_at.name, "mqtt-connected-at");
    assert_eq!(connected_at.value, Some("10000".into()));

    // Release 0.4.0 stores no time.
    record.headers.pop();
    assert!(guard(10).has_marked(&record));
    assert!(guard(20).is_succeeded_by(&record, CLIENT));
}

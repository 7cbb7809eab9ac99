//! Each scenario is a file in which `> ` lines are commands and the other lines are the expected output.
//! `UPDATE_EXPECT=1` rewrites the output.

use expect_test::expect_file;

use crate::script::run;

macro_rules! scenarios {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            let path = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/", stringify!($name), ".txt");
            let script = std::fs::read_to_string(path).unwrap();
            expect_file![path].assert_eq(&run(&script));
        }
    )*};
}

scenarios! {
    acks
    expiry
    nacks
    backoff
    extensions
    failures
    poison
    failed_topic
    key_order
    key_order_changes
    settings
    pause
    max_open
    takes
    unknown_leases
    lost_records
    unreadable
    purge
    shared_progress
    reset_and_delete
    disk
    restart
}

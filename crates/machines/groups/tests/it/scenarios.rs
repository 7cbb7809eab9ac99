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
    server_assigns
    client_leader_assigns
    mixed_members
    mixed_handover
    sessions_and_laggards
    static_members
    slow_members
    zombie_commits
    restart
    commits
    disk_failure
    retention
    refusals
    memory
    initial_delay
    topics_change
    reconciling
    reconciling_commits
    reconciling_static
    reconciling_topics
    reconciling_failures
    reconciling_mixed
    reconciling_timings
}

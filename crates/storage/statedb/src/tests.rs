use std::os::unix::fs::MetadataExt;

use super::*;

fn rows(database: &StateDb) -> i64 {
    let connection = database.connection();
    connection
        .query_row("SELECT count(*) FROM kept", [], |row| row.get(0))
        .unwrap()
}

fn make(path: &Path) -> StateDb {
    let mut database = StateDb::open(path).unwrap();
    database
        .change(|change| change.execute_batch("CREATE TABLE IF NOT EXISTS kept (row INTEGER)"))
        .unwrap();
    database
}

#[test]
fn commits_flush_the_drive_cache_on_macos() {
    let dir = tempfile::tempdir().unwrap();
    let database = make(&dir.path().join("state.db"));
    let connection = database.connection();
    let is_on = connection.pragma_query_value(None, "fullfsync", |row| row.get::<_, bool>(0));
    assert!(is_on.unwrap());
}

#[test]
fn space_is_reserved_in_the_database_the_wal_and_a_reserve_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("state.db");
    let database = make(&path);
    let file = |suffix: &str| fs::metadata(dir.path().join(format!("state.db{suffix}")));
    let has_room = |suffix: &str| file(suffix).unwrap().blocks() * 512 >= ROOM_BYTES;
    for suffix in ["", "-wal", "-reserve"] {
        assert!(has_room(suffix), "{suffix}");
    }
    assert!(file("-shm").is_err(), "memory is shared");
    drop(database);
    let database = StateDb::open(&path).unwrap();
    assert!(
        has_room("-wal"),
        "the WAL is not preallocated after reopening"
    );
    drop(database);
    for suffix in ["-wal", "-reserve"] {
        assert!(has_room(suffix), "a start on a full disk needs {suffix}");
    }
    let log = file("-wal").unwrap();
    assert_eq!(log.len(), 0, "the WAL was not checkpointed");
}

/// Returns the bytes that this thread has written with system calls.
fn written() -> u64 {
    let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
    let count = counts.lines().find_map(|line| line.strip_prefix("wchar: "));
    count.unwrap().parse().unwrap()
}

/// Startup must rewrite the WAL, because after a failed sync it may exist only in the page cache.
#[test]
fn the_wal_is_rewritten_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let mut database = make(&dir.path().join("state.db"));
    for _ in 0..50 {
        let insert = |change: &Transaction<'_>| change.execute("INSERT INTO kept VALUES (1)", []);
        database.change(insert).unwrap();
    }
    let left = tempfile::tempdir().unwrap();
    for name in ["state.db", "state.db-wal"] {
        fs::copy(dir.path().join(name), left.path().join(name)).unwrap();
    }
    let log = fs::metadata(left.path().join("state.db-wal")).unwrap();
    let before = written();
    let again = StateDb::open(&left.path().join("state.db")).unwrap();
    assert!(written() - before >= log.len());
    assert_eq!(rows(&again), 50);
}

#[test]
fn a_change_that_fails_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut database = make(&dir.path().join("state.db"));
    let failed = database.change(|change| {
        change.execute("INSERT INTO kept VALUES (1)", [])?;
        change.execute("INSERT INTO nowhere VALUES (1)", [])
    });
    assert!(!is_full(&failed.unwrap_err()));
    assert_eq!(rows(&database), 0);
}

/// Exceeding `max_page_count` yields the same error code as a full disk.
#[test]
fn a_full_database_accepts_changes_again_when_there_is_space() {
    let dir = tempfile::tempdir().unwrap();
    let mut database = make(&dir.path().join("state.db"));
    let limit = |database: &StateDb, pages: u32| {
        let connection = database.connection();
        connection
            .pragma_update_and_check(None, "max_page_count", pages, |_| Ok(()))
            .unwrap();
    };
    limit(&database, 1);
    let large = |change: &Transaction<'_>| {
        change.execute(
            "CREATE TABLE large AS SELECT zeroblob(?1)",
            [4 * ROOM_BYTES.cast_signed()],
        )
    };
    assert!(is_full(&database.change(large).unwrap_err()));
    let small = |change: &Transaction<'_>| change.execute("INSERT INTO kept VALUES (1)", []);
    for _ in 0..100 {
        database.change(small).unwrap();
    }
    limit(&database, 1 << 20);
    database.change(large).unwrap();
    assert_eq!(rows(&database), 100);
}

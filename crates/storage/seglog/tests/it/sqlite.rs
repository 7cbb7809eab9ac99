//! Tests specific to the SQLite engine.

use std::path::Path;
use std::sync::Arc;

use model::LeaderEpoch;
use rusqlite::Connection;
use seglog::disk::RealDisk;
use seglog::sqlite::DATABASE_FILE;
use seglog::{AppendError, Health, Reader, SqliteOptions, SqliteStore, Store, StoreError};
use test_support::eventually;

use crate::engines::{Engine, Kind, once_unlocked};
use crate::fixture::{
    KEEP, TIMEOUT, TestStore, acked, assert_err, blob, offset, partition, queue, record_at, texts,
    values,
};

const SQLITE: Engine = Engine {
    kind: Kind::Sqlite,
    sealed: false,
    portable: false,
};

fn open(directory: &Path, options: SqliteOptions) -> Result<SqliteStore, StoreError> {
    once_unlocked(|| {
        let disk = Arc::new(RealDisk::open(directory)?);
        SqliteStore::open(disk, directory, options, None)
    })
}

fn database(directory: &Path) -> Connection {
    Connection::open(directory.join(DATABASE_FILE)).unwrap()
}

/// Copies the database and its WAL, as a killed process would leave them.
fn copy_of_files(bench: &TestStore) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    for name in [DATABASE_FILE.to_owned(), format!("{DATABASE_FILE}-wal")] {
        std::fs::copy(bench.path().join(&name), copy.path().join(&name)).unwrap();
    }
    copy
}

fn execute(directory: &Path, sql: &str) {
    database(directory).execute_batch(sql).unwrap();
}

/// A page limit simulates a full disk, because SQLite reports both with the same error.
#[test]
fn a_full_database_refuses_appends_until_records_are_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let options = SqliteOptions {
        pages_max: Some(400),
        reserve_bytes: 0,
    };
    let store = open(directory.path(), options).unwrap();
    store
        .create_partitions(&[partition(0), partition(1)], KEEP)
        .unwrap();
    acked(&queue(&store, partition(1), values(&["x"])).unwrap()).unwrap();
    let mut end = 0;
    let refused = loop {
        // Queue two appends. If the first fails, the second must fail too.
        let place = |base: u64| blob(50_000, 1).placed_at(offset(base), LeaderEpoch(0));
        let first = queue(&store, partition(0), place(end)).unwrap();
        let second = queue(&store, partition(0), place(end + 1));
        if let Err(error) = acked(&first) {
            assert!(second.map_or_else(Err, |second| acked(&second)).is_err());
            break error;
        }
        end += 1;
        match second.map_or_else(Err, |second| acked(&second)) {
            Ok(()) => end += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(refused, AppendError::Full);
    assert_eq!(store.health(), Health::Full);
    assert_eq!(store.bounds(partition(0)).unwrap().end, offset(end));
    let next = record_at(1, "y");
    assert_eq!(
        queue(&store, partition(1), next.clone()).unwrap_err(),
        AppendError::Full
    );
    let held = store.read(partition(0), offset(0), usize::MAX).unwrap();
    assert_eq!(held.len() as u64, end);
    store.delete_before(partition(0), offset(end / 2)).unwrap();
    eventually("space again", TIMEOUT, || store.health() == Health::Ok);
    acked(&queue(&store, partition(1), next).unwrap()).unwrap();
    let next = blob(50_000, 1).placed_at(offset(end), LeaderEpoch(0));
    acked(&queue(&store, partition(0), next).unwrap()).unwrap();
}

/// Purging also runs when the disk is not full, and a concurrent drop does not disturb it.
#[test]
fn deleted_rows_are_purged_and_their_pages_reused() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.create(&[partition(1)], KEEP);
    for seed in 0..30 {
        bench.append_batch(partition(0), blob(100_000, seed));
        bench.append_batch(partition(1), blob(100_000, seed));
    }
    bench.delete_before(partition(0), 29);
    bench.store().drop_partitions(&[partition(1)]).unwrap();
    // Purging resumes after a restart.
    bench.reopen();
    let watch = database(bench.path());
    let count = "SELECT count(*) FROM batches";
    let rows = || watch.query_row(count, [], |row| row.get::<_, i64>(0));
    eventually("rows removed", TIMEOUT, || rows().unwrap() == 1);
    let path = bench.path().join(DATABASE_FILE);
    let size = || std::fs::metadata(&path).unwrap().len();
    let before = size();
    bench.fill(30, 100_000);
    drop(watch);
    bench.shut();
    assert!(size() <= before + 100_000, "{} after {before}", size());
}

/// Simulates a killed process by copying the files with an uncheckpointed WAL.
#[test]
fn a_copy_of_the_files_holds_everything_acked() {
    let bench = TestStore::with_partition(SQLITE);
    bench.fill(20, 10_000);
    let copy = copy_of_files(&bench);
    let store = SQLITE.open(copy.path()).unwrap();
    let held = store.read(partition(0), offset(0), usize::MAX).unwrap();
    assert_eq!(held, bench.read_all(partition(0), usize::MAX));
    // Startup has checkpointed the WAL, so all served data is synced in the database file.
    let wal = std::fs::metadata(copy.path().join(format!("{DATABASE_FILE}-wal")));
    assert_eq!(wal.unwrap().len(), 0);
}

/// A truncated WAL loses only a suffix of the batches.
#[test]
fn a_torn_wal_loses_only_its_tail() {
    let bench = TestStore::with_partition(SQLITE);
    bench.fill(20, 10_000);
    let wal = format!("{DATABASE_FILE}-wal");
    let bytes = std::fs::read(bench.path().join(&wal)).unwrap();
    for cut in [0, 1, 31, bytes.len() / 3, bytes.len() / 2, bytes.len() - 1] {
        let copy = copy_of_files(&bench);
        std::fs::write(copy.path().join(&wal), &bytes[..cut]).unwrap();
        let store = SQLITE.open(copy.path()).unwrap();
        if store.partitions().is_empty() {
            continue;
        }
        let end = store.bounds(partition(0)).unwrap().end.get();
        let held = store.read(partition(0), offset(0), usize::MAX).unwrap();
        assert_eq!(held.len() as u64, end);
        assert_eq!(held, bench.read_all(partition(0), usize::MAX)[..held.len()]);
        drop(store);
        let check = "PRAGMA integrity_check";
        let found: String = database(copy.path())
            .query_row(check, [], |row| row.get(0))
            .unwrap();
        assert_eq!(found, "ok");
    }
}

#[test]
fn a_missing_row_is_reported_as_damage() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.fill(5, 100);
    bench.shut();
    execute(bench.path(), "DELETE FROM batches WHERE base = 2");
    bench.open();
    let at = offset(2);
    let resume_at = offset(3);
    let damage = seglog::ReadError::Damaged { at, resume_at };
    assert_eq!(bench.read(partition(0), 2), Err(damage));
    let before = bench.read_once(0, usize::MAX);
    assert_eq!(before.unwrap().len(), 2);
    assert_eq!(bench.read(partition(0), 3).unwrap().len(), 2);
}

/// Hides the index entries of the last batches, by lowering the number of cells in the index's only page.
fn damage_the_index(directory: &Path, lost_rows: u16) {
    let path = directory.join(DATABASE_FILE);
    let connection = database(directory);
    let find = "SELECT rootpage FROM sqlite_schema WHERE name = 'batches_by_offset'";
    let page: u32 = connection.query_row(find, [], |row| row.get(0)).unwrap();
    drop(connection);

    let mut bytes = std::fs::read(&path).unwrap();
    let at = ((page - 1) * SqliteOptions::PAGE_BYTES) as usize + 3;
    let cells = u16::from_be_bytes([bytes[at], bytes[at + 1]]);
    bytes[at..at + 2].copy_from_slice(&(cells - lost_rows).to_be_bytes());
    std::fs::write(&path, bytes).unwrap();
}

#[test]
fn missing_last_rows_are_reported_as_damage() {
    for is_from_earlier_release in [false, true] {
        let mut bench = TestStore::with_partition(SQLITE);
        bench.fill(5, 100);
        bench.shut();
        if is_from_earlier_release {
            execute(bench.path(), "DROP TRIGGER forget_end");
            execute(bench.path(), "DROP TABLE ends");
            bench.open();
            bench.shut();
        }
        damage_the_index(bench.path(), 2);
        bench.open();
        let at = offset(3);
        let resume_at = offset(5);
        let damage = seglog::ReadError::Damaged { at, resume_at };
        assert_eq!(bench.read(partition(0), 3), Err(damage));
    }
}

/// An earlier release truncates a log with this statement, and knows nothing of the saved ends.
#[test]
fn a_truncation_by_an_earlier_release_is_no_damage() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.fill(5, 100);
    bench.shut();
    execute(bench.path(), "DELETE FROM batches WHERE base >= 3");
    bench.open();
    assert_eq!(bench.read(partition(0), 0).unwrap().len(), 3);
    assert_eq!(bench.read(partition(0), 3), Ok(Vec::new()));
}

#[test]
fn a_corrupt_saved_end_is_ignored() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.fill(5, 100);
    bench.shut();
    execute(bench.path(), "UPDATE ends SET next = 4101");
    bench.open();
    assert_eq!(bench.read(partition(0), 5), Ok(Vec::new()));
}

/// Returns the bytes that this thread has written with system calls.
fn written() -> u64 {
    let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    let count = counts.lines().find_map(|line| line.strip_prefix("wchar: "));
    count.unwrap().parse().unwrap()
}

/// Startup must rewrite the WAL, because after a failed sync it may exist only in the page cache.
#[test]
fn the_wal_is_rewritten_after_a_crash() {
    let bench = TestStore::with_partition(SQLITE);
    // Write a few pages many times each.
    for _ in 0..100 {
        bench.append(partition(0), "x");
    }
    let left = copy_of_files(&bench);
    let log = std::fs::metadata(left.path().join(format!("{DATABASE_FILE}-wal"))).unwrap();
    let before = written();
    let again = open(left.path(), SqliteOptions::default()).unwrap();
    assert!(written() - before >= log.len());
    assert_eq!(again.bounds(partition(0)).unwrap().end, offset(100));
}

#[test]
fn a_corrupt_partition_row_fails_startup() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.append(partition(0), "x");
    bench.shut();
    execute(bench.path(), "UPDATE partitions SET start = 1");
    assert_err!(SQLITE.open(bench.path()), StoreError::Damaged(_));
}

#[test]
fn files_that_are_not_a_hark_log_are_refused_and_left_alone() {
    let foreign = |make: &dyn Fn(&Path)| {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(DATABASE_FILE);
        make(&path);
        let before = std::fs::read(&path).unwrap();
        let error = SQLITE.open(directory.path()).unwrap_err();
        assert!(std::fs::read(&path).unwrap() == before, "{error}");
        error
    };
    let error = foreign(&|path| std::fs::write(path, "no database ".repeat(1_000)).unwrap());
    assert!(matches!(error, StoreError::Damaged(_)), "{error}");
    for id in [7, 0] {
        let sql = format!("PRAGMA application_id = {id}; CREATE TABLE t (x)");
        let error = foreign(&|path| execute(path.parent().unwrap(), &sql));
        assert!(matches!(error, StoreError::Format(_)), "{error}");
    }
}

#[test]
fn a_directory_of_the_log_engine_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("journal")).unwrap();
    assert_err!(SQLITE.open(directory.path()), StoreError::Format(why) if why.contains("--store log"));
    assert!(!directory.path().join(DATABASE_FILE).exists());
}

#[test]
fn the_log_engine_refuses_a_sqlite_directory() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.append(partition(0), "x");
    bench.shut();
    let log = Engine {
        kind: Kind::Log,
        ..SQLITE
    };
    assert_err!(log.open(bench.path()), StoreError::Format(why) if why.contains("--store sqlite"));
    assert!(!bench.path().join("journal").exists());
    bench.open();
    assert_eq!(bench.bounds(partition(0)), (0, 1));
    // An empty database file does not count as a SQLite log.
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(DATABASE_FILE), "").unwrap();
    drop(log.open(directory.path()).unwrap());
}

#[test]
fn a_newer_version_is_refused() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.shut();
    execute(bench.path(), "PRAGMA user_version = 3");
    assert_err!(SQLITE.open(bench.path()), StoreError::Format(why) if why.contains("version 3"));
}

#[test]
fn a_malformed_page_is_reported() {
    let mut bench = TestStore::with_partition(SQLITE);
    bench.fill(50, 2_000);
    let stored = bench.read_all(partition(0), usize::MAX);
    bench.shut();
    let path = bench.path().join(DATABASE_FILE);
    let good = std::fs::read(&path).unwrap();
    let page = SqliteOptions::PAGE_BYTES as usize;
    for broken in 1..good.len() / page {
        let mut bytes = good.clone();
        bytes[broken * page..][..page].fill(0x55);
        std::fs::write(&path, bytes).unwrap();
        // Either the open fails, or every read returns correct data or an error.
        let Ok(store) = SQLITE.open(bench.path()) else {
            continue;
        };
        for from in 0..50 {
            if let Ok(batches) = store.read(partition(0), offset(from), 1) {
                assert!(
                    batches.iter().all(|batch| stored.contains(batch)),
                    "page {broken}"
                );
            }
        }
    }
}

#[test]
fn a_panicking_callback_stops_the_store() {
    let bench = TestStore::with_partition(SQLITE);
    let store = bench.store();
    let panicking = Box::new(|_| panic!("this panic is part of the test"));
    store
        .append(partition(0), values(&["x"]), panicking)
        .unwrap();
    eventually("stopped", TIMEOUT, || {
        matches!(store.health(), Health::Failed(_))
    });
    let next = record_at(1, "y");
    assert_err!(queue(store, partition(0), next), AppendError::Stopped(_));
    assert_err!(
        store.create_partitions(&[partition(1)], KEEP),
        StoreError::Stopped(_)
    );
    assert_eq!(texts(&bench.read(partition(0), 0).unwrap()[0]), ["x"]);
}

/// A trigger simulates a failing disk.
#[test]
fn a_failed_write_stops_writes_but_not_reads() {
    let mut bench = TestStore::with_partition(SQLITE);
    let batch = bench.append(partition(0), "x");
    let harm = database(bench.path());
    harm.execute_batch(
        "CREATE TRIGGER fail BEFORE INSERT ON batches WHEN new.base = 3
         BEGIN SELECT raise(ABORT, 'no more'); END",
    )
    .unwrap();
    let waiting: Vec<_> = (1..20)
        .map(|n| queue(bench.store(), partition(0), record_at(n, "y")))
        .collect();
    // No append from the failed group onwards is acknowledged.
    let results = waiting
        .into_iter()
        .map(|queued| queued.and_then(|receiver| acked(&receiver)));
    let refused = results.skip_while(Result::is_ok).collect::<Vec<_>>();
    assert!(refused.len() >= 17);
    for result in refused {
        assert_err!(result, AppendError::Stopped(_));
    }
    assert!(matches!(bench.store().health(), Health::Failed(_)));
    let changed = bench.store().delete_before(partition(0), offset(1));
    assert_err!(changed, StoreError::Stopped(_));
    assert_eq!(bench.read(partition(0), 0).unwrap()[0], batch);

    let (_, end) = bench.bounds(partition(0));
    harm.execute_batch("DROP TRIGGER fail").unwrap();
    drop(harm);
    bench.reopen();
    assert_eq!(bench.bounds(partition(0)), (0, end));
    assert_eq!(bench.store().health(), Health::Ok);
}

/// While rows are written, deleted and purged, every read is correct or out of range.
#[test]
fn reads_stay_correct_during_concurrent_deletions() {
    let bench = TestStore::with_partition(SQLITE);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for n in 0..150 {
                bench.append_batch(partition(0), blob(3_000, n));
                if n % 10 == 9 {
                    bench.delete_before(partition(0), n as u64 - 4);
                }
            }
        });
        while !writer.is_finished() {
            let (start, _) = bench.bounds(partition(0));
            match bench.read_once(start, 20_000) {
                Ok(batches) => {
                    let expected = |at: usize| blob(3_000, at + start as usize).payload();
                    for (at, batch) in batches.iter().enumerate() {
                        assert_eq!(batch.payload(), expected(at));
                    }
                }
                Err(seglog::ReadError::OutOfRange { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    });
}

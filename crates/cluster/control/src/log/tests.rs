//! openraft's storage conformance suite on both stores, and durability tests.

use std::time::Duration;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;

use super::*;
use crate::runtime::RuntimeScope;
use crate::state_machine::{AppliedChannels, StateMachine};
use crate::testing::MemoryDisk;
use crate::{SqliteStore, Store};

async fn build(store: Arc<dyn Store>) -> (LogStore, StateMachine) {
    let saved = store.load().await.unwrap();
    let writer = Writer::start(store, &RuntimeScope::new(1));
    let log = LogStore::new(&saved, writer).unwrap();
    let machine = StateMachine::new(&saved, AppliedChannels::default(), log.clone()).unwrap();
    (log, machine)
}

fn blank(index: u64) -> Entry {
    Entry {
        log_id: Position {
            leader_id: openraft::vote::RaftLeaderId::new(1, 1),
            index,
        },
        payload: openraft::EntryPayload::Blank,
    }
}

struct InMemory;

impl StoreBuilder<TypeConfig, LogStore, StateMachine> for InMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<TypeConfig>> {
        let (log, machine) = build(MemoryDisk::new().open()).await;
        Ok(((), log, machine))
    }
}

struct InSqlite;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, tempfile::TempDir> for InSqlite {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let path = SqliteStore::path_in(directory.path());
        let store = Arc::new(SqliteStore::open(&path).unwrap());
        let (log, machine) = build(store).await;
        Ok((directory, log, machine))
    }
}

#[tokio::test(start_paused = true)]
async fn the_memory_store_passes_the_openraft_suite() {
    Suite::test_all(InMemory).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_sqlite_store_passes_the_openraft_suite() {
    Suite::test_all(InSqlite).await.unwrap();
}

#[tokio::test]
async fn a_damaged_or_missing_entry_is_detected() {
    let disk = MemoryDisk::new();
    let (mut log, _machine) = build(disk.open()).await;
    log.save_vote(&Vote::new(3, 1)).await.unwrap();
    let entries = (0..3).map(blank);
    log.append(entries, IOFlushed::noop()).await.unwrap();
    log.purge(blank(0).log_id).await.unwrap();
    let saved = disk.saved();
    assert_eq!((saved.values.len(), saved.log.len()), (2, 2));
    let writer = log.writer.clone();
    assert!(LogStore::new(&saved, writer.clone()).is_ok());
    for (index, bytes) in &saved.log {
        for at in 0..bytes.len() {
            let mut damaged = saved.clone();
            damaged.log.get_mut(index).unwrap()[at] ^= 4;
            let error = LogStore::new(&damaged, writer.clone()).unwrap_err();
            assert!(matches!(error, StoreError::Damaged(_)), "{error}");
        }
    }
    for index in [1, 2] {
        let mut holed = saved.clone();
        holed.log.remove(&index);
        let opened = LogStore::new(&holed, writer.clone());
        assert_eq!(
            opened.is_err(),
            index == 1,
            "a log that begins late has a hole"
        );
    }
}

const SYNC: Duration = Duration::from_millis(50);

#[tokio::test(start_paused = true)]
async fn nothing_is_acknowledged_before_it_is_on_disk() {
    let disk = MemoryDisk::new();
    disk.set_sync_time(SYNC);
    let (mut log, _machine) = build(disk.open()).await;
    let begin = tokio::time::Instant::now();
    let (flushed, arrival) = TypeConfig::oneshot();
    let callback = IOFlushed::signal(flushed);
    log.append([blank(0), blank(1)], callback).await.unwrap();
    assert_eq!(begin.elapsed(), Duration::ZERO);
    assert_eq!(log.try_get_log_entries(0..9).await.unwrap().len(), 2);
    assert!(disk.saved().log.is_empty());
    arrival.await.unwrap().unwrap();
    assert!(begin.elapsed() >= SYNC && disk.saved().log.len() == 2);
    let begin = tokio::time::Instant::now();
    log.append([blank(2)], IOFlushed::noop()).await.unwrap();
    log.save_vote(&Vote::new(3, 1)).await.unwrap();
    assert!(begin.elapsed() >= SYNC);
    let saved = disk.saved();
    assert!(saved.values.contains_key(&Key::Vote) && saved.log.len() == 3);
}

#[tokio::test(start_paused = true)]
async fn a_pending_write_is_atomic_across_a_power_failure() {
    for keep in [false, true] {
        let disk = MemoryDisk::new();
        let (mut log, _machine) = build(disk.open()).await;
        log.append([blank(0)], IOFlushed::noop()).await.unwrap();
        log.save_vote(&Vote::new(1, 1)).await.unwrap();
        disk.set_sync_time(SYNC);
        let entries = (1..4).map(blank);
        log.append(entries, IOFlushed::noop()).await.unwrap();
        tokio::time::sleep(SYNC / 2).await;
        disk.crash(keep);
        assert!(log.save_vote(&Vote::new(2, 1)).await.is_err());
        let (mut log, _machine) = build(disk.open()).await;
        let held = log.try_get_log_entries(0..9).await.unwrap().len();
        assert_eq!(held, if keep { 4 } else { 1 });
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(1, 1)));
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_sync_nothing_is_written_any_more() {
    let disk = MemoryDisk::new();
    let (mut log, _machine) = build(disk.open()).await;
    disk.fail_after(0);
    assert!(log.save_vote(&Vote::new(1, 1)).await.is_err());
    disk.heal();
    let (flushed, arrival) = TypeConfig::oneshot();
    let callback = IOFlushed::signal(flushed);
    log.append([blank(0)], callback).await.unwrap();
    assert!(arrival.await.unwrap().is_err());
    assert!(log.writer.failure().is_some() && disk.saved().log.is_empty());
}

#[tokio::test(start_paused = true)]
async fn on_a_full_disk_changes_wait_for_room() {
    let disk = MemoryDisk::new();
    let (mut log, _machine) = build(disk.open()).await;
    disk.set_full(true);
    let (flushed, arrival) = TypeConfig::oneshot();
    let callback = IOFlushed::signal(flushed);
    log.append([blank(0)], callback).await.unwrap();
    let vote = Vote::new(1, 1);
    let saving = log.save_vote(&vote);
    assert!(tokio::time::timeout(SYNC * 100, saving).await.is_err());
    assert!(log.writer.is_full() && log.writer.failure().is_none());
    assert!(disk.saved().log.is_empty());
    disk.set_full(false);
    arrival.await.unwrap().unwrap();
    log.save_vote(&vote).await.unwrap();
    assert!(!log.writer.is_full() && disk.saved().log.len() == 1);
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_delays_only_the_first_change_of_the_catalog() {
    let disk = MemoryDisk::new();
    disk.set_sync_time(SYNC);
    let (mut log, _machine) = build(disk.open()).await;
    let mut delay_of = async |index| {
        let begin = tokio::time::Instant::now();
        log.save_committed(Some(blank(index).log_id)).await.unwrap();
        log.until_commit_written().await;
        begin.elapsed()
    };
    assert_eq!(delay_of(0).await, SYNC);
    disk.set_full(true);
    assert_eq!(delay_of(1).await, COMMIT_WRITE_TIMEOUT);
    assert_eq!(delay_of(2).await, Duration::ZERO);
    disk.set_full(false);
    tokio::time::sleep(SYNC * 100).await;
    assert_eq!(delay_of(3).await, SYNC);
}

//! A full disk from beginning to end, on real file systems: some need space to write again what
//! exists.

use std::collections::BTreeMap;
use std::fs::{remove_dir_all, remove_file};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use model::{LeaderEpoch, Offset, PartitionId};
use seglog::disk::RealDisk;
use seglog::log::{LogOptions, LogStore};
use seglog::{AppendError, Health, SqliteOptions, SqliteStore, Store};
use system::os::{NATIVE, PORTABLE, Platform};
use test_support::{FileSystem, eventually, fill_disk, on_small_disk};
use wire::Batch;

use crate::engines::Kind;
use crate::fixture::{KEEP, acked, blob, next_of, offset, partition, queue};

const PATIENCE: Duration = Duration::from_secs(60);
const BATCH_BYTES: usize = 300_000;

const KEPT: PartitionId = partition(0);
const LARGE: PartitionId = partition(1);

#[test]
fn log_on_ext4() {
    tell(Kind::Log, FileSystem::Ext4, "full_disk::log_on_ext4");
}

#[test]
fn log_on_xfs() {
    tell(Kind::Log, FileSystem::Xfs, "full_disk::log_on_xfs");
}

#[test]
fn log_on_btrfs() {
    tell(Kind::Log, FileSystem::Btrfs, "full_disk::log_on_btrfs");
}

#[test]
fn log_on_tmpfs() {
    tell(Kind::Log, FileSystem::Tmpfs, "full_disk::log_on_tmpfs");
}

#[test]
fn sqlite_on_ext4() {
    tell(Kind::Sqlite, FileSystem::Ext4, "full_disk::sqlite_on_ext4");
}

#[test]
fn sqlite_on_xfs() {
    tell(Kind::Sqlite, FileSystem::Xfs, "full_disk::sqlite_on_xfs");
}

#[test]
fn sqlite_on_btrfs() {
    tell(
        Kind::Sqlite,
        FileSystem::Btrfs,
        "full_disk::sqlite_on_btrfs",
    );
}

#[test]
fn sqlite_on_btrfs_with_a_quota() {
    tell(
        Kind::Sqlite,
        FileSystem::BtrfsQuota,
        "full_disk::sqlite_on_btrfs_with_a_quota",
    );
}

#[test]
fn sqlite_on_tmpfs() {
    tell(
        Kind::Sqlite,
        FileSystem::Tmpfs,
        "full_disk::sqlite_on_tmpfs",
    );
}

#[test]
fn portable_log_on_btrfs() {
    check_copy_on_write(Kind::Log, "full_disk::portable_log_on_btrfs");
}

#[test]
fn portable_log_on_tmpfs() {
    let test = "full_disk::portable_log_on_tmpfs";
    check(PORTABLE, Kind::Log, FileSystem::Tmpfs, test);
}

#[test]
fn portable_sqlite_on_btrfs() {
    check_copy_on_write(Kind::Sqlite, "full_disk::portable_sqlite_on_btrfs");
}

#[test]
fn portable_sqlite_on_tmpfs() {
    let test = "full_disk::portable_sqlite_on_tmpfs";
    check(PORTABLE, Kind::Sqlite, FileSystem::Tmpfs, test);
}

/// Like APFS, btrfs copies on write, and the portable calls cannot turn that off. So a full disk may refuse even a deletion.
/// Nothing acknowledged is lost, and the store recovers once other files make room.
fn check_copy_on_write(kind: Kind, test: &str) {
    on_small_disk(FileSystem::Btrfs, test, |root| {
        let mut user = User::new(PORTABLE, kind, root);
        user.create(LARGE);
        while user.append(LARGE, BATCH_BYTES).is_ok() {}
        fill_disk(&root.join("crumbs"));
        user.is_refused();
        user.reopen();
        remove_file(root.join("ballast")).unwrap();
        user.is_accepted();
        user.drop_partition(LARGE);
        user.reopen();
    });
}

fn tell(kind: Kind, file_system: FileSystem, test: &str) {
    check(NATIVE, kind, file_system, test);
}

fn check(platform: &'static dyn Platform, kind: Kind, file_system: FileSystem, test: &str) {
    on_small_disk(file_system, test, |root| {
        let mut user = User::new(platform, kind, root);
        filled_by_somebody_else(&mut user, file_system);
        filled_by_its_own_records(&mut user);
        filled_and_deleted_at_once(&mut user);
    });
}

/// What is deleted right after it was written is still open, and takes space for as long as it is.
fn filled_and_deleted_at_once(user: &mut User<'_>) {
    user.create(LARGE);
    while user.append(LARGE, BATCH_BYTES).is_ok() {}
    user.drop_partition(LARGE);
    (0..20).for_each(|_| user.is_accepted());
    eventually("there is room for large ones", PATIENCE, || {
        user.append(KEPT, BATCH_BYTES).is_ok()
    });
}

/// Filled, refused, read, opened again, a topic less, and written again.
fn filled_by_its_own_records(user: &mut User<'_>) {
    user.create(LARGE);
    while user.append(LARGE, BATCH_BYTES).is_ok() {}
    // Somebody else takes what the last batch was too large for.
    fill_disk(&user.root.join("crumbs"));
    user.is_refused();
    user.reopen();
    user.drop_partition(LARGE);
    user.is_accepted();
    user.reopen();
    (0..20).for_each(|_| user.append(KEPT, BATCH_BYTES).unwrap());
    user.has_small_journal();
}

/// Where blocks can be shared, a copy of the running store shares all of them.
fn filled_by_somebody_else(user: &mut User<'_>, file_system: FileSystem) {
    user.create(LARGE);
    let count = match user.kind {
        // More than the log keeps back, which somebody else may get.
        Kind::Log => 30,
        Kind::Sqlite => 20,
    };
    (0..count).for_each(|_| user.append(LARGE, BATCH_BYTES).unwrap());
    let other = user.root.join("other");
    let copy = Copy::make(user, file_system);
    user.reopen();
    fill_disk(&other);
    user.is_refused();
    user.drop_partition(LARGE);
    user.reopen();
    // Until then it has what was dropped.
    copy.remove();
    user.is_accepted();
    user.reopen();
    remove_file(other).unwrap();
    user.is_accepted();
}

/// Knows what was acknowledged.
struct User<'a> {
    platform: &'static dyn Platform,
    kind: Kind,
    root: &'a Path,
    store: Option<Box<dyn Store>>,
    acknowledged: BTreeMap<PartitionId, Vec<Batch>>,
}

impl<'a> User<'a> {
    fn new(platform: &'static dyn Platform, kind: Kind, root: &'a Path) -> Self {
        let mut user = Self {
            platform,
            kind,
            root,
            store: None,
            acknowledged: BTreeMap::new(),
        };
        // Less to fill.
        run(&["fallocate", "-l", "150M"], &[&root.join("ballast")]);
        user.open();
        user.create(KEPT);
        (0..20).for_each(|_| user.append(KEPT, 1_000).unwrap());
        user
    }

    fn create(&mut self, partition: PartitionId) {
        self.store().create_partitions(&[partition], KEEP).unwrap();
        self.acknowledged.insert(partition, Vec::new());
    }

    fn is_refused(&mut self) {
        eventually("small records are refused", PATIENCE, || {
            self.append(KEPT, 1_000) == Err(AppendError::Full)
        });
        assert_eq!(self.store().health(), Health::Full);
        self.check();
    }

    fn is_accepted(&mut self) {
        eventually("records are taken again", PATIENCE, || {
            self.append(KEPT, 1_000).is_ok()
        });
        self.check();
    }

    /// One file is an eighth of the disk already.
    fn has_small_journal(&self) {
        if self.kind == Kind::Log {
            let files = std::fs::read_dir(self.data().join("journal")).unwrap();
            assert_eq!(files.count(), 1);
        }
    }

    /// Whatever the disk is like.
    fn reopen(&mut self) {
        self.close();
        self.open();
        self.check();
    }

    fn data(&self) -> PathBuf {
        self.root.join("data")
    }

    fn store(&self) -> &dyn Store {
        &**self.store.as_ref().unwrap()
    }

    /// Opens the store as the product does.
    fn open(&mut self) {
        let data = self.data();
        let disk = Arc::new(RealDisk::open(&data).unwrap().with_platform(self.platform));
        self.store = Some(match self.kind {
            Kind::Log => Box::new(LogStore::open(disk, LogOptions::default(), None).unwrap()),
            Kind::Sqlite => {
                let options = SqliteOptions::default();
                Box::new(SqliteStore::open(disk, &data, options, None).unwrap())
            }
        });
    }

    fn close(&mut self) {
        self.store().close();
        self.store = None;
    }

    fn append(&mut self, partition: PartitionId, bytes: usize) -> Result<(), AppendError> {
        let held = self.acknowledged.get_mut(&partition).unwrap();
        let base = held.last().map_or(Offset::ZERO, next_of);
        let batch = blob(bytes, held.len()).placed_at(base, LeaderEpoch(0));
        let store = self.store.as_ref().unwrap();
        acked(&queue(&**store, partition, batch.clone())?)?;
        held.push(batch);
        Ok(())
    }

    fn drop_partition(&mut self, partition: PartitionId) {
        self.store().drop_partitions(&[partition]).unwrap();
        self.acknowledged.remove(&partition);
    }

    /// Everything acknowledged is there, and nothing else.
    fn check(&self) {
        let known: Vec<PartitionId> = self.acknowledged.keys().copied().collect();
        assert_eq!(self.store().partitions(), known);
        for (partition, held) in &self.acknowledged {
            let mut at = offset(0);
            let mut expected = held.iter();
            while at < self.store().bounds(*partition).unwrap().end {
                for found in self.store().read(*partition, at, 1 << 20).unwrap() {
                    at = next_of(&found);
                    assert!(expected.next() == Some(&found), "another batch before {at}");
                }
            }
            assert_eq!(expected.len(), 0, "{partition} ends at {at}");
        }
    }
}

/// A copy that shares all blocks with the data directory, until one of the two is written to.
struct Copy {
    path: PathBuf,
    file_system: FileSystem,
}

impl Copy {
    fn make(user: &User<'_>, file_system: FileSystem) -> Self {
        let path = user.root.join("copy");
        match file_system {
            FileSystem::Ext4 | FileSystem::Tmpfs => {}
            FileSystem::Xfs => {
                let mut copy = Command::new("cp");
                copy.args(["-a", "--reflink=always"])
                    .args([&user.data(), &path]);
                // Some files go while it copies.
                copy.output().unwrap();
            }
            FileSystem::Btrfs | FileSystem::BtrfsQuota => {
                run(&["btrfs", "subvolume", "snapshot"], &[user.root, &path]);
            }
        }
        Self { path, file_system }
    }

    fn remove(self) {
        match self.file_system {
            FileSystem::Ext4 | FileSystem::Tmpfs => {}
            // Which needs a little space itself.
            FileSystem::Xfs => eventually("the copy is removed", PATIENCE, || {
                remove_dir_all(&self.path).is_ok()
            }),
            FileSystem::Btrfs | FileSystem::BtrfsQuota => {
                run(&["btrfs", "subvolume", "delete", "-c"], &[&self.path]);
            }
        }
    }
}

fn run(command: &[&str], paths: &[&Path]) {
    let output = Command::new(command[0])
        .args(&command[1..])
        .args(paths)
        .output()
        .unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

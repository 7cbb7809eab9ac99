//! Full-disk scenarios on real file systems, including those where overwrites need free space.

use std::fs::{remove_dir_all, remove_file};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use model::{LeaderEpoch, Offset, PartitionId};
use seglog::disk::RealDisk;
use seglog::log::{LogOptions, LogStore};
use seglog::{AppendError, Health, SqliteOptions, SqliteStore, Store};
use sorted::SortedMap;
use system::os::{NATIVE, PORTABLE, Platform};
use test_support::{FileSystem, eventually, fill_disk, on_small_disk};
use wire::Batch;

use crate::engines::Kind;
use crate::fixture::{KEEP, TIMEOUT, acked, blob, next_of, offset, partition, queue};

const BATCH_BYTES: usize = 300_000;

const KEPT: PartitionId = partition(0);
const LARGE: PartitionId = partition(1);

/// Defines each test as a call that also receives the test's full name, which `on_small_disk` needs.
macro_rules! tests {
    ($($name:ident: $check:ident($($argument:expr),*);)*) => {$(
        #[test]
        fn $name() {
            $check($($argument,)* concat!("full_disk::", stringify!($name)));
        }
    )*};
}

tests! {
    log_on_ext4: check_native(Kind::Log, FileSystem::Ext4);
    log_on_xfs: check_native(Kind::Log, FileSystem::Xfs);
    log_on_btrfs: check_native(Kind::Log, FileSystem::Btrfs);
    log_on_tmpfs: check_native(Kind::Log, FileSystem::Tmpfs);
    sqlite_on_ext4: check_native(Kind::Sqlite, FileSystem::Ext4);
    sqlite_on_xfs: check_native(Kind::Sqlite, FileSystem::Xfs);
    sqlite_on_btrfs: check_native(Kind::Sqlite, FileSystem::Btrfs);
    sqlite_on_btrfs_with_a_quota: check_native(Kind::Sqlite, FileSystem::BtrfsQuota);
    sqlite_on_tmpfs: check_native(Kind::Sqlite, FileSystem::Tmpfs);
    portable_log_on_btrfs: check_copy_on_write(Kind::Log);
    portable_log_on_tmpfs: check(PORTABLE, Kind::Log, FileSystem::Tmpfs);
    portable_sqlite_on_btrfs: check_copy_on_write(Kind::Sqlite);
    portable_sqlite_on_tmpfs: check(PORTABLE, Kind::Sqlite, FileSystem::Tmpfs);
}

/// Like APFS, btrfs copies on write, and the portable calls cannot turn that off. So a full disk may refuse even a deletion,
/// or the replay of the journal at a restart.
/// Nothing acknowledged is lost, and the store recovers once other files make room.
fn check_copy_on_write(kind: Kind, test: &str) {
    on_small_disk(FileSystem::Btrfs, test, |root| {
        let mut user = User::new(PORTABLE, kind, root);
        user.create(LARGE);
        while user.append(LARGE, BATCH_BYTES).is_ok() {}
        fill_disk(&root.join("crumbs"));
        user.is_refused();
        user.check();
        user.close();
        remove_file(root.join("ballast")).unwrap();
        user.open();
        user.is_accepted();
        user.drop_partition(LARGE);
        user.reopen();
    });
}

fn check_native(kind: Kind, file_system: FileSystem, test: &str) {
    check(NATIVE, kind, file_system, test);
}

fn check(platform: &'static dyn Platform, kind: Kind, file_system: FileSystem, test: &str) {
    on_small_disk(file_system, test, |root| {
        let mut user = User::new(platform, kind, root);
        filled_by_another_program(&mut user, file_system);
        filled_by_its_own_records(&mut user);
        filled_and_deleted_at_once(&mut user);
    });
}

/// A segment that is dropped right after it was written is still open. Its space must be freed anyway.
fn filled_and_deleted_at_once(user: &mut User<'_>) {
    user.create(LARGE);
    while user.append(LARGE, BATCH_BYTES).is_ok() {}
    user.drop_partition(LARGE);
    (0..20).for_each(|_| user.is_accepted());
    eventually("there is room for large ones", TIMEOUT, || {
        user.append(KEPT, BATCH_BYTES).is_ok()
    });
}

/// Fills the disk with records, restarts, drops a topic, and writes again.
fn filled_by_its_own_records(user: &mut User<'_>) {
    user.create(LARGE);
    while user.append(LARGE, BATCH_BYTES).is_ok() {}
    // Another program takes the remaining space.
    fill_disk(&user.root.join("crumbs"));
    user.is_refused();
    user.reopen();
    user.drop_partition(LARGE);
    user.is_accepted();
    user.reopen();
    (0..20).for_each(|_| user.append(KEPT, BATCH_BYTES).unwrap());
    user.has_small_journal();
}

/// Fills the disk with another program's file, while a reflink copy or snapshot shares the store's blocks.
fn filled_by_another_program(user: &mut User<'_>, file_system: FileSystem) {
    user.create(LARGE);
    let count = match user.kind {
        // Write more than the log's reserve, whose space the other program may take.
        Kind::Log => 30,
        Kind::Sqlite => 20,
    };
    (0..count).for_each(|_| user.append(LARGE, BATCH_BYTES).unwrap());
    let other = user.root.join("other");
    let copy = ReflinkCopy::make(user, file_system);
    user.reopen();
    fill_disk(&other);
    user.is_refused();
    user.drop_partition(LARGE);
    user.reopen();
    // The copy pins the dropped partition's blocks until it is removed.
    copy.remove();
    user.is_accepted();
    user.reopen();
    remove_file(other).unwrap();
    user.is_accepted();
}

/// A store and the batches that it has acknowledged.
struct User<'a> {
    platform: &'static dyn Platform,
    kind: Kind,
    root: &'a Path,
    store: Option<Box<dyn Store>>,
    acknowledged: SortedMap<PartitionId, Vec<Batch>>,
}

impl<'a> User<'a> {
    fn new(platform: &'static dyn Platform, kind: Kind, root: &'a Path) -> Self {
        let mut user = Self {
            platform,
            kind,
            root,
            store: None,
            acknowledged: SortedMap::new(),
        };
        // A ballast file reduces the space that the test must fill.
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
        eventually("small records are refused", TIMEOUT, || {
            // These appends use up what space is left, which may be megabytes, so each poll makes many.
            (0..100).any(|_| self.append(KEPT, 1_000) == Err(AppendError::Full))
        });
        assert_eq!(self.store().health(), Health::Full);
        self.check();
    }

    fn is_accepted(&mut self) {
        eventually("records are taken again", TIMEOUT, || {
            self.append(KEPT, 1_000).is_ok()
        });
        self.check();
    }

    /// Checks that the journal has only one file, because one already takes its limit of an eighth of the disk.
    fn has_small_journal(&self) {
        if self.kind == Kind::Log {
            let files = std::fs::read_dir(self.data().join("journal")).unwrap();
            assert_eq!(files.count(), 1);
        }
    }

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

struct ReflinkCopy {
    path: PathBuf,
    file_system: FileSystem,
}

impl ReflinkCopy {
    fn make(user: &User<'_>, file_system: FileSystem) -> Self {
        let path = user.root.join("copy");
        match file_system {
            FileSystem::Ext4 | FileSystem::Tmpfs => {}
            FileSystem::Xfs => {
                let mut copy = Command::new("cp");
                copy.args(["-a", "--reflink=always"])
                    .args([&user.data(), &path]);
                // Ignore the exit status, because files may disappear during the copy.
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
            // Retry, because the removal itself needs a little space.
            FileSystem::Xfs => eventually("the copy is removed", TIMEOUT, || {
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

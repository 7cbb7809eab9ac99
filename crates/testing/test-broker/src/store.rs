//! A store wrapper that holds paused time during appends, and delays or fails operations on demand.

mod appends;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use model::{Offset, PartitionId, Timestamp};
use parking_lot::{Condvar, Mutex};
use seglog::{
    AppendWaits, Bounds, CompactionUnit, DiskSpace, Health, PartitionSettings, ReadError, Reader,
    RetentionCutoff, Store, StoreError,
};
use sorted::SortedMap;
use tokio::sync::watch;
use wire::Batch;

use self::appends::AppendQueue;

/// The real time after which a blocked call continues. The clock stands still while it blocks, so no timer can end the
/// test.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct FaultyStore<S> {
    engine: Arc<S>,
    appends: Arc<AppendQueue>,
    health: Mutex<Health>,
    space: Mutex<Option<DiskSpace>>,
    reads: AtomicUsize,
    bytes_read: AtomicUsize,
    retentions: AtomicUsize,
    pub read_gate: Gate,
    pub creation_gate: Gate,
    pub truncation_gate: Gate,
}

/// Blocks the threads that make one kind of call, as a hung disk does.
#[derive(Debug, Default)]
pub struct Gate {
    is_closed: Mutex<bool>,
    opened: Condvar,
    blocked: watch::Sender<usize>,
}

impl Gate {
    pub fn close(&self) {
        *self.is_closed.lock() = true;
    }

    pub fn open(&self) {
        *self.is_closed.lock() = false;
        self.opened.notify_all();
    }

    pub fn blocked(&self) -> usize {
        *self.blocked.borrow()
    }

    /// Waits without a timer until at least `count` calls are blocked.
    pub async fn until_blocked(&self, count: usize) {
        let mut blocked = self.blocked.subscribe();
        blocked.wait_for(|it| *it >= count).await.unwrap();
    }

    fn pass(&self) {
        let mut is_closed = self.is_closed.lock();
        if *is_closed {
            self.blocked.send_modify(|it| *it += 1);
            self.opened.wait_for(&mut is_closed, BLOCK_TIMEOUT);
            *is_closed = false;
            self.blocked.send_modify(|it| *it -= 1);
        }
    }
}

impl<S: Store> FaultyStore<S> {
    pub fn new() -> Arc<Self>
    where
        S: Default,
    {
        Self::wrap(S::default())
    }

    pub fn wrap(engine: S) -> Arc<Self> {
        let engine = Arc::new(engine);
        Arc::new(Self {
            appends: AppendQueue::new(engine.clone()),
            engine,
            health: Mutex::new(Health::Ok),
            space: Mutex::default(),
            reads: AtomicUsize::new(0),
            bytes_read: AtomicUsize::new(0),
            retentions: AtomicUsize::new(0),
            read_gate: Gate::default(),
            creation_gate: Gate::default(),
            truncation_gate: Gate::default(),
        })
    }

    pub fn engine(&self) -> &S {
        &self.engine
    }

    /// Reports this health. A store that is not healthy refuses new appends, and a full one also new partitions.
    pub fn set_health(&self, health: Health) {
        *self.health.lock() = health;
    }

    pub fn set_space(&self, space: DiskSpace) {
        *self.space.lock() = Some(space);
    }

    pub fn reads(&self) -> usize {
        self.reads.load(Ordering::SeqCst)
    }

    pub fn bytes_read(&self) -> usize {
        self.bytes_read.load(Ordering::SeqCst)
    }

    /// Returns the number of retention passes.
    pub fn retentions(&self) -> usize {
        self.retentions.load(Ordering::SeqCst)
    }
}

impl<S: Store> Reader for FaultyStore<S> {
    fn read(&self, id: PartitionId, from: Offset, max: usize) -> Result<Vec<Batch>, ReadError> {
        self.reads.fetch_add(1, Ordering::SeqCst);
        self.read_gate.pass();
        let batches = self.engine.read(id, from, max)?;
        let bytes = batches.iter().map(|it| it.bytes().len()).sum();
        self.bytes_read.fetch_add(bytes, Ordering::SeqCst);
        Ok(batches)
    }
}

/// Implements methods of [`Store`] by calling the engine.
macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result {
            self.engine.$name($($argument),*)
        })*
    };
}

impl<S: Store> Store for FaultyStore<S> {
    fn set_end(&self, id: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        self.truncation_gate.pass();
        self.engine.set_end(id, end)
    }

    fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError> {
        self.creation_gate.pass();
        if *self.health.lock() == Health::Full {
            return Err(StoreError::Full);
        }
        self.engine.create_partitions(partitions, settings)
    }

    fn retain(&self, ages: &SortedMap<PartitionId, RetentionCutoff>) -> Result<(), StoreError> {
        self.retentions.fetch_add(1, Ordering::SeqCst);
        self.engine.retain(ages)
    }

    fn health(&self) -> Health {
        let injected = self.health.lock().clone();
        match injected {
            Health::Ok => self.engine.health(),
            injected => injected,
        }
    }

    fn space(&self) -> Option<DiskSpace> {
        let injected = *self.space.lock();
        injected.or_else(|| self.engine.space())
    }

    fn close(&self) {
        self.finish_appends();
        self.engine.close();
    }

    forward! {
        fn drop_partitions(partitions: &[PartitionId]) -> Result<(), StoreError>;
        fn partitions() -> Vec<PartitionId>;
        fn bounds(id: PartitionId) -> Result<Bounds, ReadError>;
        fn find_time(id: PartitionId, time: Timestamp) -> Result<Option<Offset>, ReadError>;
        fn delete_before(id: PartitionId, before: Offset) -> Result<Bounds, StoreError>;
        fn damage_around(id: PartitionId, at: Offset) -> Result<Range<Offset>, ReadError>;
        fn restore(id: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError>;
        fn finished(id: PartitionId) -> Result<Vec<CompactionUnit>, ReadError>;
        fn replace(
            id: PartitionId,
            offsets: Range<Offset>,
            batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>
        ) -> Result<(), StoreError>;
        fn written(id: PartitionId) -> Vec<(Offset, Timestamp)>;
        fn size(id: PartitionId) -> Result<u64, ReadError>;
        fn name() -> &'static str;
        fn waits() -> AppendWaits;
    }
}

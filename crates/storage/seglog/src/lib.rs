//! The storage engines: a log with a shared write-ahead journal and per-partition segments, and SQLite.
//!
//! The crate is synchronous and has no async runtime. The log does all I/O through [`Disk`], so that the simulator can
//! drop, tear and fail writes.
//!
//! Start with [`Store`], the contract of both engines, and [`log`], the default engine.
//!
//! The log has three main steps: **commit** (queue, journal, sync), **flush** (from memory to the segments) and
//! **checkpoint** (sync the segments, free the journal). A fourth step preallocates journal files, and a fifth writes
//! large appends in place (`log/in_place.rs`). Each step has its own thread; the simulator instead calls them in seeded
//! order. See `docs/decisions/2026-11-20-shared-journal.md` and `docs/decisions/2026-12-28-writes-in-place.md`.

pub mod disk;
mod frame;
pub mod log;
pub mod seal;
pub mod sqlite;
mod store;

pub use disk::{Disk, DiskFile, DiskSpace, RealDisk};
pub use frame::{Frame, FrameError, FrameHead};
pub use log::{Log, LogOptions, LogStore, StepOutcome};
pub use seal::Sealer;
pub use sqlite::{SqliteOptions, SqliteStore};
pub use store::{
    AppendDone, AppendError, AppendWaits, Appender, Bounds, CompactionUnit, Health,
    PartitionSettings, ReadError, Reader, RetentionCutoff, Store, StoreError, WaitStats,
};

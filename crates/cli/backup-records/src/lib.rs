//! The per-batch and per-record work of `hark backup`, `restore` and `export`. The commands themselves are in the
//! crates `backup` and `serve`, which are not optimised.
//!
//! [`log`] copies a partition into a [`directory`] through [`calls`], and [`check`] verifies the files before a
//! restore. [`export`] reads the data directory of a stopped node.

pub mod calls;
pub mod check;
pub mod directory;
pub mod export;
pub mod log;
pub mod meter;

use std::sync::Arc;

use seglog::Sealer;

/// The size at which a data file is full, and a new one begins.
pub const FILE_BYTES: usize = 8 << 20;

/// The keys that encrypt a backup, or `None` for an unencrypted backup.
pub type Keys = Option<Arc<Sealer>>;

pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    model::Entropy::fill(&system::OsEntropy, &mut bytes);
    bytes
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

//! Temporary directories for benchmarks.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use terminal::exit::{FailureContext as _, Outcome};
use terminal::output::note;

/// A directory that is deleted with its contents on drop.
#[derive(Debug)]
pub(super) struct ScratchDirectory {
    path: PathBuf,
    /// Set for a nested directory. Failing to delete it is harmless, because the outer one is deleted later.
    is_inner: bool,
}

impl ScratchDirectory {
    pub(super) fn outer(parent: &Path) -> Outcome<Self> {
        Self::make(parent, false)
    }

    pub(super) fn new(outer: &Path) -> Outcome<Self> {
        Self::make(outer, true)
    }

    fn make(parent: &Path, is_inner: bool) -> Outcome<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("hark-bench-{}-{number}", std::process::id()));
        fs::create_dir_all(parent)
            .and_then(|()| fs::create_dir(&path))
            .while_doing(format_args!("create {}", path.display()))?;
        Ok(Self { path, is_inner })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        match fs::remove_dir_all(&self.path) {
            // An interrupted benchmark may still be writing to an inner directory, so only the outer one warns.
            Err(error) if !self.is_inner => note(&format!(
                "hark: cannot remove {}: {error}",
                self.path.display()
            )),
            _ => {}
        }
    }
}

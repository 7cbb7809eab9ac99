//! A directory for one measurement.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use terminal::exit::{Outcome, While as _};
use terminal::output::note;

/// A fresh directory, removed with all it holds when dropped.
#[derive(Debug)]
pub(super) struct Scratch {
    path: PathBuf,
    /// It is in another one, which is removed once nothing writes any more.
    is_inner: bool,
}

impl Scratch {
    /// The directory for all measurements, in `parent`.
    pub(super) fn outer(parent: &Path) -> Outcome<Self> {
        Self::make(parent, false)
    }

    /// A directory for one measurement, in that for all.
    pub(super) fn new(outer: &Path) -> Outcome<Self> {
        Self::make(outer, true)
    }

    fn make(parent: &Path, is_inner: bool) -> Outcome<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("hark-bench-{}-{number}", std::process::id()));
        fs::create_dir_all(parent)
            .and_then(|()| fs::create_dir(&path))
            .while_doing(format_args!("make {}", path.display()))?;
        Ok(Self { path, is_inner })
    }

    /// Where it is.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        match fs::remove_dir_all(&self.path) {
            // A measurement that was interrupted may still write.
            Err(error) if !self.is_inner => note(&format!(
                "hark: cannot remove {}: {error}",
                self.path.display()
            )),
            _ => {}
        }
    }
}

//! The builds of Hark that one comparison alternates.

use std::fmt;
use std::path::Path;

use anyhow::{Result, ensure};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Build {
    /// The program of `--hark`, or a peer.
    Main,
    /// A program of `--against`.
    Other(&'static Path),
}

/// The outcome of a load that a build is too old for.
#[derive(Debug)]
pub(crate) struct Unsupported;

impl Build {
    pub(crate) fn parse(path: &str) -> Result<Self> {
        ensure!(Path::new(path).is_file(), "no such file");
        // Leaked, so that a run can be copied.
        Ok(Self::Other(Box::leak(Box::<Path>::from(Path::new(path)))))
    }

    /// Fails with [`Unsupported`] if another build lacks a feature. The main build is not asked, so that a faulty check
    /// cannot drop a row from the published tables.
    pub(crate) fn require(self, has_feature: impl FnOnce() -> Result<bool>) -> Result<()> {
        ensure!(self == Self::Main || has_feature()?, Unsupported);
        Ok(())
    }
}

impl fmt::Display for Build {
    /// Writes the name of the file, or of its directory if the file is called `hark`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Other(path) = self else {
            return f.write_str("Hark");
        };
        let name = path.iter().rfind(|part| *part != "hark");
        name.unwrap_or(path.as_os_str()).display().fmt(f)
    }
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not in this build")
    }
}

impl std::error::Error for Unsupported {}

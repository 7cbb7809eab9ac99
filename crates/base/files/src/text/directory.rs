//! Permissions of directories that hold secrets.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::process::geteuid;
use thiserror::Error;

const OTHERS: u32 = 0o007;
const ALL_BUT_OWNER: u32 = 0o077;

/// A warning that all users can access a directory meant for secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "every user of this machine may use this directory (mode {mode:04o}): run chmod 700 on it, unless you want that"
)]
pub struct OpenDirectory {
    pub mode: u32,
}

/// Removes group and world permissions from a world-accessible directory, if it is empty and owned by this user.
/// Otherwise other users may depend on the directory, so a warning is returned instead.
pub fn close_to_others(path: &Path) -> io::Result<Option<OpenDirectory>> {
    let metadata = fs::metadata(path)?;
    let mode = metadata.mode() & 0o7777;
    if mode & OTHERS == 0 {
        return Ok(None);
    }
    if is_own(&metadata) && fs::read_dir(path)?.next().is_none() {
        fs::set_permissions(path, Permissions::from_mode(mode & !ALL_BUT_OWNER))?;
        return Ok(None);
    }
    Ok(Some(OpenDirectory { mode }))
}

fn is_own(metadata: &Metadata) -> bool {
    metadata.uid() == geteuid().as_raw()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_directory_is_made_private_if_empty_and_reported_otherwise() {
        let cases = [
            // Columns: mode, is empty, expected mode, expects a warning.
            (0o755, true, 0o700, false),
            (0o777, true, 0o700, false),
            (0o750, true, 0o750, false),
            (0o750, false, 0o750, false),
            (0o755, false, 0o755, true),
            (0o711, false, 0o711, true),
        ];
        for (mode, is_empty, expected, is_reported) in cases {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path();
            if !is_empty {
                fs::write(path.join("file"), "").unwrap();
            }
            fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
            let reported = close_to_others(path).unwrap();
            assert_eq!(reported.is_some(), is_reported, "{mode:o}");
            assert_eq!(
                fs::metadata(path).unwrap().mode() & 0o777,
                expected,
                "{mode:o}"
            );
        }
    }
}

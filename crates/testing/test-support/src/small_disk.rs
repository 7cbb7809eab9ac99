//! A small disk for one test, which may fill it.
//!
//! The test runs once more in a process of its own, and only that process and its children see the disk:
//! whatever becomes of them, nothing stays mounted.

use std::env;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Output};

/// Where the disk is mounted, for the process that may use it.
const INSIDE: &str = "HARK_TEST_SMALL_DISK";
/// How that process ends when the disk cannot be mounted.
const NOT_MOUNTED: i32 = 77;
const IMAGE_BYTES: u64 = 320 << 20;

/// What the disk is formatted with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    /// Writes in place.
    Ext4,
    /// Writes in place what no reflink copy shares.
    Xfs,
    /// Writes every block to a new place.
    Btrfs,
    /// The same on a larger disk, of which a quota allows only as much.
    BtrfsQuota,
    /// Memory.
    Tmpfs,
}

impl FileSystem {
    const fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
            Self::Btrfs | Self::BtrfsQuota => "btrfs",
            Self::Tmpfs => "tmpfs",
        }
    }

    const fn image_bytes(self) -> u64 {
        match self {
            Self::BtrfsQuota => 4 * IMAGE_BYTES,
            _ => IMAGE_BYTES,
        }
    }

    /// What a shell does with the new disk, mounted at `$2`, before it is used.
    const fn prepare(self) -> &'static str {
        match self {
            Self::BtrfsQuota => "btrfs quota enable \"$2\" && btrfs qgroup limit 300M \"$2\"",
            _ => "true",
        }
    }

    /// The program that formats an image.
    fn format(self) -> Option<Command> {
        let (program, options): (_, &[&str]) = match self {
            Self::Ext4 => ("mkfs.ext4", &["-q", "-F"]),
            Self::Xfs => ("mkfs.xfs", &["-q", "-f", "-m", "reflink=1"]),
            Self::Btrfs | Self::BtrfsQuota => ("mkfs.btrfs", &["-q", "-f"]),
            Self::Tmpfs => return None,
        };
        let mut command = Command::new(program);
        command.args(options);
        // Where Debian has them, which is not in every user's path.
        let path = env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{path}:/usr/sbin:/sbin"));
        Some(command)
    }
}

/// Runs `story` in the root directory of a new disk of 320 MiB. `test` is the full name of the test
/// that calls this, such as `full_disk::ext4`. Says so and returns where nothing can be mounted.
///
/// # Panics
/// When the story does.
pub fn on_small_disk(file_system: FileSystem, test: &str, story: impl FnOnce(&Path)) {
    if let Some(root) = env::var_os(INSIDE) {
        return story(Path::new(&root));
    }
    let name = file_system.name();
    let outcome = run_inside(file_system, test);
    let skipped = match &outcome {
        Ok(output) if output.status.code() == Some(NOT_MOUNTED) => {
            String::from_utf8_lossy(&output.stderr).trim().to_owned()
        }
        Ok(output) => {
            let said = [&output.stdout[..], &output.stderr[..]].concat();
            let said = String::from_utf8_lossy(&said);
            assert!(
                output.status.success(),
                "on {name}: {}\n{said}",
                output.status
            );
            assert!(
                said.contains("1 passed"),
                "there is no test {test}:\n{said}"
            );
            return;
        }
        Err(error) => error.to_string(),
    };
    crate::skip(&format!("to mount {name}: {skipped}"));
}

/// Writes a file until no block is left on its disk. There may have been none for its name.
pub fn fill_disk(file: &Path) {
    let Ok(mut file) = File::create(file) else {
        return;
    };
    for bytes in [1 << 20, 4096] {
        while file.write_all(&vec![1; bytes]).is_ok() && file.sync_data().is_ok() {}
    }
}

/// Makes the disk and runs the test where it is mounted.
fn run_inside(file_system: FileSystem, test: &str) -> io::Result<Output> {
    let folder = tempfile::tempdir()?;
    let (image, root) = (folder.path().join("image"), folder.path().join("root"));
    std::fs::create_dir(&root)?;
    File::create(&image)?.set_len(file_system.image_bytes())?;
    let mut options = format!("-o size={IMAGE_BYTES}");
    if let Some(mut format) = file_system.format() {
        let program = format.get_program().to_string_lossy().into_owned();
        let formatted = format.arg(&image).output();
        let formatted = formatted
            .map_err(|error| io::Error::new(error.kind(), format!("{program}: {error}")))?;
        if !formatted.status.success() {
            let said = String::from_utf8_lossy(&formatted.stderr).into_owned();
            return Err(io::Error::other(format!("{program}: {said}")));
        }
        "-o loop".clone_into(&mut options);
    }
    let prepare = file_system.prepare();
    let script = format!(
        "mount -t \"$0\" {options} \"$1\" \"$2\" && {prepare} || exit {NOT_MOUNTED}
         exec \"$3\" --exact \"$4\" --nocapture"
    );
    let mut unshare = Command::new("unshare");
    if file_system == FileSystem::Tmpfs && !rustix::process::geteuid().is_root() {
        unshare.arg("--map-root-user");
    }
    unshare
        .args(["--mount", "--propagation", "private", "sh", "-c", &script])
        .args([
            file_system.name().as_ref(),
            image.as_os_str(),
            root.as_os_str(),
        ])
        .arg(env::current_exe()?)
        .arg(test)
        .env(INSIDE, &root)
        .output()
}

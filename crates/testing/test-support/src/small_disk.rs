//! A small private file system for disk-full tests.
//!
//! The test re-executes itself in a new mount namespace, so the mount disappears with the process, even after a crash.

use std::env;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Output};

use crate::{has_programs, passes_probe, program};

/// The environment variable that passes the mount point to the child process.
const MOUNT_POINT_VARIABLE: &str = "HARK_TEST_SMALL_DISK";
/// The environment variable with the command that starts a test program of another architecture, such as `qemu-aarch64`.
const RUNNER_VARIABLE: &str = "HARK_TEST_RUNNER";
const NOT_MOUNTED: i32 = 77;
const IMAGE_BYTES: u64 = 320 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    /// Overwrites blocks in place.
    Ext4,
    /// Overwrites blocks in place, unless a reflink copy shares them.
    Xfs,
    /// Copy-on-write: even an overwrite needs free space.
    Btrfs,
    /// Btrfs on a larger disk, limited by a quota.
    BtrfsQuota,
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

    /// Returns the shell command that sets up the file system after it is mounted at `$2`.
    const fn prepare(self) -> &'static str {
        match self {
            Self::BtrfsQuota => "btrfs quota enable \"$2\" && btrfs qgroup limit 300M \"$2\"",
            _ => "true",
        }
    }

    /// Returns the `mkfs` command, if the file system needs an image.
    fn format(self) -> Option<Command> {
        let (name, options): (_, &[&str]) = match self {
            Self::Ext4 => ("mkfs.ext4", &["-q", "-F"]),
            Self::Xfs => ("mkfs.xfs", &["-q", "-f", "-m", "reflink=1"]),
            Self::Btrfs | Self::BtrfsQuota => ("mkfs.btrfs", &["-q", "-f"]),
            Self::Tmpfs => return None,
        };
        let mut command = program(name);
        command.args(options);
        Some(command)
    }
}

/// Runs `body` with the mount point of a new 320 MiB file system, or skips the test if mounting is impossible. `test`
/// is the full name of the calling test, such as `full_disk::ext4`.
///
/// # Panics
/// If `body` panics.
pub fn on_small_disk(file_system: FileSystem, test: &str, body: impl FnOnce(&Path)) {
    if let Some(root) = env::var_os(MOUNT_POINT_VARIABLE) {
        return body(Path::new(&root));
    }
    let name = file_system.name();
    let requirement = format!("permission to mount {name}");
    if !has_programs(&["unshare", "mount"])
        || !passes_probe(&requirement, unshare(file_system).arg("true"))
    {
        return;
    }
    let outcome = run_inside(file_system, test);
    let skipped = match &outcome {
        Ok(output) if output.status.code() == Some(NOT_MOUNTED) => {
            String::from_utf8_lossy(&output.stderr).trim().to_owned()
        }
        Ok(output) => {
            let printed = [&output.stdout[..], &output.stderr[..]].concat();
            let printed = String::from_utf8_lossy(&printed);
            assert!(
                output.status.success(),
                "on {name}: {}\n{printed}",
                output.status
            );
            assert!(
                printed.contains("1 passed"),
                "there is no test {test}:\n{printed}"
            );
            return;
        }
        Err(error) => error.to_string(),
    };
    crate::skip(&format!("to mount {name}: {skipped}"));
}

/// Writes to `file` until its disk is full. Does nothing if the disk is too full to create the file.
pub fn fill_disk(file: &Path) {
    let Ok(mut file) = File::create(file) else {
        return;
    };
    for bytes in [1 << 20, 4096] {
        while file.write_all(&vec![1; bytes]).is_ok() && file.sync_data().is_ok() {}
    }
}

/// Creates the file system, and runs the test in a child process that has it mounted.
fn run_inside(file_system: FileSystem, test: &str) -> io::Result<Output> {
    let folder = tempfile::tempdir()?;
    let image = folder.path().join("image");
    let root = folder.path().join("root");
    std::fs::create_dir(&root)?;
    File::create(&image)?.set_len(file_system.image_bytes())?;
    let mut options = format!("-o size={IMAGE_BYTES}");
    if let Some(mut format) = file_system.format() {
        let program = format.get_program().to_string_lossy().into_owned();
        let formatted = format.arg(&image).output();
        let formatted = formatted
            .map_err(|error| io::Error::new(error.kind(), format!("{program}: {error}")))?;
        if !formatted.status.success() {
            let printed = String::from_utf8_lossy(&formatted.stderr).into_owned();
            return Err(io::Error::other(format!("{program}: {printed}")));
        }
        "-o loop".clone_into(&mut options);
    }
    let prepare = file_system.prepare();
    let script = format!(
        "mount -t \"$0\" {options} \"$1\" \"$2\" && {prepare} || exit {NOT_MOUNTED}
         exec ${RUNNER_VARIABLE} \"$3\" --exact \"$4\" --nocapture"
    );
    unshare(file_system)
        .args(["sh", "-c", &script])
        .args([
            file_system.name().as_ref(),
            image.as_os_str(),
            root.as_os_str(),
        ])
        .arg(env::current_exe()?)
        .arg(test)
        .env(MOUNT_POINT_VARIABLE, &root)
        .output()
}

/// Returns a command that runs its arguments in a new mount namespace. An ordinary user may mount only tmpfs there.
fn unshare(file_system: FileSystem) -> Command {
    let mut unshare = program("unshare");
    if file_system == FileSystem::Tmpfs && !rustix::process::geteuid().is_root() {
        unshare.arg("--map-root-user");
    }
    unshare.args(["--mount", "--propagation", "private"]);
    unshare
}

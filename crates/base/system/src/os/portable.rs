//! macOS and other Unix systems. Facts that have no safe system call come from `ps`, `sysctl`, `getconf` and `sh`.

use std::fs::File;
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::{MemoryUse, Platform};

#[derive(Debug)]
pub(super) struct Portable;

impl Platform for Portable {
    fn sync_data(&self, file: &File) -> io::Result<()> {
        // On macOS, `fsync` leaves the data in the drive's volatile cache.
        #[cfg(target_vendor = "apple")]
        let synced = rustix::fs::fcntl_fullfsync(file);
        #[cfg(not(target_vendor = "apple"))]
        let synced = rustix::fs::fsync(file);
        Ok(synced?)
    }

    /// Checks for free space only: POSIX cannot reserve blocks beyond the end of a file.
    fn allocate(&self, file: &File, _offset: u64, len: u64) -> io::Result<()> {
        let disk = rustix::fs::fstatvfs(file)?;
        // Some network file systems report a total size of 0, which means unknown.
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < len {
            Err(Errno::NOSPC.into())
        } else {
            Ok(())
        }
    }

    fn occupy(&self, file: &File, len: u64) -> io::Result<()> {
        // Skip a file that is already long enough, because `F_PREALLOCATE` on macOS would allocate its blocks again.
        if file.metadata()?.len() >= len {
            return Ok(());
        }
        match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len) {
            Err(Errno::NOTSUP | Errno::NOSYS | Errno::INTR) => self.allocate(file, 0, len),
            done => Ok(done?),
        }
    }

    /// Returns true, which is safe everywhere and correct for APFS.
    fn is_copy_on_write(&self, _file: &File) -> bool {
        true
    }

    fn machine_memory(&self) -> Option<u64> {
        let getconf = |name| output("/usr/bin/getconf", &[name])?.parse::<u64>().ok();
        sysctl("hw.memsize").or_else(|| getconf("_PHYS_PAGES")?.checked_mul(getconf("PAGESIZE")?))
    }

    fn open_files_max(&self) -> Option<u64> {
        sysctl("kern.maxfilesperproc")
    }

    fn ignores_hangup(&self) -> bool {
        // A child inherits ignored signals, so the shell survives sending itself `SIGHUP` only if this process ignores
        // that signal.
        output("/bin/sh", &["-c", "kill -HUP $$"]).is_some()
    }

    fn process_start(&self, pid: u32) -> Option<u64> {
        parse_start(&ps(pid, ["state=", "lstart="])?)
    }

    fn process_time(&self, pid: u32) -> Option<Duration> {
        parse_time(&ps(pid, ["time="])?)
    }

    fn process_memory(&self, pid: u32) -> Option<MemoryUse> {
        let line = ps(pid, ["vsz=", "rss="])?;
        let mut kibibytes = line.split_whitespace().map(|it| it.parse::<u64>().ok());
        Some(MemoryUse {
            mapped: kibibytes.next()?? * 1024,
            resident: kibibytes.next()?? * 1024,
            file_backed: 0,
        })
    }
}

/// Turns a line such as `S Sat Dec 26 10:53:11 2026` into the number that its digits form.
fn parse_start(line: &str) -> Option<u64> {
    let (state, date) = line.split_once(' ')?;
    let digits: String = date.chars().filter(char::is_ascii_digit).collect();
    digits.parse().ok().filter(|_| !state.starts_with('Z'))
}

/// Parses `[[days-]hours:]minutes:seconds[.fraction]`.
fn parse_time(text: &str) -> Option<Duration> {
    let parts = text.rsplit([':', '-']).zip([1.0, 60.0, 3600.0, 86_400.0]);
    let seconds = parts.map(|(part, unit)| Some(part.parse::<f64>().ok()? * unit));
    Duration::try_from_secs_f64(seconds.sum::<Option<f64>>()?).ok()
}

fn ps<const N: usize>(pid: u32, columns: [&str; N]) -> Option<String> {
    let pid = pid.to_string();
    let mut arguments = vec!["-p", &pid];
    arguments.extend(columns.into_iter().flat_map(|column| ["-o", column]));
    output("/bin/ps", &arguments)
}

fn sysctl(name: &str) -> Option<u64> {
    output("/usr/sbin/sysctl", &["-n", name])?.parse().ok()
}

/// Runs a program and returns its trimmed output, or `None` if it fails.
fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    // The user's locale and time zone must not change the output.
    command.args(arguments).env_clear().env("TZ", "UTC");
    let output = command.stdin(Stdio::null()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_times_are_parsed() {
        for (line, expected) in [
            ("Ss   Sat Dec 26 10:53:11 2026", Some(261_053_112_026)),
            ("R+ Sun Dec  6 00:00:01 2026", Some(60_000_012_026)),
            ("Z+   Sat Dec 26 10:53:11 2026", None),
            ("", None),
        ] {
            assert_eq!(parse_start(line), expected, "{line}");
        }
    }

    #[test]
    fn processor_times_are_parsed() {
        for (text, millis) in [
            ("0:01.25", Some(1250)),
            ("125:00.50", Some(7_500_500)),
            ("1-01:00:02", Some(90_002_000)),
            ("", None),
        ] {
            let expected = millis.map(Duration::from_millis);
            assert_eq!(parse_time(text), expected, "{text}");
        }
    }
}

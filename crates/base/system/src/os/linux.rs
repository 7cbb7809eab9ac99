//! Linux: its own system calls, and the files in `/proc` (see proc(5)).

mod cgroup;

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use model::Uptime;
use rustix::fs::{Advice, FallocateFlags, IFlags, OFlags};
use rustix::io::{Errno, ReadWriteFlags};
use socket2::SockRef;

use super::{MemoryUse, Platform};

/// `RWF_DONTCACHE` of Linux 6.14.
const DONT_CACHE: ReadWriteFlags = ReadWriteFlags::from_bits_retain(0x80);

#[derive(Debug)]
pub(super) struct Linux;

impl Platform for Linux {
    fn sync_data(&self, file: &File) -> io::Result<()> {
        // Not `File::sync_data`, which retries after `EINTR`.
        Ok(rustix::fs::fdatasync(file)?)
    }

    fn allocate(&self, file: &File, offset: u64, len: u64) -> io::Result<()> {
        loop {
            match rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, offset, len) {
                Err(Errno::INTR) => {}
                // The file system cannot preallocate, so a full disk shows only when the data is written.
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => return Ok(()),
                done => return Ok(done?),
            }
        }
    }

    fn is_copy_on_write(&self, file: &File) -> bool {
        // Detect reflink support by cloning the file onto itself. If reflinks are supported, the call succeeds or fails
        // with `EINVAL`.
        let cloned = rustix::fs::ioctl_ficlone(file, file);
        matches!(cloned, Ok(()) | Err(Errno::INVAL))
    }

    fn disable_copy_on_write(&self, file: &File) {
        // Only btrfs supports the no-copy-on-write flag.
        let flags = rustix::fs::ioctl_getflags(file);
        let _ = flags.and_then(|flags| rustix::fs::ioctl_setflags(file, flags | IFlags::NOCOW));
    }

    fn open_direct(&self, file: &File) -> io::Result<File> {
        // Reopen through the descriptor, because the path may name another file by now.
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let direct = OFlags::DIRECT.bits().cast_signed();
        let mut options = OpenOptions::new();
        options.write(true).custom_flags(direct).open(path)
    }

    fn write_uncached(&self, file: &File, parts: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        Ok(rustix::io::pwritev2(file, parts, offset, DONT_CACHE)?)
    }

    fn evict(&self, file: &File, offset: u64, len: u64) -> bool {
        // To the kernel, a length of 0 means the rest of the file.
        NonZeroU64::new(len).is_none_or(|len| {
            rustix::fs::fadvise(file, offset, Some(len), Advice::DontNeed).is_ok()
        })
    }

    fn machine_memory(&self) -> Option<u64> {
        let text = fs::read_to_string("/proc/meminfo").ok()?;
        let total = field(&text, "MemTotal:")?.strip_suffix("kB")?;
        total.trim().parse::<u64>().ok()?.checked_mul(1024)
    }

    fn control_group_memory(&self) -> Option<u64> {
        cgroup::memory_limit(Path::new("/"))
    }

    fn lower_thread_priority(&self) {
        // On Linux, the nice value is per thread. At 10, the thread still gets a tenth of a busy processor.
        let _ = rustix::process::nice(10);
    }

    fn allow_huge_pages(&self, is_allowed: bool) {
        // Ignore errors: a kernel without huge page support may reject the call.
        let _ = rustix::thread::disable_transparent_huge_pages(!is_allowed);
    }

    fn open_files_max(&self) -> Option<u64> {
        None
    }

    fn limit_unsent(&self, socket: BorrowedFd<'_>, bytes: u32) {
        let _ = SockRef::from(&socket).set_tcp_notsent_lowat(bytes);
    }

    fn loopback_bytes(&self) -> Option<u64> {
        sent_on_loopback(&fs::read_to_string("/proc/net/dev").ok()?)
    }

    fn uptime(&self) -> Option<Uptime> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let boot = u128::from_str_radix(&boot.trim().replace('-', ""), 16).ok()?;
        let since = fs::read_to_string("/proc/uptime").ok()?;
        let since: f64 = since.split_whitespace().next()?.parse().ok()?;
        Some(Uptime {
            boot: boot.to_be_bytes(),
            since: Duration::try_from_secs_f64(since).ok()?,
        })
    }

    fn ignores_hangup(&self) -> bool {
        fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores_hangup(&status))
    }

    fn process_start(&self, pid: u32) -> Option<u64> {
        let stat = Stat::read(pid)?;
        // A process shows as a zombie once its main thread exits, while other threads may still hold its ports.
        let has_threads =
            || fs::read_dir(format!("/proc/{pid}/task")).is_ok_and(|tasks| tasks.count() > 1);
        (!stat.is_zombie || has_threads()).then_some(stat.start_ticks)
    }

    fn process_time(&self, pid: u32) -> Option<Duration> {
        let millis = Stat::read(pid)?.processor_ticks * 1000;
        let millis = millis.checked_div(rustix::param::clock_ticks_per_second());
        millis.map(Duration::from_millis)
    }

    fn process_memory(&self, pid: u32) -> Option<MemoryUse> {
        // In a PID namespace, `/proc` may number this process differently.
        let path = if pid == std::process::id() {
            "/proc/self/statm".to_owned()
        } else {
            format!("/proc/{pid}/statm")
        };
        let text = fs::read_to_string(path).ok()?;
        let mut pages = text.split(' ').map(|pages| pages.parse::<u64>().ok());
        let mut bytes = || Some(pages.next()?? * rustix::param::page_size() as u64);
        Some(MemoryUse {
            mapped: bytes()?,
            resident: bytes()?,
            file_backed: bytes()?,
        })
    }
}

/// Fields of `/proc/PID/stat`.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    is_zombie: bool,
    processor_ticks: u64,
    start_ticks: u64,
}

impl Stat {
    fn read(pid: u32) -> Option<Self> {
        Self::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        // Field 2 is the program's name in parentheses, which may contain anything.
        let (_, rest) = text.rsplit_once(')')?;
        let field = |number: usize| rest.split_ascii_whitespace().nth(number - 3);
        let ticks = |number| field(number)?.parse::<u64>().ok();
        Some(Self {
            is_zombie: matches!(field(3)?, "Z" | "X"),
            processor_ticks: ticks(14)? + ticks(15)?,
            start_ticks: ticks(22)?,
        })
    }
}

/// Reads bit 0, which is `SIGHUP`, of the mask of ignored signals.
fn ignores_hangup(status: &str) -> bool {
    let mask = field(status, "SigIgn:").and_then(|mask| u128::from_str_radix(mask, 16).ok());
    mask.is_some_and(|mask| mask & 1 != 0)
}

fn sent_on_loopback(devices: &str) -> Option<u64> {
    let mut counters = field(devices, "lo:")?.split_whitespace();
    counters.nth(8)?.parse().ok()
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = text.lines();
    lines.find_map(|line| Some(line.trim().strip_prefix(name)?.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_after_any_program_name() {
        let fields = "1 7 7 0 -1 4194560 9 0 0 0 30 12 0 0 20 0 9 0 4711 1 2 3";
        for (state, is_zombie) in [("S", false), ("Z", true)] {
            let expected = Stat {
                is_zombie,
                processor_ticks: 42,
                start_ticks: 4711,
            };
            let text = format!("7 (a) b) {state} {fields}");
            assert_eq!(Stat::parse(&text), Some(expected));
        }
        assert_eq!(Stat::parse("7 (hark) S 1"), None);
        assert_eq!(Stat::parse(""), None);
    }

    #[test]
    fn hangup_is_the_lowest_bit_of_the_ignored_signals() {
        for (status, expected) in [
            ("Name:\thark\nSigIgn:\t0000000000000001\n", true),
            ("SigIgn:\t0000000000001001", true),
            ("SigIgn:\t0000000000001000", false),
            ("SigBlk:\t0000000000000001", false),
            ("", false),
        ] {
            assert_eq!(ignores_hangup(status), expected, "{status}");
        }
    }

    #[test]
    fn sent_bytes_are_the_ninth_counter() {
        let devices = " face |bytes\n    lo: 100 2 0 0 0 0 0 0 200 2 0 0 0 0 0 0\n";
        assert_eq!(sent_on_loopback(devices), Some(200));
        assert_eq!(sent_on_loopback(" eth0: 1 2"), None);
    }
}

//! Reads the CPU time, memory, disk reads and disk writes of processes.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::time::ClockId;
use nix::unistd::Pid;

use crate::figure::Metric;

/// A source of totals over the running servers of a cluster.
#[derive(Debug, Clone)]
pub(crate) struct Meter {
    pids: Vec<u32>,
    /// The `/proc` directories of JIT compiler threads.
    compilers: Vec<PathBuf>,
}

/// CPU time used by the servers and the client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CpuTime {
    pub servers: Duration,
    pub client: Duration,
}

impl Meter {
    pub(crate) fn new(pids: Vec<u32>) -> Self {
        let lists = pids
            .iter()
            .flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")));
        let threads = lists.flatten().flatten().map(|thread| thread.path());
        // Linux truncates the name "C2 CompilerThread0".
        let compilers = threads.filter(|thread| {
            std::fs::read_to_string(thread.join("comm"))
                .is_ok_and(|name| name.contains("CompilerThre"))
        });
        Self {
            compilers: compilers.collect(),
            pids,
        }
    }

    pub(crate) fn cpu_time(&self) -> Result<CpuTime> {
        let servers = self.pids.iter().copied().map(processor_time);
        Ok(CpuTime {
            servers: servers.sum::<Result<_>>()?,
            client: processor_time(std::process::id())?,
        })
    }

    pub(crate) fn resident_bytes(&self) -> Result<u64> {
        Ok(self.sum("status", "VmRSS")? * 1024)
    }

    pub(crate) fn peak_memory(&self) -> Result<(Metric, f64)> {
        let bytes = self.sum("status", "VmHWM")? * 1024;
        Ok((Metric::PeakMemory, bytes as f64 / 1e6))
    }

    /// Returns the bytes read from storage, which excludes hits in the page cache.
    pub(crate) fn disk_read_bytes(&self) -> Result<u64> {
        self.sum("io", "read_bytes")
    }

    /// Returns the bytes sent to storage, which excludes the file system's own journal.
    pub(crate) fn disk_write_bytes(&self) -> Result<u64> {
        self.sum("io", "write_bytes")
    }

    /// Returns the CPU time of the JVMs' compiler threads.
    pub(crate) fn compiler_time(&self) -> Duration {
        let times = self.compilers.iter().filter_map(|thread| {
            let text = std::fs::read_to_string(thread.join("schedstat")).ok()?;
            text.split(' ').next()?.parse().ok()
        });
        times.map(Duration::from_nanos).sum()
    }

    fn sum(&self, file: &str, key: &str) -> Result<u64> {
        self.pids
            .iter()
            .map(|pid| proc_number(&format!("{pid}/{file}"), key))
            .sum()
    }
}

impl CpuTime {
    pub(crate) const fn since(self, before: Self) -> Self {
        Self {
            servers: self.servers.saturating_sub(before.servers),
            client: self.client.saturating_sub(before.client),
        }
    }
}

/// Returns the user plus system time of all threads of a process. Its CPU clock counts nanoseconds, unlike `/proc`.
pub(crate) fn processor_time(pid: u32) -> Result<Duration> {
    let time = ClockId::pid_cpu_clock_id(Pid::from_raw(pid.try_into()?)).and_then(ClockId::now);
    Ok(time
        .with_context(|| format!("read the CPU clock of process {pid}"))?
        .into())
}

/// Returns the number in a `key: number [kB]` line of a file under `/proc`.
pub(crate) fn proc_number(file: &str, key: &str) -> Result<u64> {
    Ok(proc_field(file, key)?.trim_end_matches(" kB").parse()?)
}

/// Returns the value in a `key: value` line of a file under `/proc`.
pub(crate) fn proc_field(file: &str, key: &str) -> Result<String> {
    let path = format!("/proc/{file}");
    let text = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    let found = fields.find(|(name, _)| name.trim() == key);
    let (_, value) = found.with_context(|| format!("{path} has no {key}"))?;
    Ok(value.trim().to_owned())
}

//! Describes the machine and measures its disk.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result};
use hark_beside::Summary;

use crate::disk;
use crate::figure::number;
use crate::meter::{proc_field, proc_number};

const WRITES: u64 = 512;
const SMALL_WRITE_BYTES: usize = 4 << 10;
const LARGE_WRITE_BYTES: usize = 1 << 20;

/// Returns a paragraph of Markdown about the machine and the disk that holds `dir`.
pub(crate) fn describe(dir: &Path) -> Result<String> {
    let cores = std::thread::available_parallelism()?;
    let model =
        proc_field("cpuinfo", "model name").unwrap_or_else(|_| std::env::consts::ARCH.to_owned());
    let memory = proc_number("meminfo", "MemTotal")? as f64 / f64::from(1 << 20);
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let kernel = kernel.split(['-', '\n']).next().unwrap_or_default();
    let (_, librdkafka) = rdkafka::util::get_rdkafka_version();

    let create = || {
        tempfile::tempfile_in(dir).with_context(|| format!("create a file in {}", dir.display()))
    };
    let small = create()?;
    let large = create()?;
    disk::sync(dir)?;
    let median_ms = || {
        let times = Summary::of(synced_writes(&small, SMALL_WRITE_BYTES)?);
        anyhow::Ok(number(times.context("nothing was written")?.median * 1e3))
    };
    let append = median_ms()?;
    let overwrite = median_ms()?;
    let seconds: f64 = synced_writes(&large, LARGE_WRITE_BYTES)?.iter().sum();
    let speed = number(WRITES as f64 * LARGE_WRITE_BYTES as f64 / 1e6 / seconds);
    Ok(format!(
        "**Machine**: {cores} cores ({model}) shared by client and servers, {memory:.0} GiB of memory, Linux {kernel}, \
         librdkafka {librdkafka}.\nA 4 KiB write with `fdatasync` takes {append} ms as an append and {overwrite} ms in \
         place (medians).\nSequential 1 MiB writes with `fdatasync` after each reach {speed} MB/s.\n"
    ))
}

/// Writes blocks from the start of the file, and returns the seconds that each write and its sync took.
fn synced_writes(file: &std::fs::File, size: usize) -> Result<Vec<f64>> {
    let block = vec![b'x'; size];
    let write = |n| {
        let began = Instant::now();
        file.write_all_at(&block, n * size as u64)?;
        file.sync_data()?;
        Ok(began.elapsed().as_secs_f64())
    };
    (0..WRITES).map(write).collect()
}

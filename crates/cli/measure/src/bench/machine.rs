//! Measures the machine's disk and memory speed, as a baseline for the other benchmarks.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use model::Rng;
use terminal::exit::{FailureContext as _, Outcome};
use tokio::task::yield_now;
use traffic::histogram::LatencyHistogram;

use super::scratch::ScratchDirectory;

const LARGE: usize = 1 << 20;
const SMALL: usize = 4096;
/// Size of the test file. It is written once in advance, so that measured writes do not grow it.
const FILE_BYTES: usize = 64 << 20;
const COPY_BYTES: usize = 64 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct HardwareLimits {
    /// Bytes per second of 1 MiB writes, each followed by `fdatasync`.
    pub large_writes: f64,
    /// Median time of a 4 KiB write and its `fdatasync`, in milliseconds.
    pub small_write_ms: f64,
    /// Bytes per second of a copy in memory.
    pub memory_copy: f64,
}

/// Measures the baseline in a temporary file under `dir`. Yields between samples, so it can be cancelled.
pub(super) async fn measure(dir: &Path, time: Duration) -> Outcome<HardwareLimits> {
    let scratch = ScratchDirectory::new(dir)?;
    let file = prewritten(scratch.path(), FILE_BYTES).while_doing("measure the disk")?;
    let large_writes = large(&file, time).await;
    let small_write_ms = small(&file, time).await;
    Ok(HardwareLimits {
        large_writes: large_writes.while_doing("measure the disk")?,
        small_write_ms: small_write_ms.while_doing("measure the disk")?,
        memory_copy: memory(time / 4).await,
    })
}

/// A source of 4 KiB fsync samples. Disk latency varies from second to second, so samples must be taken during the
/// benchmark that they are compared with.
#[derive(Debug)]
pub(super) struct FsyncSampler {
    file: File,
    block: Vec<u8>,
    at: usize,
    _scratch: ScratchDirectory,
}

impl FsyncSampler {
    const BYTES: usize = 16 << 20;

    pub(super) fn new(dir: &Path) -> Outcome<Self> {
        let scratch = ScratchDirectory::new(dir)?;
        let file = prewritten(scratch.path(), Self::BYTES).while_doing("measure the disk")?;
        Ok(Self {
            file,
            block: noise(SMALL),
            at: 0,
            _scratch: scratch,
        })
    }

    pub(super) fn sample(&mut self) -> Outcome<Duration> {
        let time = small_write(&self.file, &self.block, self.at % Self::BYTES);
        self.at += SMALL;
        time.while_doing("measure the disk")
    }
}

fn prewritten(dir: &Path, bytes: usize) -> std::io::Result<File> {
    let file = File::create(dir.join("limit"))?;
    let block = vec![0; LARGE];
    for at in (0..bytes).step_by(LARGE) {
        file.write_all_at(&block, at as u64)?;
    }
    file.sync_all()?;
    Ok(file)
}

async fn large(file: &File, time: Duration) -> std::io::Result<f64> {
    let block = noise(LARGE);
    let started = Instant::now();
    let mut written = 0_usize;
    while started.elapsed() < time {
        file.write_all_at(&block, (written % FILE_BYTES) as u64)?;
        file.sync_data()?;
        written += LARGE;
        yield_now().await;
    }
    Ok(written as f64 / started.elapsed().as_secs_f64())
}

async fn small(file: &File, time: Duration) -> std::io::Result<f64> {
    let block = noise(SMALL);
    let started = Instant::now();
    let mut times = LatencyHistogram::default();
    let mut written = 0_usize;
    while started.elapsed() < time {
        times.note(small_write(file, &block, written % FILE_BYTES)?);
        written += SMALL;
        yield_now().await;
    }
    Ok(times.quantile_ms(0.5))
}

fn small_write(file: &File, block: &[u8], at: usize) -> std::io::Result<Duration> {
    let before = Instant::now();
    file.write_all_at(block, at as u64)?;
    file.sync_data()?;
    Ok(before.elapsed())
}

async fn memory(time: Duration) -> f64 {
    let from = vec![0x5a_u8; COPY_BYTES];
    let mut to = vec![0; COPY_BYTES];
    // Fault the pages in before timing.
    to.copy_from_slice(&from);
    let started = Instant::now();
    let mut copied = 0_usize;
    while started.elapsed() < time {
        to.copy_from_slice(std::hint::black_box(&from));
        std::hint::black_box(&mut to);
        copied += COPY_BYTES;
        yield_now().await;
    }
    copied as f64 / started.elapsed().as_secs_f64()
}

/// Returns incompressible bytes, which are the same in each run.
pub(super) fn noise(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    Rng::new(0).fill(&mut noise);
    noise
}

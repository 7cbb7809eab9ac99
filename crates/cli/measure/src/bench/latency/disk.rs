//! Samples raw fsync latency in the background, during the publishes.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use terminal::exit::{Failure, Outcome};
use traffic::histogram::LatencyHistogram;

use crate::bench::machine::FsyncSampler;

/// Interval between writes, long enough to add little disk load.
const EVERY: Duration = Duration::from_millis(10);

/// A thread that repeatedly writes and syncs 4 KiB until the probe is dropped.
#[derive(Debug)]
pub(super) struct DiskProbe {
    stop_sender: Option<Sender<()>>,
    thread: Option<JoinHandle<Outcome<LatencyHistogram>>>,
}

impl DiskProbe {
    pub(super) fn start(mut writes: FsyncSampler) -> Self {
        let (stop_sender, ended) = channel();
        let thread = spawn(move || {
            let mut times = LatencyHistogram::default();
            loop {
                times.note_paced(writes.sample()?, EVERY);
                if ended.recv_timeout(EVERY) != Err(RecvTimeoutError::Timeout) {
                    return Ok(times);
                }
            }
        });
        Self {
            stop_sender: Some(stop_sender),
            thread: Some(thread),
        }
    }

    /// Stops the thread and returns its samples. There is always at least one.
    pub(super) fn stop(mut self) -> Outcome<LatencyHistogram> {
        self.end()
            .unwrap_or_else(|| Err(Failure::failed("cannot measure the disk")))
    }

    fn end(&mut self) -> Option<Outcome<LatencyHistogram>> {
        drop(self.stop_sender.take());
        self.thread.take()?.join().ok()
    }
}

/// Joins the thread, so that its file is deleted.
impl Drop for DiskProbe {
    fn drop(&mut self) {
        drop(self.end());
    }
}

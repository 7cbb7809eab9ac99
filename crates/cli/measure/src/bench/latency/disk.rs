//! The disk alone, measured beside the publishes without delaying them.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use terminal::exit::{Failure, Outcome};

use crate::bench::machine::SmallWrites;
use crate::bench::report::Times;

/// Between two writes, so that they ask little of the disk.
const EVERY: Duration = Duration::from_millis(10);

/// Writes 4 KiB and syncs them, again and again, until it is dropped.
#[derive(Debug)]
pub(super) struct DiskProbe {
    /// Gone when the thread is to end.
    go_on: Option<Sender<()>>,
    thread: Option<JoinHandle<Outcome<Times>>>,
}

impl DiskProbe {
    /// Begins to measure, in a thread of its own.
    pub(super) fn start(mut writes: SmallWrites) -> Self {
        let (go_on, ended) = channel();
        let thread = spawn(move || {
            let mut times = Times::new();
            loop {
                times.note_paced(writes.sample()?, EVERY);
                if ended.recv_timeout(EVERY) != Err(RecvTimeoutError::Timeout) {
                    return Ok(times);
                }
            }
        });
        Self {
            go_on: Some(go_on),
            thread: Some(thread),
        }
    }

    /// Ends it: how long the writes took, at least one.
    pub(super) fn stop(mut self) -> Outcome<Times> {
        self.end()
            .unwrap_or_else(|| Err(Failure::failed("cannot measure the disk")))
    }

    fn end(&mut self) -> Option<Outcome<Times>> {
        drop(self.go_on.take());
        self.thread.take()?.join().ok()
    }
}

/// Its file is gone once the thread has ended.
impl Drop for DiskProbe {
    fn drop(&mut self) {
        drop(self.end());
    }
}

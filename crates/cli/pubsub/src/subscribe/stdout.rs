//! Writes standard output on a separate thread, so that a slow reader does not block heartbeats or signals.
//!
//! For a pipe, the kernel reports how many bytes are still unread.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use memchr::{memchr, memrchr};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use system::os::pipe::{pipe_capacity, unread_bytes};
use terminal::exit::{Exit, Failure, FailureContext as _, Outcome};
use terminal::output::Out;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::reader_probe::{ReaderActivity, probe};

/// Pipe writes up to `PIPE_BUF` are atomic, so no line is cut off when the command exits.
const ATOMIC_WRITE_BYTES: usize = rustix::pipe::PIPE_BUF;
const READ_CHECK_MIN: Duration = Duration::from_millis(1);
const READ_CHECK_MAX: Duration = Duration::from_millis(50);
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(4);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The interval between probes is at least this multiple of a probe's duration, which bounds the CPU use.
const PROBE_INTERVAL_FACTOR: u32 = 20;

/// A handle to standard output. Each topic has a clone, which waits only for its own lines.
#[derive(Debug, Clone)]
pub(super) struct StdoutWriter {
    chunks: mpsc::Sender<Vec<u8>>,
    written: watch::Receiver<WriteProgress>,
    /// The number of bytes queued by all clones.
    all_sent: Rc<Cell<u64>>,
    /// The byte position in standard output after this clone's last line.
    sent: u64,
    /// The value of `all_sent` at the time when the pipe's consumer was first seen to have read this clone's lines. If
    /// the consumer reads beyond that position, it has asked for more input, and so has finished those lines.
    next_read: Cell<Option<u64>>,
    pipe: Option<Arc<File>>,
}

#[derive(Debug, Default)]
struct WriteProgress {
    bytes: u64,
    failed: Option<Failure>,
}

impl StdoutWriter {
    pub(super) fn new() -> Outcome<Self> {
        let (file, is_pipe) = standard_output()?;
        let pipe = is_pipe.then(|| file.try_clone()).transpose();
        let pipe = pipe.while_doing("open standard output")?;
        // A capacity of one lets the next chunk be formatted while the previous one is written.
        let (chunks, to_write) = mpsc::channel(1);
        let (sender, written) = watch::channel(WriteProgress::default());
        std::thread::spawn(move || write(file, is_pipe, to_write, &sender));
        Ok(Self {
            chunks,
            written,
            all_sent: Rc::default(),
            sent: 0,
            next_read: Cell::new(None),
            pipe: pipe.map(Arc::new),
        })
    }

    pub(super) const fn is_pipe(&self) -> bool {
        self.pipe.is_some()
    }

    /// Queues the output that is buffered in `out`. Cancel safe: if the future is dropped, the output stays in `out`.
    pub(super) async fn queue_output(&mut self, out: &mut Out) -> Outcome {
        if out.kept().is_empty() {
            return Ok(());
        }
        let Ok(room) = self.chunks.reserve().await else {
            return self.failure();
        };
        let chunk = std::mem::take(out.kept());
        self.sent = self.all_sent.get() + chunk.len() as u64;
        self.all_sent.set(self.sent);
        self.next_read.set(None);
        room.send(chunk);
        Ok(())
    }

    pub(super) async fn written(&self) -> Outcome {
        let mut written = self.written.clone();
        let is_over = |now: &WriteProgress| now.bytes >= self.sent || now.failed.is_some();
        // `wait_for` fails only if the writer thread has exited, and `failure` then returns that thread's error.
        let _ = written.wait_for(is_over).await;
        self.failure()
    }

    /// Waits until this clone's lines are written. For a pipe, also waits until the consumer has read them.
    pub(super) async fn taken(&self) -> Outcome {
        self.written().await?;
        let begun = Instant::now();
        while !self.is_taken() {
            sleep((begun.elapsed() / 8).clamp(READ_CHECK_MIN, READ_CHECK_MAX)).await;
        }
        Ok(())
    }

    /// Returns whether this clone's lines are written and, for a pipe, also read by the consumer.
    pub(super) fn is_taken(&self) -> bool {
        let is_taken = self.taken_bytes() >= self.sent;
        if is_taken && self.next_read.get().is_none() {
            self.next_read.set(Some(self.all_sent.get()));
        }
        is_taken
    }

    fn taken_bytes(&self) -> u64 {
        // Load `written` before the unread count: a concurrent write then makes the result too low, never too high.
        let written = self.written.borrow().bytes;
        written.saturating_sub(self.unread())
    }

    /// Probes the activity of the pipe's reader. Returns `Unknown` while the reader has not read all of this clone's
    /// lines.
    pub(super) async fn reader_activity(&self) -> ReaderActivity {
        let Some(pipe) = self.pipe.clone().filter(|_| self.is_taken()) else {
            return ReaderActivity::Unknown;
        };
        if let Some(at) = self.next_read.get()
            && self.taken_bytes() > at
        {
            // The consumer has since read lines of another topic, so it has finished this topic's lines.
            return ReaderActivity::Waiting;
        }
        let probed = spawn_blocking(move || probe(&pipe).ok()).await;
        probed.ok().flatten().unwrap_or(ReaderActivity::Unknown)
    }

    /// Waits until the reader blocks on the pipe again. Never returns if that cannot be observed. The interval between
    /// probes grows with the time elapsed since `since`.
    pub(super) async fn until_reader_waits(&self, since: Instant) {
        loop {
            let begun = Instant::now();
            if self.reader_activity().await == ReaderActivity::Waiting {
                return;
            }
            let pause = (since.elapsed() / 8).clamp(PROBE_INTERVAL_MIN, PROBE_INTERVAL_MAX);
            sleep(pause.max(begun.elapsed() * PROBE_INTERVAL_FACTOR)).await;
        }
    }

    fn unread(&self) -> u64 {
        let unread = self.pipe.as_deref().map(unread_bytes);
        // If the kernel cannot report the number of unread bytes, treat all written bytes as read.
        unread.and_then(Result::ok).unwrap_or(0)
    }

    pub(super) fn failure(&self) -> Outcome {
        self.written.borrow().failed.clone().map_or(Ok(()), Err)
    }
}

/// Detects that standard output was closed, even while nothing is written.
#[derive(Debug, Clone)]
pub(super) struct CloseWatcher(watch::Receiver<bool>);

impl CloseWatcher {
    pub(super) fn new() -> Outcome<Self> {
        let (file, _) = standard_output()?;
        let (sender, gone) = watch::channel(false);
        std::thread::spawn(move || {
            // With no events requested, `poll` reports only hang-ups and errors. For a file it never returns.
            let mut other_end = [PollFd::new(&file, PollFlags::empty())];
            let seen = std::iter::repeat_with(|| poll(&mut other_end, None));
            if seen.into_iter().find(|seen| *seen != Err(Errno::INTR)) == Some(Ok(1)) {
                sender.send_replace(true);
            }
        });
        Ok(Self(gone))
    }

    pub(super) async fn gone(&self) {
        if self.0.clone().wait_for(|gone| *gone).await.is_err() {
            // The watcher thread has failed, so a closed output cannot be detected.
            std::future::pending::<()>().await;
        }
    }
}

pub(super) fn is_reader_gone(failure: &Failure) -> bool {
    failure.exit == Exit::Ok
}

fn standard_output() -> Outcome<(File, bool)> {
    let file = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    let file = file.while_doing("open standard output")?;
    let kind = file.metadata().while_doing("inspect standard output")?;
    Ok((file, kind.file_type().is_fifo()))
}

fn write(
    mut file: File,
    is_pipe: bool,
    mut chunks: mpsc::Receiver<Vec<u8>>,
    written: &watch::Sender<WriteProgress>,
) {
    while let Some(chunk) = chunks.blocking_recv() {
        let result = if is_pipe {
            write_lines(&mut file, &chunk)
        } else {
            file.write_all(&chunk)
        };
        let is_over = result.is_err();
        written.send_modify(|written| match result {
            Ok(()) => written.bytes += chunk.len() as u64,
            Err(error) => written.failed = Some(error.into()),
        });
        if is_over {
            return;
        }
    }
}

/// Writes all lines, in pieces of as many whole lines as fit into the pipe without blocking. A line that does not fit
/// is written alone.
fn write_lines(pipe: &mut File, mut lines: &[u8]) -> io::Result<()> {
    let size = pipe_capacity(pipe).unwrap_or(ATOMIC_WRITE_BYTES);
    while !lines.is_empty() {
        // Ignore errors. If a signal interrupts the poll, the following write blocks instead. If the pipe is closed,
        // the write fails.
        let _ = poll(&mut [PollFd::new(&*pipe, PollFlags::OUT)], None);
        let room = match unread_bytes(pipe).map(usize::try_from) {
            Ok(Ok(0)) => size,
            // A pipe's capacity is counted in pages, which may be half empty, so assume that the unread bytes take
            // twice their size.
            Ok(Ok(unread)) => size.saturating_sub(2 * (unread + ATOMIC_WRITE_BYTES)),
            _ => 0,
        };
        let room = room.max(ATOMIC_WRITE_BYTES);
        let piece;
        (piece, lines) = lines.split_at(whole_lines(lines, room));
        pipe.write_all(piece)?;
    }
    Ok(())
}

/// Returns the length of the whole lines that fit into `room`, or of the first line if none fits.
fn whole_lines(lines: &[u8], room: usize) -> usize {
    if lines.len() <= room {
        return lines.len();
    }
    let fitting = lines.get(..room).unwrap_or(lines);
    let end = memrchr(b'\n', fitting).or_else(|| memchr(b'\n', lines));
    end.map_or(lines.len(), |end| end + 1)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use rustix::pipe::pipe;

    use super::*;

    #[test]
    fn lines_are_written_whole() {
        let [short, long] = [100, 5000].map(|length| "x".repeat(length) + "\n");
        let cases = [
            (String::new(), 0),
            ([&*short, &short].concat(), 202),
            ([&*short, &long].concat(), 101),
            ([&*long, &short].concat(), 5001),
            (short.repeat(100), 4040),
            ("x".repeat(9000), 9000),
        ];
        for (text, expected) in cases {
            assert_eq!(whole_lines(text.as_bytes(), 4096), expected);
        }
    }

    #[test]
    fn a_pipe_gets_all_lines_however_its_reader_takes_them() {
        let line = |number: usize| format!("{number} {}\n", "x".repeat(number % 7000));
        let lines: String = (0..500).map(line).collect();
        for taken_at_once in [10, 5000, 1 << 20] {
            let (from, to) = pipe().unwrap();
            let to_write = lines.clone();
            let writer =
                std::thread::spawn(move || write_lines(&mut to.into(), to_write.as_bytes()));
            let mut from = File::from(from);
            let mut taken = Vec::new();
            let mut buffer = vec![0; taken_at_once];
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                taken.extend_from_slice(&buffer[..count]);
            }
            writer.join().unwrap().unwrap();
            assert!(taken == lines.as_bytes(), "{taken_at_once} bytes at once");
        }
    }
}

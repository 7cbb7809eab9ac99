//! Standard output, written by a thread of its own: a reader that takes its time holds up nothing else.
//!
//! Of a pipe the system says how much its reader has not taken yet.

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
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output::Out;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::pipe_reader::{Doing, look};

/// A pipe takes this much whole or not at all (`PIPE_BUF`), so no line is cut off when the command ends.
const WHOLE_BYTES: usize = rustix::pipe::PIPE_BUF;
/// First and longest pause between two looks at what the reader has taken.
const LOOK_FIRST: Duration = Duration::from_millis(1);
const LOOK_MAX: Duration = Duration::from_millis(50);
/// First and longest pause between two looks at what the reader does.
const WATCH_FIRST: Duration = Duration::from_millis(4);
const WATCH_MAX: Duration = Duration::from_secs(1);
/// The pause is this many times as long as a look takes, at least.
const WATCH_TIMES: u32 = 20;

/// The way to whatever reads the output. Each topic has a clone, which waits only for its own lines.
#[derive(Debug, Clone)]
pub(super) struct Outlet {
    chunks: mpsc::Sender<Vec<u8>>,
    written: watch::Receiver<Written>,
    /// Bytes that all clones have handed over.
    all_sent: Rc<Cell<u64>>,
    /// Where the last lines of this one end among those.
    sent: u64,
    /// `all_sent` when those lines were first seen taken. Later bytes cannot have been part of the same read.
    next_read: Cell<Option<u64>>,
    pipe: Option<Arc<File>>,
}

/// What the system has taken.
#[derive(Debug, Default)]
struct Written {
    bytes: u64,
    failed: Option<Failure>,
}

impl Outlet {
    pub(super) fn new() -> Outcome<Self> {
        let (file, is_pipe) = standard_output()?;
        let pipe = is_pipe
            .then(|| file.try_clone())
            .transpose()
            .while_doing("open standard output")?;
        // While one chunk is written, the next is made.
        let (chunks, to_write) = mpsc::channel(1);
        let (tell, written) = watch::channel(Written::default());
        std::thread::spawn(move || write(file, is_pipe, to_write, &tell));
        Ok(Self {
            chunks,
            written,
            all_sent: Rc::default(),
            sent: 0,
            next_read: Cell::new(None),
            pipe: pipe.map(Arc::new),
        })
    }

    /// Whether it is known how much the reader has taken.
    pub(super) const fn is_pipe(&self) -> bool {
        self.pipe.is_some()
    }

    /// Hands over what `out` has kept. May be dropped while it waits: then all of it is still there.
    pub(super) async fn pass_on(&mut self, out: &mut Out) -> Outcome {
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

    /// Returns when the system has everything.
    pub(super) async fn written(&self) -> Outcome {
        let mut written = self.written.clone();
        let is_over = |now: &Written| now.bytes >= self.sent || now.failed.is_some();
        // The thread ends only after it has told why.
        let _ = written.wait_for(is_over).await;
        self.failure()
    }

    /// Returns when the reader of a pipe has taken everything; otherwise when the system has.
    pub(super) async fn taken(&self) -> Outcome {
        self.written().await?;
        let begun = Instant::now();
        while !self.is_taken() {
            sleep((begun.elapsed() / 8).clamp(LOOK_FIRST, LOOK_MAX)).await;
        }
        Ok(())
    }

    /// Whether the reader has taken everything by now.
    pub(super) fn is_taken(&self) -> bool {
        let is_taken = self.taken_bytes() >= self.sent;
        if is_taken && self.next_read.get().is_none() {
            self.next_read.set(Some(self.all_sent.get()));
        }
        is_taken
    }

    fn taken_bytes(&self) -> u64 {
        // In this order, lines that are being written can only make it look as if less were taken.
        let written = self.written.borrow().bytes;
        written.saturating_sub(self.unread())
    }

    /// What the reader of a pipe does that has taken everything.
    pub(super) async fn doing(&self) -> Doing {
        let Some(pipe) = self.pipe.clone().filter(|_| self.is_taken()) else {
            return Doing::Unknown;
        };
        if self
            .next_read
            .get()
            .is_some_and(|at| self.taken_bytes() > at)
        {
            // It has come back for the lines of another topic.
            return Doing::Asks;
        }
        let looked = spawn_blocking(move || look(&pipe)).await;
        looked.ok().and_then(Result::ok).unwrap_or(Doing::Unknown)
    }

    /// Returns when the reader, which has held the last messages since then, asks for more. Never, if that cannot be seen.
    pub(super) async fn asked_for_more(&self, since: Instant) {
        loop {
            let begun = Instant::now();
            if self.doing().await == Doing::Asks {
                return;
            }
            let pause = (since.elapsed() / 8).clamp(WATCH_FIRST, WATCH_MAX);
            sleep(pause.max(begun.elapsed() * WATCH_TIMES)).await;
        }
    }

    fn unread(&self) -> u64 {
        let unread = self.pipe.as_deref().map(unread_bytes);
        // A system that cannot say so has taken it, as far as anybody knows.
        unread.and_then(Result::ok).unwrap_or(0)
    }

    /// What kept the last lines from being written.
    pub(super) fn failure(&self) -> Outcome {
        match &self.written.borrow().failed {
            Some(failure) => Err(failure.clone()),
            None => Ok(()),
        }
    }
}

/// Notices that the reader has gone, also while there is nothing to write.
#[derive(Debug, Clone)]
pub(super) struct Reader(watch::Receiver<bool>);

impl Reader {
    pub(super) fn new() -> Outcome<Self> {
        let (file, _) = standard_output()?;
        let (tell, gone) = watch::channel(false);
        std::thread::spawn(move || {
            // Asked for no event, the system reports only that the other end is closed. A file has no other end.
            let mut other_end = [PollFd::new(&file, PollFlags::empty())];
            let seen = std::iter::repeat_with(|| poll(&mut other_end, None));
            if seen.into_iter().find(|seen| *seen != Err(Errno::INTR)) == Some(Ok(1)) {
                tell.send_replace(true);
            }
        });
        Ok(Self(gone))
    }

    /// Returns when nobody reads any more.
    pub(super) async fn gone(&self) {
        if self.0.clone().wait_for(|gone| *gone).await.is_err() {
            // Nobody will ever know.
            std::future::pending::<()>().await;
        }
    }
}

/// Whether a command ended because nobody reads its output any more.
pub(super) fn is_reader_gone(failure: &Failure) -> bool {
    failure.exit == Exit::Ok
}

/// Standard output past the library's own buffer, and whether it is a pipe.
fn standard_output() -> Outcome<(File, bool)> {
    let file = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    let file = file.while_doing("open standard output")?;
    let kind = file.metadata().while_doing("look at standard output")?;
    Ok((file, kind.file_type().is_fifo()))
}

fn write(
    mut file: File,
    is_pipe: bool,
    mut chunks: mpsc::Receiver<Vec<u8>>,
    written: &watch::Sender<Written>,
) {
    while let Some(chunk) = chunks.blocking_recv() {
        let result = match is_pipe {
            true => write_lines(&mut file, &chunk),
            false => file.write_all(&chunk),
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

/// Writes whole lines at a time, as many as the pipe takes at once. A longer one goes alone.
fn write_lines(pipe: &mut File, mut lines: &[u8]) -> io::Result<()> {
    let size = pipe_capacity(pipe).unwrap_or(WHOLE_BYTES);
    while !lines.is_empty() {
        // Asked again after a signal, or if the reader has gone: the write then says so.
        let _ = poll(&mut [PollFd::new(&*pipe, PollFlags::OUT)], None);
        let room = match unread_bytes(pipe).map(usize::try_from) {
            Ok(Ok(0)) => size,
            // It stores pages, and those may be only half full.
            Ok(Ok(unread)) => size.saturating_sub(2 * (unread + WHOLE_BYTES)),
            _ => 0,
        };
        let room = room.max(WHOLE_BYTES);
        let piece;
        (piece, lines) = lines.split_at(whole_lines(lines, room));
        pipe.write_all(piece)?;
    }
    Ok(())
}

/// The length of the lines that fit into `room`, or else of the first.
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
            let (mut from, mut taken) = (File::from(from), Vec::new());
            let mut buffer = vec![0; taken_at_once];
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                taken.extend_from_slice(&buffer[..count]);
            }
            writer.join().unwrap().unwrap();
            assert!(taken == lines.as_bytes(), "{taken_at_once} bytes at once");
        }
    }
}

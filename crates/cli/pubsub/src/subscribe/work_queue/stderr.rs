//! Forwards a command's standard error, and keeps its last bytes as the reason for a failure.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::time::Duration;

use model::limits::REASON_BYTES_MAX;
use tokio::sync::watch;
use tokio::time::timeout;

/// The number of bytes that are kept. It leaves room for the exit code within the size limit of a reason.
const TAIL_BYTES: usize = REASON_BYTES_MAX - 32;
/// The wait for the end of the output. A process that the command left in the background may keep the pipe open.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct StderrTail(watch::Receiver<Vec<u8>>);

impl StderrTail {
    /// Starts forwarding. Also returns the write end of the pipe, which becomes the command's standard error.
    pub(super) fn start() -> io::Result<(Self, PipeWriter)> {
        let (from, to) = io::pipe()?;
        let (sender, tail) = watch::channel(Vec::new());
        std::thread::Builder::new().spawn(move || copy(from, &sender))?;
        Ok((Self(tail), to))
    }

    pub(super) async fn finish(mut self) -> String {
        let closed = async { while self.0.changed().await.is_ok() {} };
        let _ = timeout(CLOSE_TIMEOUT, closed).await;
        text(&self.0.borrow())
    }
}

fn copy(mut from: PipeReader, tail: &watch::Sender<Vec<u8>>) {
    let mut buffer = [0; 8192];
    loop {
        let (bytes, _) = match from.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => return,
            Ok(count) => buffer.split_at(count),
        };
        tail.send_modify(|tail| {
            tail.extend_from_slice(bytes);
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
        });
        // A closed standard error must not fail the command.
        let _ = io::stderr().write_all(bytes);
    }
}

/// Decodes the kept bytes. They may begin in the middle of a character, and replacement characters may make the text longer.
fn text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let start = text.ceil_char_boundary(text.len().saturating_sub(TAIL_BYTES));
    let (_, tail) = text.split_at(start);
    let tail = tail.trim_start_matches(char::REPLACEMENT_CHARACTER);
    tail.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_of_stderr_is_trimmed_and_has_no_leading_invalid_bytes() {
        assert_eq!(text(b"\xbc no such user\n"), "no such user");
        let invalid = [b"a".as_slice(), &[0xff; TAIL_BYTES - 4], b"end"].concat();
        assert_eq!(text(&invalid), "end");
    }
}

//! Distinguishes clients that half-close after their request from clients that have disconnected.
//!
//! Both cases look like the end of the input. Only a write reveals the difference, because a closed socket responds
//! with a TCP reset. So if the response takes long, the client is sent its first byte early, which is the same in every
//! response. Event streams send a heartbeat instead. This way an abandoned long poll soon stops counting against the
//! connection limit.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use listener::Stream;
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

use crate::connection::{Connection, Phase};

/// The start of `HTTP/1.1`.
const FIRST_BYTE: &[u8] = b"H";
/// Time that the response may take before the client is probed.
const PROBE_DELAY: Duration = Duration::from_millis(500);
/// Bounds of the exponential backoff between checks for a TCP reset.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(50);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// The time after the probe within which a reset is expected: a slow round trip.
const RESET_TIMEOUT: Duration = Duration::from_millis(300);

/// The probe of a half-closed connection; `None` until the client closes its sending side.
#[derive(Default)]
pub(crate) struct HalfCloseDetector(Option<Box<Probe>>);

struct Probe {
    timer: Pin<Box<Sleep>>,
    pause: Duration,
    sent_at: Option<Instant>,
    /// True from the probe until hyper writes the byte that the probe has already sent.
    is_byte_ahead: bool,
}

impl HalfCloseDetector {
    /// Returns an error once the client is known to have disconnected. Call it during a request, after flushing all
    /// output.
    pub(crate) fn poll_gone(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut Stream,
        connection: &Connection,
    ) -> Poll<io::Error> {
        let probe = match &mut self.0 {
            Some(probe) => probe,
            None => {
                if let Err(error) = ready!(stream.poll_end(cx)) {
                    return Poll::Ready(error);
                }
                connection.half_closed.notify_one();
                self.0.insert(Box::new(Probe {
                    timer: Box::pin(tokio::time::sleep(PROBE_DELAY)),
                    pause: CHECK_INTERVAL_MIN,
                    sent_at: None,
                    is_byte_ahead: false,
                }))
            }
        };

        loop {
            ready!(probe.timer.as_mut().poll(cx));
            // The only possible socket error at this point is a reset.
            if let Some(Ok(Some(error)) | Err(error)) = stream.tcp().map(TcpStream::take_error) {
                return Poll::Ready(error);
            }

            let awaits_response = matches!(connection.phase(), Phase::Serving | Phase::Waiting);
            match probe.sent_at {
                None if awaits_response => {
                    if let Err(error) = probe.send(cx, stream) {
                        return Poll::Ready(error);
                    }
                }
                Some(at) if at.elapsed() >= RESET_TIMEOUT => connection.still_reading.notify_one(),
                _ => {}
            }

            probe.timer.as_mut().reset(Instant::now() + probe.pause);
            probe.pause = (probe.pause * 2).min(CHECK_INTERVAL_MAX);
        }
    }

    /// Returns the number of bytes to skip in the next write, because the probe has sent them.
    pub(crate) fn take_sent_ahead(&mut self) -> Option<usize> {
        let probe = self.0.as_mut()?;
        std::mem::take(&mut probe.is_byte_ahead).then_some(FIRST_BYTE.len())
    }
}

impl Probe {
    fn send(&mut self, cx: &mut Context<'_>, stream: &mut Stream) -> io::Result<()> {
        self.sent_at = Some(Instant::now());
        // A blocked write is fine: it means that an earlier response is still unread, and that response serves as the
        // probe.
        let written = stream.poll_write_untimed(cx, FIRST_BYTE)?;
        self.is_byte_ahead = matches!(written, Poll::Ready(1));
        Ok(())
    }
}

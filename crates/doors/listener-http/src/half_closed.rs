//! Distinguishes clients that half-close after their request from clients that have disconnected.
//!
//! Both cases look like the end of the input. Only a write reveals the difference, because a closed socket responds
//! with a TCP reset. So if the response takes long, the client is sent `100 Continue`, which HTTP/1.1 clients must
//! ignore (RFC 9110, section 15.2). Event streams send a heartbeat instead. This way an abandoned long poll soon stops
//! counting against the connection limit.

use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use listener::Stream;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

use crate::connection::{Connection, Phase};

const INTERIM: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
/// Time that the response may take before the client is probed.
const PROBE_DELAY: Duration = Duration::from_millis(500);
/// Bounds of the exponential backoff between checks for a TCP reset.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(50);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// TCP keepalive interval for HTTP/1.0 clients, which cannot be sent an interim response. Detection is slower: their
/// kernel keeps acknowledging for about a minute after the socket is closed.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The probe of a half-closed connection; `None` until the client closes its sending side.
#[derive(Default)]
pub(crate) struct HalfCloseDetector(Option<Box<Probe>>);

struct Probe {
    timer: Pin<Box<Sleep>>,
    pause: Duration,
    is_sent: bool,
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
                    is_sent: false,
                }))
            }
        };

        loop {
            ready!(probe.timer.as_mut().poll(cx));
            // The only possible socket error at this point is a reset.
            if let Some(Ok(Some(error)) | Err(error)) = stream.tcp().map(TcpStream::take_error) {
                return Poll::Ready(error);
            }

            if matches!(connection.phase(), Phase::Serving | Phase::Waiting)
                && !std::mem::replace(&mut probe.is_sent, true)
                && let Err(error) =
                    send_probe(cx, stream, connection.is_http_10.load(Ordering::Acquire))
            {
                return Poll::Ready(error);
            }

            probe.timer.as_mut().reset(Instant::now() + probe.pause);
            probe.pause = (probe.pause * 2).min(CHECK_INTERVAL_MAX);
        }
    }
}

/// Sends a probe that a connected client ignores.
fn send_probe(cx: &mut Context<'_>, stream: &mut Stream, is_http_10: bool) -> io::Result<()> {
    if is_http_10 {
        let keepalive = TcpKeepalive::new()
            .with_time(KEEPALIVE)
            .with_interval(KEEPALIVE);
        let enable = |tcp| SockRef::from(tcp).set_tcp_keepalive(&keepalive);
        return stream.tcp().map_or(Ok(()), enable);
    }
    match stream.poll_write_untimed(cx, INTERIM)? {
        Poll::Ready(written) if written < INTERIM.len() => Err(io::ErrorKind::WriteZero.into()),
        // A blocked write is fine: it means that an earlier response is still unread, and that response serves as the
        // probe.
        _ => Ok(()),
    }
}

//! Clients that close their sending side once they have asked, and wait for the answer.
//!
//! The end of what a client sends looks the same if the client is gone. Only something that is sent to it tells: for a
//! closed socket, its machine answers with a reset. An answer that comes at once is all that is needed.
//! While a client waits for longer, it is sent `100 Continue`, which every client of HTTP/1.1 passes over (RFC 9110, section
//! 15.2). A stream sends a heartbeat. So a long poll whose client is gone holds its slot for a moment only.

use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use listener::Stream;
use socket2::{SockRef, TcpKeepalive};
use tokio::time::{Instant, Sleep};

use crate::connection::{Connection, Phase};

const INTERIM: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
/// An answer that comes within this time needs no interim one.
const PROMPT: Duration = Duration::from_millis(500);
/// The first and the longest pause between two looks whether there was a reset.
const LOOK_MIN: Duration = Duration::from_millis(50);
const LOOK_MAX: Duration = Duration::from_secs(5);
/// A client of HTTP/1.0 is asked by its system only, which knows for a minute longer than the client is there.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// Whether a client has closed its sending side, and what is known of it since.
#[derive(Default)]
pub(crate) struct HalfClosed(Option<Box<Since>>);

struct Since {
    /// Until the next look.
    timer: Pin<Box<Sleep>>,
    pause: Duration,
    is_asked: bool,
}

impl HalfClosed {
    /// Why the client is gone, once that is known. To be asked while a request is served, when all that there is to send was
    /// sent.
    pub(crate) fn poll_gone(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut Stream,
        connection: &Connection,
    ) -> Poll<io::Error> {
        let since = match &mut self.0 {
            Some(since) => since,
            None => {
                if let Err(error) = ready!(stream.poll_end(cx)) {
                    return Poll::Ready(error);
                }
                connection.half_closed.notify_one();
                self.0.insert(Box::new(Since {
                    timer: Box::pin(tokio::time::sleep(PROMPT)),
                    pause: LOOK_MIN,
                    is_asked: false,
                }))
            }
        };
        loop {
            ready!(since.timer.as_mut().poll(cx));
            // A reset is all that can go wrong now.
            if let Ok(Some(error)) | Err(error) = stream.tcp().take_error() {
                return Poll::Ready(error);
            }
            if matches!(connection.phase(), Phase::Serving | Phase::Waiting)
                && !std::mem::replace(&mut since.is_asked, true)
                && let Err(error) = ask(cx, stream, connection.is_old.load(Ordering::Acquire))
            {
                return Poll::Ready(error);
            }
            since.timer.as_mut().reset(Instant::now() + since.pause);
            since.pause = (since.pause * 2).min(LOOK_MAX);
        }
    }
}

/// Sends something that changes nothing for a client that is there.
fn ask(cx: &mut Context<'_>, stream: &mut Stream, is_old: bool) -> io::Result<()> {
    if is_old {
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE);
        return SockRef::from(stream.tcp()).set_tcp_keepalive(&keepalive.with_interval(KEEPALIVE));
    }
    match stream.poll_write_untimed(cx, INTERIM)? {
        Poll::Ready(written) if written < INTERIM.len() => Err(io::ErrorKind::WriteZero.into()),
        // If it is not sent, the client has yet to take an earlier answer.
        _ => Ok(()),
    }
}

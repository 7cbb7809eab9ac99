//! The accept loop. It survives a shortage of file descriptors, and answers health checks beyond the limit of connections.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::Either;
use model::limits::HTTP_CONNECTIONS_RESERVED;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::transport::Transport;
use crate::{Connection, LimitError, Limits, Service, Stream, Tls};

/// Pause after an accept that failed for lack of a resource.
const BACK_OFF: Duration = Duration::from_millis(50);
/// Connections refused before the loop tries again to get a descriptor.
const REFUSED_AT_ONCE_MAX: usize = 32;
/// Timeout for the TLS handshake of a connection beyond the limit.
const OVER_LIMIT_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// "Too many open files", of the process and of the system: the same on every Unix.
const EMFILE: i32 = 24;
const ENFILE: i32 = 23;

/// A limited set of client connections. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Listener(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limits: Limits,
    tls: Option<Tls>,
    slots: Arc<Semaphore>,
    /// For connections beyond the limit, which may only send a health check.
    reserve: Arc<Semaphore>,
    closing: watch::Sender<bool>,
    cut_off: AtomicU64,
    certificates_refused: AtomicU64,
}

/// Why an accept failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    /// The client is gone already; nothing is wrong here.
    OneClient,
    /// There is no file descriptor left.
    Descriptors,
    /// The system lacks something else.
    Node,
}

impl Listener {
    /// A listener without connections.
    pub fn new(limits: Limits, tls: Option<Tls>) -> Self {
        Self(Arc::new(Shared {
            limits,
            tls,
            slots: Arc::new(Semaphore::new(limits.connections_max)),
            reserve: Arc::new(Semaphore::new(HTTP_CONNECTIONS_RESERVED)),
            closing: watch::Sender::new(false),
            cut_off: AtomicU64::new(0),
            certificates_refused: AtomicU64::new(0),
        }))
    }

    /// Accepts connections until the future is dropped. Each runs in its own task.
    pub async fn accept(&self, port: &TcpListener, service: Arc<impl Service>) {
        let mut spare = spare_descriptor();
        loop {
            if service.lifetime_max().is_some() {
                drop(self.0.slots.acquire().await);
            }
            match port.accept().await {
                Ok((tcp, client)) => self.admit(tcp, client, Arc::clone(&service)),
                Err(error) => recover(&error, port, &*service, &mut spare).await,
            }
        }
    }

    /// Tells all connections to finish, and waits for them within the drain timeout.
    pub async fn close(&self) {
        self.0.closing.send_replace(true);
        let all = u32::try_from(self.limits().connections_max).unwrap_or(u32::MAX);
        let drained = timeout(self.limits().drain_timeout, self.0.slots.acquire_many(all));
        if drained.await.is_err() {
            let left = self.connections();
            tracing::warn!(left, "connections did not end in time and are cut");
        }
    }

    /// Returns once the listener is closing.
    pub async fn closing(&self) {
        // The sender lives as long as `self`.
        let _ = self.0.closing.subscribe().wait_for(|it| *it).await;
    }

    pub fn is_closing(&self) -> bool {
        *self.0.closing.borrow()
    }

    /// Its limits.
    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// Its certificates, if it has any.
    pub fn tls(&self) -> Option<&Tls> {
        self.0.tls.as_ref()
    }

    /// Connections that are open now.
    pub fn connections(&self) -> u64 {
        (self.limits().connections_max - self.0.slots.available_permits()) as u64
    }

    /// Clients that were disconnected because they did not take their answers.
    pub fn clients_cut_off(&self) -> u64 {
        self.0.cut_off.load(Ordering::Relaxed)
    }

    /// Returns how many handshakes have failed because of the client's certificate.
    pub fn certificates_refused(&self) -> u64 {
        self.0.certificates_refused.load(Ordering::Relaxed)
    }

    pub(crate) fn count_refused_certificate(&self) {
        self.0.certificates_refused.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_cut_off(&self) {
        self.0.cut_off.fetch_add(1, Ordering::Relaxed);
    }

    fn admit(&self, tcp: TcpStream, client: SocketAddr, service: Arc<impl Service>) {
        let full = LimitError::Connections(self.limits().connections_max);
        if let Ok(slot) = Arc::clone(&self.0.slots).try_acquire_owned() {
            let lifetime = service.lifetime_max();
            // Boxed, because a task keeps the size of its largest step for as long as the connection lives.
            let opening =
                Box::pin(
                    self.clone()
                        .open(tcp, client, slot, self.limits().header_timeout),
                );
            let served = async move {
                let Some((stream, connection)) = opening.await else {
                    return;
                };
                dispatch(service, stream, connection).await;
            };
            match lifetime {
                None => drop(tokio::spawn(served)),
                Some(lifetime) => drop(tokio::spawn(timeout(lifetime, served))),
            }
        } else if let Ok(slot) = Arc::clone(&self.0.reserve).try_acquire_owned() {
            let time = OVER_LIMIT_HANDSHAKE_TIMEOUT.min(self.limits().header_timeout);
            let opening = self.clone().open(tcp, client, slot, time);
            tokio::spawn(async move {
                if let Some((stream, connection)) = opening.await {
                    service.refuse(stream, connection, full).await;
                }
            });
        } else {
            refuse(&tcp, &*service, full);
        }
    }

    /// Performs the TLS handshake, if the client starts one. Returns `None` if it fails or times out, or the listener closes.
    async fn open(
        self,
        tcp: TcpStream,
        client: SocketAddr,
        slot: OwnedSemaphorePermit,
        handshake_timeout: Duration,
    ) -> Option<(Stream, Connection)> {
        // A failure only delays small responses.
        let _ = tcp.set_nodelay(true);
        let transport = match self.tls() {
            None => Transport::Plain(tcp),
            Some(tls) => tokio::select! {
                biased;
                accepted = Box::pin(timeout(handshake_timeout, Transport::accept(tcp, tls, &self))) => accepted.ok()?.ok()?,
                () = self.closing() => return None,
            },
        };
        let connection = Connection {
            listener: self.clone(),
            client,
            is_encrypted: transport.is_encrypted(),
            certificate: transport.certificate(),
            _slot: slot,
        };
        Some((Stream::new(transport, self), connection))
    }
}

/// Serves a connection, or refuses it if it lacks required TLS. An `async fn` would keep the arguments in the task.
fn dispatch(
    service: Arc<impl Service>,
    stream: Stream,
    connection: Connection,
) -> impl Future<Output = ()> {
    match connection.lacks_required_tls() {
        true => Either::Left(Box::pin(service.refuse(
            stream,
            connection,
            LimitError::PlainText,
        ))),
        false => Either::Right(service.serve(stream, connection)),
    }
}

async fn recover(
    error: &io::Error,
    port: &TcpListener,
    service: &impl Service,
    spare: &mut Option<File>,
) {
    match trouble(error) {
        Trouble::OneClient => {
            tracing::debug!(%error, "a client gave up before it was accepted");
            tokio::task::yield_now().await;
        }
        Trouble::Node => {
            // Memory, mostly. The next accept would fail the same way at once.
            tracing::warn!(%error, "accept failed");
            sleep(BACK_OFF).await;
        }
        Trouble::Descriptors => {
            tracing::warn!(%error, "no file descriptor left for a connection");
            if spare.take().is_none() || refuse_queued(port, service).await == 0 {
                sleep(BACK_OFF).await;
            }
            *spare = spare_descriptor();
        }
    }
}

/// A descriptor to give up when there is no other, so that queued clients can be refused instead of left hanging.
fn spare_descriptor() -> Option<File> {
    File::open("/dev/null").ok()
}

/// Refuses queued connections one after the other, and gives their number.
async fn refuse_queued(port: &TcpListener, service: &impl Service) -> usize {
    for count in 0..REFUSED_AT_ONCE_MAX {
        match timeout(BACK_OFF, port.accept()).await {
            Ok(Ok((stream, _))) => refuse(&stream, service, LimitError::Descriptors),
            _ => return count,
        }
    }
    REFUSED_AT_ONCE_MAX
}

/// Best effort, before anything is read. It bypasses the runtime, which does not know yet that the socket is writable.
fn refuse(stream: &TcpStream, service: &impl Service, why: LimitError) {
    let _ = SockRef::from(stream).send(&service.refusal(why));
}

fn trouble(error: &io::Error) -> Trouble {
    use io::ErrorKind::{
        ConnectionAborted, ConnectionRefused, ConnectionReset, HostUnreachable, Interrupted,
        NetworkDown, NetworkUnreachable, TimedOut,
    };
    match (error.raw_os_error(), error.kind()) {
        (Some(EMFILE | ENFILE), _) => Trouble::Descriptors,
        // Linux passes on what the network said of the connection that was waiting (accept(2)).
        (
            _,
            ConnectionAborted | ConnectionRefused | ConnectionReset | HostUnreachable | Interrupted
            | NetworkDown | NetworkUnreachable | TimedOut,
        ) => Trouble::OneClient,
        _ => Trouble::Node,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_is_gone_lets_the_next_accept_follow_at_once() {
        const ENOMEM: i32 = 12;
        let cases = [
            (
                io::Error::from(io::ErrorKind::ConnectionAborted),
                Trouble::OneClient,
            ),
            (
                io::Error::from(io::ErrorKind::NetworkDown),
                Trouble::OneClient,
            ),
            (io::Error::from_raw_os_error(EMFILE), Trouble::Descriptors),
            (io::Error::from_raw_os_error(ENFILE), Trouble::Descriptors),
            (io::Error::from_raw_os_error(ENOMEM), Trouble::Node),
            (io::Error::other("?"), Trouble::Node),
        ];
        for (error, expected) in cases {
            assert_eq!(trouble(&error), expected, "{error}");
        }
    }
}

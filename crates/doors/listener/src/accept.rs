//! The accept loop, the connection limit and graceful shutdown. The loop survives a shortage of file descriptors.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::Either;
use quota::{Budget, Quota, QuotaHolding, Shortage, Tenant};
use system::panics::contain;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::log_limit::LogLimit;
use crate::refusal::ConnectionRejecter;
use crate::registry::{Activity, Registry};
use crate::slots::{ConnectionSlot, ConnectionSlots, SlotKind};
use crate::transport::Transport;
use crate::{ClientKinds, Connection, LimitError, Limits, Service, Stream, Tls, TransportOptions};

const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Maximum number of queued connections to refuse before the loop reopens its spare descriptor.
const REFUSED_AT_ONCE_MAX: usize = 32;
/// Timeout for the TLS handshake of a connection beyond the limit.
const OVER_LIMIT_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// The errno values for "too many open files" in the process and in the system. They are the same on every Unix.
const EMFILE: i32 = 24;
const ENFILE: i32 = 23;

/// The listener for client connections on one or more ports. All its connections share the same limits and shut down
/// together. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Listener(Arc<ListenerState>);

#[derive(Debug)]
struct ListenerState {
    limits: Limits,
    transport: TransportOptions,
    slots: Arc<ConnectionSlots>,
    registry: Registry,
    started: Instant,
    closing: watch::Sender<bool>,
    cut_off: AtomicU64,
    certificates_refused: AtomicU64,
    /// Limits the log lines about refused PROXY headers: a misconfigured proxy sends one for every client and health check.
    refused_headers: LogLimit,
    failed_handshakes: LogLimit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AcceptFailure {
    /// The client disconnected before its connection was accepted.
    ClientGone,
    Descriptors,
    OtherResource,
}

impl Listener {
    pub fn new(limits: Limits, tls: Option<Tls>) -> Self {
        let transport = TransportOptions {
            tls,
            ..TransportOptions::default()
        };
        Self::with_transport(limits, transport)
    }

    pub fn with_transport(limits: Limits, transport: TransportOptions) -> Self {
        Self(Arc::new(ListenerState {
            limits,
            transport,
            slots: ConnectionSlots::new(&limits),
            registry: Registry::default(),
            started: Instant::now(),
            closing: watch::Sender::new(false),
            cut_off: AtomicU64::new(0),
            certificates_refused: AtomicU64::new(0),
            refused_headers: LogLimit::new(1),
            failed_handshakes: LogLimit::new(30),
        }))
    }

    /// Accepts connections until the future is dropped. Each runs in its own task.
    pub async fn accept(&self, port: &TcpListener, service: Arc<impl Service>) {
        let mut spare = spare_descriptor();
        let mut refuser = ConnectionRejecter::new();
        loop {
            if service.lifetime_max().is_some() {
                self.0.slots.until_ordinary_is_free().await;
            }
            match next_connection(port).await {
                Ok((tcp, client)) => {
                    let admitted = self.admit(Transport::Plain(tcp), client, Arc::clone(&service));
                    if let Err((Transport::Plain(tcp), why)) = admitted {
                        refuser.refuse(tcp, &*service, why).await;
                    }
                }
                Err(error) => recover(&error, port, &*service, &mut spare, &mut refuser).await,
            }
        }
    }

    /// Opens an in-memory connection, as if a client on this machine had connected to `address` without TLS.
    ///
    /// It is meant for tests with tokio's paused clock. That clock skips ahead whenever all tasks are idle, which
    /// happens while bytes are in transit in a real socket, but not while they are in this pipe.
    #[cfg(feature = "testing")]
    pub fn connect_in_memory(
        &self,
        address: SocketAddr,
        service: Arc<impl Service>,
    ) -> tokio::io::DuplexStream {
        /// Roughly the size of a socket's buffers.
        const PIPE_BYTES: usize = 256 * 1024;
        let (client_end, own_end) = tokio::io::duplex(PIPE_BYTES);
        let pipe = Box::new((tokio::io::BufReader::new(own_end), address));
        let client = (std::net::Ipv4Addr::LOCALHOST, u16::MAX).into();
        // If not even a reserve slot is free, the pipe is dropped, which closes it.
        drop(self.admit(Transport::Memory(pipe), client, service));
        client_end
    }

    /// Signals shutdown to all connections, and waits up to the drain timeout for them to end.
    pub async fn close(&self) {
        self.0.closing.send_replace(true);
        let drained = timeout(
            self.limits().drain_timeout,
            self.0.slots.until_no_connections(),
        );
        if drained.await.is_err() {
            let left = self.connections();
            tracing::warn!(
                left,
                "closing client connections that did not finish within the drain timeout"
            );
        }
    }

    pub async fn closing(&self) {
        // The wait cannot fail, because the channel's sender lives as long as `self`.
        let _ = self.0.closing.subscribe().wait_for(|it| *it).await;
    }

    pub fn is_closing(&self) -> bool {
        *self.0.closing.borrow()
    }

    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    pub fn tls(&self) -> Option<&Tls> {
        self.0.transport.tls.as_ref()
    }

    /// Returns true if at least one proxy is allowed to send a PROXY protocol header.
    pub fn has_proxies(&self) -> bool {
        !self.0.transport.proxies.is_empty()
    }

    pub(crate) fn transport_options(&self) -> &TransportOptions {
        &self.0.transport
    }

    pub fn connections(&self) -> u64 {
        self.0.slots.connections() as u64
    }

    /// Returns the usage and the limit of MQTT connections if `is_mqtt` is true, and of all other connections if not.
    pub fn connection_budget(&self, is_mqtt: bool) -> Budget {
        self.0.slots.budget(is_mqtt)
    }

    /// Counts a connection and its bytes towards the quotas of the user who has logged in. Fails if that user may not
    /// open another connection.
    pub fn assign(&self, connection: &Activity, tenant: Tenant) -> Result<(), Shortage> {
        let mut budget = self.connection_budget(connection.is_mqtt.load(Ordering::Relaxed));
        // The budget's usage already includes this connection, so subtract it to avoid counting it twice.
        budget.release(1);
        QuotaHolding::acquire(tenant, Quota::Connections, budget)
            .map(|it| connection.set_holding(it))
    }

    pub fn activities(&self) -> Vec<Arc<Activity>> {
        self.0.registry.all()
    }

    pub(crate) fn forget(&self, activity: &Activity) {
        self.0.registry.remove(activity);
    }

    /// Returns the number of clients that were disconnected for reading too slowly.
    pub fn clients_cut_off(&self) -> u64 {
        self.0.cut_off.load(Ordering::Relaxed)
    }

    /// Returns the number of TLS handshakes that failed because of the client certificate.
    pub fn certificates_refused(&self) -> u64 {
        self.0.certificates_refused.load(Ordering::Relaxed)
    }

    pub(crate) fn count_refused_certificate(&self) {
        self.0.certificates_refused.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn refused_headers(&self) -> &LogLimit {
        &self.0.refused_headers
    }

    pub(crate) fn failed_handshakes(&self) -> &LogLimit {
        &self.0.failed_handshakes
    }

    /// Logs that a client has tried TLS, which this listener does not offer. The client sees only a failed handshake.
    pub fn report_unexpected_tls(&self, client: SocketAddr) {
        if self.failed_handshakes().admit() {
            tracing::info!(%client, "a client tried TLS, but this node has no --tls-cert; use http:// instead of https://");
        }
    }

    pub(crate) fn count_cut_off(&self) {
        self.0.cut_off.fetch_add(1, Ordering::Relaxed);
    }

    /// Takes a connection slot and starts the connection's task. Beyond the connection limit, the task runs in a
    /// reserve slot and calls `Service::refuse`. If no reserve slot is free either, returns the socket.
    fn admit(
        &self,
        transport: Transport,
        client: SocketAddr,
        service: Arc<impl Service>,
    ) -> Result<(), (Transport, LimitError)> {
        let slots = &self.0.slots;
        let limits = self.limits();
        let ordinary = || slots.take(SlotKind::Ordinary);
        let mqtt = || slots.take(SlotKind::Mqtt);
        let clients = service.clients();
        let (slot, connections_max) = match clients {
            ClientKinds::Ordinary => (ordinary(), limits.connections_max),
            ClientKinds::Mqtt => (mqtt(), limits.mqtt_connections_max),
            ClientKinds::Mixed => (ordinary().or_else(mqtt), limits.connections_max),
        };

        let full = LimitError::Connections(connections_max);
        if let Some(slot) = slot {
            let lifetime = service.lifetime_max();
            // Box the TLS handshake's future. Otherwise the task would keep its memory for as long as the connection
            // lives.
            let opening = Box::pin(self.clone().open(
                transport,
                client,
                clients,
                slot,
                limits.header_timeout,
            ));
            let served = async move {
                let Some((stream, connection)) = opening.await else {
                    return;
                };
                dispatch(service, stream, connection).await;
            };
            match lifetime {
                None => drop(tasks::spawn(contain(served))),
                Some(lifetime) => drop(tokio::spawn(contain(timeout(lifetime, served)))),
            }
        } else if let Some(slot) = slots.take(SlotKind::Reserve) {
            let time = OVER_LIMIT_HANDSHAKE_TIMEOUT.min(self.limits().header_timeout);
            let opening = self.clone().open(transport, client, clients, slot, time);
            tasks::spawn(contain(async move {
                if let Some((stream, connection)) = opening.await {
                    service.refuse(stream, connection, full).await;
                }
            }));
        } else {
            return Err((transport, full));
        }

        Ok(())
    }

    /// Reads a proxy's header and performs the TLS handshake. Returns `None` if that fails or times out, or the listener closes.
    async fn open(
        self,
        transport: Transport,
        mut client: SocketAddr,
        clients: ClientKinds,
        slot: ConnectionSlot,
        handshake_timeout: Duration,
    ) -> Option<(Stream, Connection)> {
        if let Some(tcp) = transport.tcp() {
            // Ignore a failure, because without `TCP_NODELAY` small responses are only delayed.
            let _ = tcp.set_nodelay(true);
        }

        let transport = match transport {
            Transport::Plain(tcp) if self.0.transport.apply_to(client) => tokio::select! {
                biased;
                accepted = Box::pin(timeout(
                    handshake_timeout,
                    Transport::accept(tcp, &mut client, clients, &self, &slot),
                )) => accepted.ok()?.ok()?,
                () = self.closing() => return None,
            },
            transport => transport,
        };

        let activity = self
            .0
            .registry
            .add(client, transport.is_encrypted(), self.0.started);
        let connection = Connection {
            activity: Arc::clone(&activity),
            listener: self.clone(),
            client,
            opened: Instant::now(),
            is_encrypted: transport.is_encrypted(),
            certificate: transport.certificate(),
            slot,
        };
        Some((Stream::new(transport, self, activity), connection))
    }
}

/// Accepts a connection, and registers it with tokio again, so that its readiness comes from the kernel.
///
/// Without that, tokio assumes that a newly accepted socket is readable. A wait for the first bytes would then end at
/// once, and the first read would not notice that the client has disconnected.
async fn next_connection(port: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (tcp, client) = port.accept().await?;
    Ok((TcpStream::from_std(tcp.into_std()?)?, client))
}

/// Serves a connection, or refuses it if it lacks required TLS. This is not an `async fn`, because its future would store the
/// arguments for the lifetime of the connection.
fn dispatch(
    service: Arc<impl Service>,
    stream: Stream,
    connection: Connection,
) -> impl Future<Output = ()> {
    if connection.lacks_required_tls() {
        Either::Left(Box::pin(service.refuse(
            stream,
            connection,
            LimitError::PlainText,
        )))
    } else {
        Either::Right(service.serve(stream, connection))
    }
}

async fn recover(
    error: &io::Error,
    port: &TcpListener,
    service: &impl Service,
    spare: &mut Option<File>,
    refuser: &mut ConnectionRejecter,
) {
    match classify(error) {
        AcceptFailure::ClientGone => {
            tracing::debug!(%error, "a client disconnected before it was accepted");
            tokio::task::yield_now().await;
        }
        AcceptFailure::OtherResource => {
            // This error usually means that the system is out of memory, so an immediate retry would fail the same way.
            tracing::warn!(%error, "accept failed");
            sleep(RETRY_DELAY).await;
        }
        AcceptFailure::Descriptors => {
            tracing::warn!(%error, "no file descriptor left for a connection");
            if spare.take().is_none() || refuse_queued(port, service, refuser).await == 0 {
                sleep(RETRY_DELAY).await;
            }
            *spare = spare_descriptor();
        }
    }
}

/// Opens a spare file descriptor. It is closed when the process runs out of descriptors, so that queued clients can be accepted
/// and refused instead of hanging.
fn spare_descriptor() -> Option<File> {
    File::open("/dev/null").ok()
}

async fn refuse_queued(
    port: &TcpListener,
    service: &impl Service,
    refuser: &mut ConnectionRejecter,
) -> usize {
    for count in 0..REFUSED_AT_ONCE_MAX {
        match timeout(RETRY_DELAY, next_connection(port)).await {
            Ok(Ok((stream, _))) => {
                refuser
                    .refuse(stream, service, LimitError::Descriptors)
                    .await;
            }
            _ => return count,
        }
    }
    REFUSED_AT_ONCE_MAX
}

fn classify(error: &io::Error) -> AcceptFailure {
    use io::ErrorKind::{
        ConnectionAborted, ConnectionRefused, ConnectionReset, HostUnreachable, Interrupted,
        NetworkDown, NetworkUnreachable, TimedOut,
    };
    match (error.raw_os_error(), error.kind()) {
        (Some(EMFILE | ENFILE), _) => AcceptFailure::Descriptors,
        // Linux reports pending network errors of the new connection as errors of accept(2).
        (
            _,
            ConnectionAborted | ConnectionRefused | ConnectionReset | HostUnreachable | Interrupted
            | NetworkDown | NetworkUnreachable | TimedOut,
        ) => AcceptFailure::ClientGone,
        _ => AcceptFailure::OtherResource,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_silent_connection_is_not_readable() {
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = std::net::TcpStream::connect(port.local_addr().unwrap()).unwrap();
        let (tcp, _) = next_connection(&port).await.unwrap();
        assert!(tcp.readable().now_or_never().is_none());
    }

    #[test]
    fn accept_errors_are_classified_by_cause() {
        use AcceptFailure::{ClientGone, Descriptors, OtherResource};
        const ENOMEM: i32 = 12;
        let cases = [
            (io::ErrorKind::ConnectionAborted.into(), ClientGone),
            (io::ErrorKind::NetworkDown.into(), ClientGone),
            (io::Error::from_raw_os_error(EMFILE), Descriptors),
            (io::Error::from_raw_os_error(ENFILE), Descriptors),
            (io::Error::from_raw_os_error(ENOMEM), OtherResource),
            (io::Error::other("?"), OtherResource),
        ];
        for (error, expected) in cases {
            assert_eq!(classify(&error), expected, "{error}");
        }
    }
}

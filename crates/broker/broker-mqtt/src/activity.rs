//! Counts and logs the connects, disconnects and refusals on this node. The counts are exact, and the log has a rate
//! limit.
//!
//! Each log line has the client's address first, so that tools such as fail2ban cannot be fooled by a client id that
//! looks like an address.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use model::Instant;
use mqtt::Refusal;
use mqtt::presence::{Disconnect, Event, Reason, RefusalEvent, RefusedPacket};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::Mqtt;
use crate::registry::{ConnectionHandle, canonical};

/// The window of the rate limits on log lines.
const WINDOW: Duration = Duration::from_secs(10);
/// The maximum number of lines of one kind per client and window, so that one client cannot crowd out the others.
const LINES_PER_CLIENT_MAX: usize = 5;
/// The maximum number of bytes of client-supplied text in a log line or a refusal's record.
const TEXT_BYTES_MAX: usize = 256;
const REASONS: usize = Reason::ALL.len();

#[derive(Debug, Default)]
pub(crate) struct Activity {
    connects: AtomicU64,
    disconnects: [AtomicU64; REASONS],
    refusals: [[AtomicU64; REASONS]; RefusedPacket::ALL.len()],
    windows: Mutex<[RateLimitWindow; LogLineKind::ALL.len()]>,
    has_omitted: Notify,
}

#[derive(Debug, Clone)]
pub struct MqttActivityStats {
    pub connects: u64,
    pub disconnects: Vec<(Reason, u64)>,
    pub refusals: Vec<(RefusedPacket, Reason, u64)>,
}

/// The kind of a log line. Each kind has its own rate limit, so that a flood of failed logins does not suppress the
/// lines about clients that have logged in.
#[derive(Debug, Clone, Copy)]
enum LogLineKind {
    Connect,
    Disconnect,
    RefusedConnection,
    RefusedRequest,
}

#[derive(Debug, Default)]
struct RateLimitWindow {
    ends: Instant,
    /// For each line logged in this window, a hash of its client's id or address.
    lines: Vec<i32>,
    /// The lines that were left out since the last report.
    omitted: u64,
}

impl LogLineKind {
    const ALL: [Self; 4] = [
        Self::Connect,
        Self::Disconnect,
        Self::RefusedConnection,
        Self::RefusedRequest,
    ];

    const fn lines_max(self) -> usize {
        match self {
            Self::Connect | Self::Disconnect => 500,
            Self::RefusedConnection | Self::RefusedRequest => 30,
        }
    }

    const fn as_str(self) -> &'static str {
        match self {
            Self::Connect => "connects",
            Self::Disconnect => "disconnects",
            Self::RefusedConnection => "refused connections",
            Self::RefusedRequest => "refused publishes and subscriptions",
        }
    }
}

impl Activity {
    pub(crate) fn stats(&self) -> MqttActivityStats {
        let by_reason = |counts: &[AtomicU64; REASONS]| {
            Vec::from_iter((Reason::ALL.into_iter()).zip(counts.iter().map(|it| it.load(Relaxed))))
        };
        let mut refusals = Vec::new();
        for (packet, counts) in RefusedPacket::ALL.into_iter().zip(&self.refusals) {
            let possible = by_reason(counts).into_iter().filter(|it| it.0.is_refusal());
            refusals.extend(possible.map(|(reason, count)| (packet, reason, count)));
        }
        MqttActivityStats {
            connects: self.connects.load(Relaxed),
            disconnects: by_reason(&self.disconnects),
            refusals,
        }
    }

    /// Reports the end of a connection on behalf of the connection's node, which is lost and cannot report it.
    pub(crate) fn report_lost(&self, event: &Event, now: Instant) {
        count(&self.disconnects, Reason::NodeLost);
        if self.admit(LogLineKind::Disconnect, &event.client, now) {
            tracing::info!(
                client = event.endpoint.and_then(|it| it.address).map(display),
                id = excerpt(&event.client),
                user = event.user.as_deref().filter(|it| !it.is_empty()),
                reason = %Reason::NodeLost.as_str(),
                node = event.node.0,
                "an MQTT client disconnected"
            );
        }
    }

    /// Runs forever, and logs the number of lines that the rate limits suppressed, at most once per window.
    pub(crate) async fn report_omissions(&self) {
        loop {
            self.has_omitted.notified().await;
            sleep(WINDOW).await;
            self.log_omissions();
        }
    }

    pub(crate) fn log_omissions(&self) {
        let omitted = (self.windows.lock().each_mut()).map(|it| std::mem::take(&mut it.omitted));
        for (kind, lines) in LogLineKind::ALL.into_iter().zip(omitted) {
            if lines > 0 {
                let kind = kind.as_str();
                tracing::info!(
                    "left out {lines} log lines about MQTT {kind}; the metrics count all"
                );
            }
        }
    }

    /// Returns true if the limits allow another line.
    fn admit(&self, kind: LogLineKind, client: &str, now: Instant) -> bool {
        let hash = wire::murmur2(client.as_bytes());
        let mut windows = self.windows.lock();
        let Some(window) = windows.get_mut(kind as usize) else {
            return false;
        };
        if now >= window.ends {
            window.ends = now.after(WINDOW);
            window.lines.clear();
        }
        let is_admitted = window.lines.len() < kind.lines_max()
            && window.lines.iter().filter(|it| **it == hash).count() < LINES_PER_CLIENT_MAX;
        if is_admitted {
            window.lines.push(hash);
        } else {
            window.omitted += 1;
            self.has_omitted.notify_one();
        }
        is_admitted
    }
}

impl Mqtt {
    pub fn report_refusal(&self, refusal: RefusalEvent<'_>) {
        let refusal = RefusalEvent {
            // A shutdown or a takeover can interrupt a request. Those reasons are not refusals, so report them as
            // `Unavailable`.
            reason: if refusal.reason.is_refusal() {
                refusal.reason
            } else {
                Reason::Unavailable
            },
            client: refusal.client.map(excerpt),
            user: refusal.user.map(excerpt),
            address: refusal.address.map(canonical),
            name: refusal.name.map(excerpt),
            ..refusal
        };

        if let Some(counts) = self.activity.refusals.get(refusal.packet as usize) {
            count(counts, refusal.reason);
        }

        let (kind, subject) = match refusal.packet {
            RefusedPacket::Connect => (LogLineKind::RefusedConnection, "connection"),
            RefusedPacket::WebSocket => (LogLineKind::RefusedConnection, "WebSocket"),
            RefusedPacket::Subscribe => (LogLineKind::RefusedRequest, "subscription"),
            RefusedPacket::Publish => (LogLineKind::RefusedRequest, "publish"),
        };
        let host = refusal.address.map(|it| it.ip().to_string());
        let client = refusal.client.or(host.as_deref()).unwrap_or_default();
        if self.activity.admit(kind, client, self.node.now()) {
            tracing::info!(
                client = refusal.address.map(display),
                id = refusal.client,
                user = refusal.user,
                name = refusal.name,
                reason = %refusal.reason.as_str(),
                why = %refusal.why,
                "refused an MQTT {subject}"
            );
            self.queue_refusal(&refusal);
        }
    }

    /// Reports the refusal of a connected client's packet.
    pub(crate) fn report_request(
        &self,
        handle: &ConnectionHandle,
        packet: RefusedPacket,
        name: Option<&str>,
        refusal: &Refusal,
    ) {
        self.report_refusal(RefusalEvent {
            packet,
            reason: refusal.reason.into(),
            client: Some(&handle.client),
            user: handle.user.as_deref(),
            address: handle.endpoint.address,
            name,
            why: &refusal.text,
        });
    }

    pub(crate) fn report_connect(&self, handle: &ConnectionHandle) {
        let activity = &self.activity;
        activity.connects.fetch_add(1, Relaxed);
        self.system.note_connections(self.connections.count());
        if activity.admit(LogLineKind::Connect, &handle.client, self.node.now()) {
            tracing::info!(
                client = handle.endpoint.address.map(display),
                id = excerpt(&handle.client),
                user = handle.user.as_deref(),
                protocol = %handle.endpoint.protocol.as_str(),
                keep_alive_seconds = handle.endpoint.keep_alive_seconds,
                "an MQTT client connected"
            );
        }
    }

    pub(crate) fn report_disconnect(
        &self,
        handle: &ConnectionHandle,
        reason: Reason,
        why: Option<&str>,
    ) {
        let activity = &self.activity;
        let at = self.node.time();
        handle.end.get_or_init(|| Disconnect { at, reason });
        count(&activity.disconnects, reason);
        if activity.admit(LogLineKind::Disconnect, &handle.client, self.node.now()) {
            tracing::info!(
                client = handle.endpoint.address.map(display),
                id = excerpt(&handle.client),
                user = handle.user.as_deref(),
                reason = %reason.as_str(),
                why = why.map(display),
                "an MQTT client disconnected"
            );
        }
    }
}

fn count(counts: &[AtomicU64; REASONS], reason: Reason) {
    if let Some(count) = counts.get(reason as usize) {
        count.fetch_add(1, Relaxed);
    }
}

fn excerpt(text: &str) -> &str {
    text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX)).0
}

//! Distinguishes a hung server, whose connections stay open but never respond, from a slow network link.

use std::future::Future;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Backoff, CallError, Client, Request};
use crate::request::url_of;
use crate::url::ServerUrl;

/// The time after which a pending response triggers the first health probe.
const PROBE_AFTER: Duration = Duration::from_secs(1);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(8);
const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(1500);
const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(24);
/// The ratio of a probe's timeout to the measured latency. The margin leaves time to retransmit lost packets.
const LATENCIES: u32 = 4;
/// The maximum number of other servers that are probed to measure the network's latency.
const WITNESSES_MAX: usize = 8;
/// The highest probe latency at which the network link counts as idle. An upload that saturates the link causes a
/// longer delay.
const IDLE_LINK_LATENCY: Duration = Duration::from_millis(80);
/// The throughput of the slowest supported network link (64 kbit/s), in bytes per second.
const SLOW_LINK_BYTES: usize = 8_000;
/// The number of requests that are assumed to share the network link. It equals the number that a producer sends
/// concurrently.
const UPLOADS_AT_ONCE: u32 = 16;

/// The adaptive timeout of health probes: four times their latency, with exponential backoff after a timeout.
#[derive(Debug, Default)]
pub(crate) struct ProbeTimeout(Mutex<Duration>);

impl ProbeTimeout {
    fn get(&self) -> Duration {
        (*self.0.lock()).clamp(PROBE_TIMEOUT_MIN, PROBE_TIMEOUT_MAX)
    }

    /// Adapts the timeout to the latency of an answered probe. The timeout decreases by at most half, because the
    /// queueing delay of a saturated link varies.
    fn answered(&self, after: Duration) {
        let timeout = (self.get() / 2).max(after * LATENCIES);
        *self.0.lock() = timeout;
    }

    fn missed(&self, timeout: Duration) {
        let mut current = self.0.lock();
        *current = (timeout * 2).max(*current);
    }
}

impl Client {
    /// Awaits `answer`, but fails if the server stops responding to health probes. A client with only one server cannot
    /// fail over, so it keeps waiting.
    pub async fn while_alive<T>(
        &self,
        server: &ServerUrl,
        answer: impl Future<Output = T>,
    ) -> Result<T, CallError> {
        tokio::select! {
            biased;
            answer = answer => Ok(answer),
            () = self.until_hung(server) => {
                Err(CallError::Lost(format!("{}: no sign of life", server.place())))
            }
        }
    }

    /// Completes when the server has stopped responding to health probes and there is another server to try.
    fn until_hung<'a>(&'a self, server: &'a ServerUrl) -> BoxFuture<'a, ()> {
        let mut backoff = Backoff::exponential(PROBE_AFTER, PROBE_INTERVAL_MAX);
        Box::pin(async move {
            loop {
                sleep(backoff.next_delay()).await;
                if !self.servers.lock().has_others() {
                    continue;
                }
                let begun = Instant::now();
                let timeout = self.probe_timeout.get();
                tokio::select! {
                    biased;
                    () = self.until_alive(server) => self.probe_timeout.answered(begun.elapsed()),
                    () = self.until_outpaced(server, timeout) => return self.probe_timeout.missed(timeout),
                    () = sleep(PROBE_TIMEOUT_MAX) => return,
                }
            }
        })
    }

    /// Probes a server until it responds. A single probe is not enough, because it can time out early while it
    /// connects.
    async fn until_alive(&self, server: &ServerUrl) {
        while !self.is_alive(server, PROBE_TIMEOUT_MAX).await {}
    }

    /// Waits for `timeout`, and then until another server answers a probe.
    ///
    /// The total wait is at least [`LATENCIES`] times that probe's latency. If `server` is still silent then, a slow
    /// network is not the cause.
    async fn until_outpaced(&self, server: &ServerUrl, timeout: Duration) {
        sleep(timeout).await;
        let others = self.servers.lock().others(server);
        let probes = others.iter().take(WITNESSES_MAX);
        let mut probes = FuturesUnordered::from_iter(probes.map(|other| async {
            while self.probe(other, PROBE_TIMEOUT_MAX).await.is_err() {
                sleep(PROBE_AFTER).await;
            }
        }));
        let begun = Instant::now();
        probes.next().await;
        let latency = begun.elapsed();
        sleep((latency * LATENCIES).saturating_sub(timeout + latency)).await;
    }

    /// Returns whether `request` may be sent a second time, to `server`: either its body is small, or a probe shows
    /// that the network link is fast and idle.
    pub(crate) async fn has_room_for(&self, request: &Request, server: &ServerUrl) -> bool {
        request.body_bytes() <= SLOW_LINK_BYTES || self.is_alive(server, IDLE_LINK_LATENCY).await
    }

    /// Completes at the deadline for the response headers. As long as the server responds to health probes, the
    /// deadline is extended by the time that the upload would take on the slowest supported link. The actual progress
    /// of an upload cannot be measured, because socket buffers hide it.
    pub(crate) fn until_overdue<'a>(
        &'a self,
        server: &'a ServerUrl,
        request: &Request,
    ) -> BoxFuture<'a, ()> {
        let interval = request.timeout() / 2;
        let upload =
            Duration::from_secs((request.body_bytes() / SLOW_LINK_BYTES) as u64) * UPLOADS_AT_ONCE;
        Box::pin(async move {
            sleep(interval).await;
            let first = Instant::now();
            let mut probed = first;
            while probed - first < upload {
                if !self.is_alive(server, interval).await {
                    return;
                }
                sleep_until(probed + interval).await;
                probed = Instant::now();
            }
            sleep(interval).await;
        })
    }

    /// Probes `/healthz`. Only a timeout counts as a failure; an error response shows that the server is not hung.
    async fn is_alive(&self, server: &ServerUrl, timeout: Duration) -> bool {
        let probed = self.probe(server, timeout).await;
        !probed.is_err_and(|error| error.is_timeout())
    }

    async fn probe(&self, server: &ServerUrl, timeout: Duration) -> reqwest::Result<()> {
        // `server` may be a full request URL. The probe needs the base URL, including a proxy's path prefix.
        let base = self.servers.lock().base_of(server);
        let base = base.as_ref().unwrap_or(server).without_login();
        let url = url_of(&base, &["healthz".to_owned()]);
        let asked = self.credentials.http().get(url);
        asked.timeout(timeout).send().await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::net::TcpListener;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::testing::client_of;

    /// Measures how long the client waits for a listener that never accepts. The kernel still completes the handshake.
    async fn waits_for_silence(others: &str) -> Option<Duration> {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = format!("http://{}", silent.local_addr().unwrap());
        let client = Client::new(&format!("{server}{others}").into()).unwrap();
        let begun = Instant::now();
        let server = ServerUrl::from(reqwest::Url::parse(&server).unwrap());
        let answer = client.while_alive(&server, pending::<()>());
        let outcome = tokio::time::timeout(Duration::from_secs(3600), answer).await;
        let error = outcome.ok()?.unwrap_err();
        assert!(matches!(error, CallError::Lost(_)), "{error}");
        Some(begun.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_server_is_abandoned_if_another_answers() {
        keep_a_timer_close();
        let other = serve_slowly(0, 10).await;
        let waited = waits_for_silence(&format!(",{other}")).await;
        assert_eq!(waited.map(|time| time.as_millis() / 500), Some(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_server_is_awaited_if_there_is_no_other() {
        assert_eq!(waits_for_silence("").await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_is_not_blamed_for_a_link_that_delays_all_probes() {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let waited =
            waits_for_silence(&format!(",{},127.0.0.1:1", other.local_addr().unwrap())).await;
        assert_eq!(waited, Some(PROBE_AFTER + PROBE_TIMEOUT_MAX));
    }

    /// Spawns a ticker. The paused clock advances to the next timer while a task waits for a socket, so without the
    /// ticker a timeout could fire before the bytes arrive.
    fn keep_a_timer_close() {
        tokio::spawn(async {
            loop {
                sleep(Duration::from_millis(10)).await;
            }
        });
    }

    #[test]
    fn the_timeout_of_probes_follows_the_link() {
        let timeout = ProbeTimeout::default();
        let first = timeout.get();
        (0..16).for_each(|_| timeout.missed(first));
        assert_eq!(timeout.get(), first * 2, "concurrent probes count once");
        timeout.answered(Duration::from_secs(2));
        assert_eq!(timeout.get(), Duration::from_secs(8));
        (0..3).for_each(|_| timeout.answered(Duration::ZERO));
        assert_eq!(timeout.get(), first);
    }

    const STEP: Duration = Duration::from_secs(20);

    /// Starts a server that takes `steps` to begin its response, and one for each of its ten bytes. `stops_at` ends them
    /// early. It answers health probes at once.
    async fn serve_slowly(steps: u32, stops_at: usize) -> std::net::SocketAddr {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let mut head = [0; 12];
                    stream.read_exact(&mut head).await?;
                    let (steps, step) = if &head == b"GET /healthz" {
                        (0, Duration::ZERO)
                    } else {
                        (steps, STEP)
                    };
                    sleep(step * steps).await;
                    stream
                        .write_all(
                            b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 10\r\n\r\n",
                        )
                        .await?;
                    for _ in 0..stops_at {
                        sleep(step).await;
                        stream.write_all(b"x").await?;
                    }
                    pending::<std::io::Result<()>>().await
                });
            }
        });
        address
    }

    async fn call_slowly(upload: usize, steps: u32, stops_at: usize) -> Result<usize, CallError> {
        let client = client_of(serve_slowly(steps, stops_at).await);
        keep_a_timer_close();
        let request = Request::post(&["publish"]).body("text/plain", vec![0; upload]);
        Ok(client.call_bytes(&request).await?.len())
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_times_out_only_without_progress() {
        assert_eq!(call_slowly(100, 1, 10).await.unwrap(), 10);
        assert_eq!(call_slowly(40_000, 5, 10).await.unwrap(), 10);
        for (upload, steps, stops_at) in [(100, 2, 10), (40_000, 8, 10), (100, 1, 5)] {
            let error = call_slowly(upload, steps, stops_at).await.unwrap_err();
            assert!(matches!(error, CallError::Lost(_)), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_upload_gets_no_more_time_at_a_hung_server() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = client_of(silent.local_addr().unwrap());
        let request = Request::post(&["publish"]).body("text/plain", vec![0; 1 << 20]);
        let begun = Instant::now();
        client.call_bytes(&request).await.unwrap_err();
        assert_eq!(begun.elapsed().as_secs(), 30);
    }
}

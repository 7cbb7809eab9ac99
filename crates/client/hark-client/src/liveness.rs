//! Detects a hung server, whose connections stay open but never respond.

use std::future::Future;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::{Backoff, CallError, Client};
use crate::request::url_of;
use crate::url::ServerUrl;

/// The time after which a pending response triggers the first health probe.
const PROBE_AFTER: Duration = Duration::from_secs(1);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(8);
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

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

    /// Returns when a health probe times out and there is another server to try.
    fn until_hung<'a>(&'a self, server: &'a ServerUrl) -> BoxFuture<'a, ()> {
        let mut backoff = Backoff::exponential(PROBE_AFTER, PROBE_INTERVAL_MAX);
        Box::pin(async move {
            loop {
                tokio::time::sleep(backoff.next_delay()).await;
                if self.servers.lock().has_others() && !self.is_alive(server).await {
                    return;
                }
            }
        })
    }

    /// Probes `/healthz`. Only a timeout counts as a failure; an error response shows that the server is not hung.
    async fn is_alive(&self, server: &ServerUrl) -> bool {
        // `server` may be a full request URL. The probe needs the base URL, including a proxy's path prefix.
        let base = self.servers.lock().base_of(server);
        let base = base.as_ref().unwrap_or(server).without_login();
        let url = url_of(&base, &["healthz".to_owned()]);
        let asked = self.credentials.http().get(url);
        let asked = asked.timeout(PROBE_TIMEOUT).send().await;
        !asked.is_err_and(|error| error.is_timeout())
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::net::TcpListener;

    use super::*;

    /// Measures how long the client waits for a listener that never accepts. The kernel still completes the handshake.
    async fn waits_for_silence(others: &str) -> Option<Duration> {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = format!("http://{}", silent.local_addr().unwrap());
        let client = Client::new(&format!("{server}{others}").into()).unwrap();
        let begun = tokio::time::Instant::now();
        let server = ServerUrl::from(reqwest::Url::parse(&server).unwrap());
        let answer = client.while_alive(&server, pending::<()>());
        let outcome = tokio::time::timeout(Duration::from_secs(3600), answer).await;
        let error = outcome.ok()?.unwrap_err();
        assert!(matches!(error, CallError::Lost(_)), "{error}");
        Some(begun.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_server_is_abandoned_if_there_is_another() {
        let waited = waits_for_silence(",http://127.0.0.1:1").await;
        assert_eq!(waited.map(|time| time.as_millis() / 100), Some(25));
        assert_eq!(waits_for_silence("").await, None, "there is no other");
    }
}

//! Notices a server that stands still: its connections stay open, and no answer comes.

use std::future::Future;
use std::time::Duration;

use super::{Backoff, CallError, Client};
use crate::request::url_of;
use crate::url::ServerUrl;

/// An answer that takes longer makes the client ask for a sign of life.
const LOOK_AFTER: Duration = Duration::from_secs(1);
/// Longest pause between two such questions.
const LOOK_EVERY_MAX: Duration = Duration::from_secs(8);
/// Time that a server has for a sign of life.
const SIGN_TIMEOUT: Duration = Duration::from_millis(1500);

impl Client {
    /// What `answer` gives, unless the server shows no sign of life first. A client with a single server has
    /// nowhere else to go, and waits.
    pub async fn while_alive<T>(
        &self,
        server: &ServerUrl,
        answer: impl Future<Output = T>,
    ) -> Result<T, CallError> {
        tokio::select! {
            biased;
            answer = answer => Ok(answer),
            () = self.silence(server) => {
                Err(CallError::Lost(format!("{}: no sign of life", server.place())))
            }
        }
    }

    /// Returns when the server stands still.
    async fn silence(&self, server: &ServerUrl) {
        let mut backoff = Backoff::exponential(LOOK_AFTER, LOOK_EVERY_MAX);
        loop {
            tokio::time::sleep(backoff.next_delay()).await;
            if self.servers.lock().has_others() && !self.is_alive(server).await {
                return;
            }
        }
    }

    /// Any answer is a sign of life, and so is a refusal: only silence is none.
    async fn is_alive(&self, server: &ServerUrl) -> bool {
        // `server` may be the URL of a request. The configured one has the proxy's path prefix and nothing else.
        let base = self.servers.lock().base_of(server);
        let base = base.as_ref().unwrap_or(server).without_login();
        let url = url_of(&base, &["healthz".to_owned()]);
        let asked = self.credentials.http().get(url);
        let asked = asked.timeout(SIGN_TIMEOUT).send().await;
        !asked.is_err_and(|error| error.is_timeout())
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::net::TcpListener;

    use super::*;

    /// The system takes connections for a listener, and nobody answers them.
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
    async fn a_server_that_stands_still_is_left_for_another() {
        let waited = waits_for_silence(",http://127.0.0.1:1").await;
        assert_eq!(waited.map(|time| time.as_millis() / 100), Some(25));
        assert_eq!(waits_for_silence("").await, None, "there is no other");
    }
}

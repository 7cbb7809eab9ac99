//! Signs of life of a member whose reader is busy.
//!
//! They are polls that want almost nothing: each also commits, and takes part in a rebalance.

use std::time::Duration;

use hark_client::{CallError, Client, Request};
use http_api::PollAnswer;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// What a node answers to one.
type Answer = Result<PollAnswer<'static>, CallError>;

/// When the next sign of life is due, and the one that is on its way.
#[derive(Debug)]
pub(super) struct Heartbeat {
    interval: Duration,
    due: Instant,
    asked: Option<JoinHandle<Answer>>,
}

/// What there is to do.
pub(super) enum Beat {
    Due,
    Answered(Answer),
}

impl Heartbeat {
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval,
            due: Instant::now() + interval,
            asked: None,
        }
    }

    /// The node has heard of the member by other means.
    pub(super) fn renew(&mut self) {
        self.due = Instant::now() + self.interval;
    }

    /// Sends one, beside whatever else is done.
    pub(super) fn send(&mut self, client: &Client, request: Request) {
        let client = client.clone();
        self.asked = Some(tokio::spawn(async move { client.ask(&request).await }));
    }

    /// Returns when there is something to do. May be dropped while it waits.
    pub(super) async fn next(&mut self) -> Beat {
        match self.answer().await {
            Some(answer) => Beat::Answered(answer),
            None => {
                sleep_until(self.due).await;
                Beat::Due
            }
        }
    }

    /// The answer to the last one, if it is still to come.
    pub(super) async fn answer(&mut self) -> Option<Answer> {
        let answer = self.asked.as_mut()?.await;
        self.asked = None;
        self.renew();
        Some(answer.unwrap_or_else(|error| Err(CallError::Lost(error.to_string()))))
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        if let Some(asked) = &self.asked {
            asked.abort();
        }
    }
}

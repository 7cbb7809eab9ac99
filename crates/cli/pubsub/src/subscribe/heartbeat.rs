//! The heartbeats of a group member whose output is blocked.
//!
//! A heartbeat is a poll for one record, so it also commits and takes part in rebalances.

use std::time::Duration;

use hark_client::{CallError, Client, Request};
use http_api::PollAnswer;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

type Answer = Result<PollAnswer<'static>, CallError>;

#[derive(Debug)]
pub(super) struct Heartbeat {
    interval: Duration,
    due: Instant,
    in_flight: Option<JoinHandle<Answer>>,
}

pub(super) enum HeartbeatEvent {
    Due,
    Answered(Answer),
}

impl Heartbeat {
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval,
            due: Instant::now() + interval,
            in_flight: None,
        }
    }

    /// Restarts the timer, because another request has reached the coordinator.
    pub(super) fn renew(&mut self) {
        self.due = Instant::now() + self.interval;
    }

    pub(super) fn send(&mut self, client: &Client, request: Request) {
        let client = client.clone();
        self.in_flight = Some(tokio::spawn(async move { client.ask(&request).await }));
    }

    /// Waits for the response in flight, or else for the timer. Cancel safe.
    pub(super) async fn next(&mut self) -> HeartbeatEvent {
        match self.answer().await {
            Some(answer) => HeartbeatEvent::Answered(answer),
            None => {
                sleep_until(self.due).await;
                HeartbeatEvent::Due
            }
        }
    }

    pub(super) async fn answer(&mut self) -> Option<Answer> {
        let answer = self.in_flight.as_mut()?.await;
        self.in_flight = None;
        self.renew();
        Some(answer.unwrap_or_else(|error| Err(CallError::Lost(error.to_string()))))
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        if let Some(in_flight) = &self.in_flight {
            in_flight.abort();
        }
    }
}

//! Checks twice that a late publish has not replaced its connection's retained will. The second check is needed because
//! the publish may still be on its way to a leader during the first.

use std::time::Duration;

use mqtt::{ClientId, SessionHeader};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep_until};

use crate::Mqtt;
use crate::connection::RESTORABLE_WILL_BYTES_MAX;

/// The maximum time for which a publish may still be in transit after its connection has ended.
const TRANSIT_TIME_MAX: Duration = Duration::from_secs(10);
const PENDING_MAX: usize = 1_024;

/// The pending checks, in the order in which they are due.
#[derive(Debug)]
pub(crate) struct WillChecks {
    sender: mpsc::Sender<PendingWillCheck>,
    receiver: Mutex<mpsc::Receiver<PendingWillCheck>>,
}

#[derive(Debug)]
struct PendingWillCheck {
    due: Instant,
    client: ClientId,
    header: SessionHeader,
}

impl WillChecks {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(PENDING_MAX);
        let receiver = Mutex::new(receiver);
        Self { sender, receiver }
    }
}

impl Mqtt {
    /// Publishes the retained will of a connection that has lost its session, if a late publish has replaced that will.
    /// Checks now, and again after `TRANSIT_TIME_MAX`.
    pub(crate) async fn guard_will(&self, client: &ClientId, header: SessionHeader) {
        self.restore_will(client, &header).await;

        let will = header.will.as_ref().map(|it| &it.message);
        if will.is_some_and(|it| it.retain && it.size() <= RESTORABLE_WILL_BYTES_MAX) {
            let check = PendingWillCheck {
                due: Instant::now() + TRANSIT_TIME_MAX,
                client: client.clone(),
                header,
            };
            // If the queue is full, the second check is skipped.
            drop(self.will_checks.sender.try_send(check));
        }
    }

    pub(crate) async fn check_wills_again(&self) {
        let mut receiver = self.will_checks.receiver.lock().await;
        while let Some(check) = receiver.recv().await {
            sleep_until(check.due).await;
            self.restore_will(&check.client, &check.header).await;
        }
    }
}

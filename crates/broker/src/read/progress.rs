//! A read in progress: its scan, its requests to other leaders, and what wakes it.
//!
//! A partition whose leader does not answer delays no other partition. Its records come when the leader is back.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use model::PartitionIndex;
use tokio::time::{Instant, timeout_at};

use super::output::Output;
use super::scan::Scan;
use crate::api::FetchedPartition;
use crate::error::Outage;
use crate::remote::{Fetches, Remote};
use crate::waiters::Waiter;

/// How long a poll that has records waits for the first answers of other leaders.
const GRACE: Duration = Duration::from_millis(50);
/// How long a read waits for the first answers of all leaders, if it has time to receive them later.
const FIRST_ANSWER_WAIT: Duration = Duration::from_millis(200);
/// The same if it has not.
const FIRST_ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

/// A read in progress.
pub(crate) struct Read<O> {
    pub(crate) scan: Scan<O>,
    pub(crate) first_answer_wait: Duration,
    pub(super) deadline: Instant,
    /// Whether another node has read the records, and counted them as delivered.
    pub(crate) is_forwarded: bool,
    /// Set while other nodes lead some of the partitions.
    pub(super) fetches: Option<Box<Fetches>>,
    /// Set once a scan has found too little.
    pub(super) waiter: Option<Waiter>,
}

impl<O: Output> Read<O> {
    pub(crate) fn new(scan: Scan<O>, deadline: Instant) -> Box<Self> {
        Box::new(Self {
            scan,
            first_answer_wait: match deadline > Instant::now() + FIRST_ANSWER_WAIT {
                true => FIRST_ANSWER_WAIT,
                false => FIRST_ANSWER_WAIT_MAX,
            },
            deadline,
            is_forwarded: false,
            fetches: None,
            waiter: None,
        })
    }

    /// Cancels the fetches and stops waiting. Returns the partitions whose leaders failed to answer, and why.
    pub(crate) fn stop(&mut self) -> BTreeMap<PartitionIndex, Outage> {
        self.waiter = None;
        self.fetches.take().map(|it| it.failed).unwrap_or_default()
    }

    /// Fetches these partitions from now on. True if they are the first remote ones.
    pub(super) fn follow_leaders(
        &mut self,
        remote: &Remote,
        partitions: Vec<PartitionIndex>,
    ) -> bool {
        match &self.fetches {
            _ if partitions.is_empty() => self.fetches = None,
            Some(fetches) if fetches.partitions() == partitions => {}
            _ => {
                let size = self.scan.output.fetch_size(self.scan.max_bytes.bytes());
                let fetches = Fetches::new(remote, &self.scan.topic, partitions, size);
                return self.fetches.replace(Box::new(fetches)).is_none();
            }
        }
        false
    }

    /// Asks all leaders for what they have now, so that the fastest one does not fill every answer.
    pub(super) async fn receive_first_answers(&mut self) {
        let Some(fetches) = &mut self.fetches else {
            return;
        };
        fetches.send(&self.scan.positions, Duration::ZERO);
        let limit = Instant::now() + self.first_answer_wait;
        let mut until = limit;
        while fetches.is_in_flight() {
            if O::DECODES && until == limit && self.scan.has_news() {
                until = limit.min(Instant::now() + GRACE);
            }
            match timeout_at(until, fetches.next()).await {
                Ok(parts) => self.scan.receive(parts),
                Err(_) if until == limit && Instant::now() >= self.deadline => {
                    return fetches.time_out();
                }
                Err(_) => return,
            }
        }
    }
}

pub(super) async fn next_answer(fetches: &mut Option<Box<Fetches>>) -> Vec<FetchedPartition> {
    match fetches {
        Some(fetches) => fetches.next().await,
        None => pending().await,
    }
}

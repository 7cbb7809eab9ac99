//! The loop of every read: scan the partitions, and wait until there is enough to answer with.
//!
//! A partition whose leader does not answer delays no other partition. Its records come when the leader is back.

use std::collections::BTreeMap;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use futures_util::future::FusedFuture;
use model::PartitionIndex;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::Reading;
use super::output::Output;
use super::scan::{Purpose, Scan, Scanned};
use crate::api::FetchedPartition;
use crate::error::FetchError;
use crate::node::budget::AnswerMemory;
use crate::remote::{Fetches, Remote};
use crate::waiters::Waiter;

/// How long a poll that has records waits for the first answers of other leaders.
const GRACE: Duration = Duration::from_millis(50);
/// How long a read waits for the first answers of all leaders, if it has time to receive them later.
const FIRST_ANSWER_WAIT: Duration = Duration::from_millis(200);
/// The same if it has not.
pub(crate) const FIRST_ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a read waits for the memory of its answer before it can be interrupted.
const MEMORY_WAIT_MIN: Duration = Duration::from_millis(500);

/// Ends a wait early. The read keeps its state and can wait again.
pub(super) type Interrupt<'a> = Pin<&'a mut (dyn FusedFuture<Output = ()> + Send + 'a)>;

/// A read in progress.
pub(crate) struct Read<O> {
    pub(crate) scan: Scan<O>,
    pub(crate) first_answer_wait: Duration,
    deadline: Instant,
    /// Set while other nodes lead some of the partitions.
    fetches: Option<Box<Fetches>>,
    /// Set once a scan has found too little.
    waiter: Option<Waiter>,
}

impl Reading {
    /// Reads until there is enough, the deadline passes, nothing more can come, or `interrupt` fires. An answer to
    /// another node reserves its `memory` before anything is read.
    pub(crate) async fn wait<O: Output>(
        &self,
        mut read: Box<Read<O>>,
        memory: &mut AnswerMemory,
        mut interrupt: Interrupt<'_>,
    ) -> Result<Box<Read<O>>, FetchError> {
        loop {
            let remote = read.scan.remote_partitions();
            if read.scan.purpose == Purpose::Peer && !remote.is_empty() {
                return Ok(read);
            }
            if read.follow_leaders(&self.remote, remote) {
                Box::pin(read.receive_first_answers()).await;
            }
            if read.scan.has_news() {
                if memory.is_missing() {
                    let bytes = read.scan.answer_bytes_max();
                    if !Box::pin(self.reserve(memory, bytes, interrupt.as_mut())).await {
                        return Ok(read);
                    }
                }
                if read.scan.run(None, &|| self.node.time())? != Scanned::All {
                    read = Box::pin(self.scan_store(read)).await?;
                }
                if read.scan.output.is_empty() {
                    memory.give_back();
                }
            }
            let Some(until) = self
                .next_scan(&read)?
                .filter(|_| !interrupt.is_terminated())
            else {
                return Ok(read);
            };
            let Some(waiter) = &read.waiter else {
                // Scans again, for a batch may have arrived before the waiter was registered.
                read.waiter = Some(read.scan.waiter());
                continue;
            };
            if let Some(fetches) = &mut read.fetches {
                let wait = read.deadline.saturating_duration_since(Instant::now());
                fetches.send(&read.scan.positions, wait);
            }
            tokio::select! {
                biased;
                () = &mut interrupt => {}
                parts = next_answer(&mut read.fetches) => read.scan.receive(parts),
                () = waiter.notified() => {}
                () = sleep_until(until) => {}
            }
        }
    }

    /// When to scan again at the latest; `None` if the read is over.
    fn next_scan<O: Output>(&self, read: &Read<O>) -> Result<Option<Instant>, FetchError> {
        let Read { scan, deadline, .. } = read;
        if scan.output.is_enough() || !O::DECODES && scan.positions.is_empty() {
            return Ok(None);
        }
        if scan.topic.is_deleted() {
            return Err(FetchError::UnknownTopic(scan.topic.name.to_string()));
        }
        let now = Instant::now();
        let until = match &read.fetches {
            Some(fetches) if !O::DECODES => fetches.deadline_for_all(*deadline),
            Some(fetches) if fetches.partitions().len() == scan.positions.len() => {
                fetches.deadline_for_any(*deadline)?
            }
            _ => *deadline,
        };
        // A member of a group stays in a finished topic until the other members have finished it too.
        let is_finished = scan.purpose != Purpose::Group
            && self
                .topics
                .next_after(&scan.topic, &scan.positions)
                .is_some();
        if self.node.is_closed() || now >= until || is_finished {
            return Ok(None);
        }
        let held = scan.output.held();
        Ok(Some(held.map_or(until, |held| until.min(now + held))))
    }

    /// False if the wait for memory was interrupted.
    async fn reserve(
        &self,
        memory: &mut AnswerMemory,
        bytes: usize,
        interrupt: Interrupt<'_>,
    ) -> bool {
        let interrupted = async {
            sleep(MEMORY_WAIT_MIN).await;
            if !interrupt.is_terminated() {
                interrupt.await;
            }
        };
        tokio::select! {
            biased;
            () = memory.take(&self.node.budget, bytes) => true,
            () = interrupted => false,
        }
    }

    /// Scans on a thread that may block. Damaged batches are repaired from other copies where possible.
    async fn scan_store<O: Output>(
        &self,
        mut read: Box<Read<O>>,
    ) -> Result<Box<Read<O>>, FetchError> {
        loop {
            let now = self.node.time();
            let scan = self
                .node
                .on_disk(move |store| (read.scan.run(Some(store), &|| now), read));
            let scanned;
            (scanned, read) = scan.await?;
            let Scanned::Damaged(damaged) = scanned? else {
                return Ok(read);
            };
            for (index, at) in damaged {
                if !self
                    .replication
                    .repair(read.scan.topic.partition_id(index), at)
                    .await
                {
                    read.scan.beyond_repair.push(index);
                }
            }
        }
    }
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
            fetches: None,
            waiter: None,
        })
    }

    /// Cancels the fetches and stops waiting. Returns the partitions whose leaders failed to answer, and why.
    pub(crate) fn stop(&mut self) -> BTreeMap<PartitionIndex, String> {
        self.waiter = None;
        self.fetches.take().map(|it| it.failed).unwrap_or_default()
    }

    /// Fetches these partitions from now on. True if they are the first remote ones.
    fn follow_leaders(&mut self, remote: &Remote, partitions: Vec<PartitionIndex>) -> bool {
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
    async fn receive_first_answers(&mut self) {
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

async fn next_answer(fetches: &mut Option<Box<Fetches>>) -> Vec<FetchedPartition> {
    match fetches {
        Some(fetches) => fetches.next().await,
        None => pending().await,
    }
}

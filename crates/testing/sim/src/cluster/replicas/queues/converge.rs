//! Checks that a queue finishes all jobs after faults stop.

use std::time::Duration;

use broker::{MessageQuery, MessageState, QueueMessage};
use sorted::SortedSet;

use super::super::check::Q1;
use super::{QUEUE, Workload};
use crate::check::{Violation, ensure};

const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(90);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Workload {
    /// Waits until every job is acknowledged or failed, then redrives until all are acknowledged.
    pub(super) async fn converge(&self) -> Result<(), Violation> {
        let until = self.world.now().after(CONVERGENCE_TIMEOUT);
        loop {
            self.world.pass(CHECK_INTERVAL).await?;
            let obstacle = match self.failed_jobs_of_idle_queue().await {
                Ok(failed) => match self.first_lost_job(&failed)? {
                    Some(lost) => lost,
                    None if failed.is_empty() => return Ok(()),
                    None => {
                        self.redrive(None).await;
                        format!("{} failed jobs are not redriven", failed.len())
                    }
                },
                Err(obstacle) => obstacle,
            };
            ensure(self.world.now() < until, Q1, || obstacle)?;
        }
    }

    /// Lists the failed jobs, or returns the reason why the queue does not count as idle.
    async fn failed_jobs_of_idle_queue(&self) -> Result<Vec<QueueMessage>, String> {
        let group = self.request(|broker| broker.group(QUEUE)).await;
        let queue = group.and_then(|it| it.queue);
        let queue = queue.ok_or("the queue cannot be described")?;
        if queue.open.unfinished() > 0 {
            return Err(format!("the queue does not drain: {queue:?}"));
        }
        let mut failed = Vec::new();
        let mut after = None;
        loop {
            let query = MessageQuery {
                group: QUEUE.to_owned(),
                state: Some(MessageState::Failed),
                after,
                max: 20,
            };
            let page = self.request(|broker| broker.queue_messages(query)).await;
            let page = page.ok_or("the failed jobs cannot be listed")?;
            failed.extend(page.messages);
            after = page.next;
            if after.is_none() {
                return Ok(failed);
            }
        }
    }

    fn first_lost_job(&self, failed: &[QueueMessage]) -> Result<Option<String>, Violation> {
        let ledger = self.ledger.lock();
        failed
            .iter()
            .try_for_each(|it| ledger.q1_failure_has_a_cause(it))?;
        let failed: SortedSet<_> = failed.iter().map(|it| (it.partition, it.offset)).collect();
        let lost = ledger.unacknowledged().find(|it| !failed.contains(it));
        Ok(lost.map(|it| format!("{it:?} is neither acknowledged nor failed")))
    }
}

//! A coordinator's background task: reports write outcomes, runs timers, and rewrites the log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use groups::{Input, WriteId};
use model::Offset;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::coordinator::{Coordinator, SubmittedWrite};
use super::log::PendingBatch;

const IDLE_SLEEP: Duration = Duration::from_secs(3600);

impl Coordinator {
    pub(super) async fn drive(self: Arc<Self>) {
        let Some(mut written) = self.task.written.lock().take() else {
            return;
        };
        let mut stopped = self.task.stopped.subscribe();
        let groups = async {
            loop {
                self.handle_next(&mut written).await;
            }
        };
        let mut queue_tasks = JoinSet::new();
        tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => {}
            () = self.queues.drive(&mut queue_tasks) => {}
            () = groups => {}
        }
        queue_tasks.shutdown().await;
    }

    async fn handle_next(&self, written: &mut mpsc::UnboundedReceiver<SubmittedWrite>) {
        tokio::select! {
            // Timers come before writes, so that a steady stream of writes cannot starve them.
            biased;
            () = self.task.deadline_moved.notified() => {}
            () = tokio::time::sleep(self.until_deadline().min(IDLE_SLEEP)) => self.feed(Input::Tick),
            Some(write) = written.recv() => self.report(write).await,
            () = self.log.rewrite_due.notified() => {}
        }
        self.evict_ended_sessions();
        if self.log.growth.wants_rewrite(self.node.now()) {
            self.rewrite(written).await;
        }
    }

    fn until_deadline(&self) -> Duration {
        let deadline = self.machine.lock().coordinator.deadline();
        deadline.map_or(IDLE_SLEEP, |deadline| self.log.clock.until(deadline))
    }

    async fn report(&self, write: SubmittedWrite) {
        let ticket = write.ticket;
        let input = if self.log.is_committed(write.batches).await {
            Input::Persisted { ticket }
        } else {
            Input::PersistFailed { ticket }
        };
        let mut machine = self.machine.lock();
        machine.in_flight -= 1;
        self.step(&mut machine, input);
    }

    /// Appends the whole live state to the log, and deletes all earlier records. New writes are held back until the
    /// state is appended, so that none lands in the deleted part. A failure leaves duplicates, and is retried.
    async fn rewrite(&self, written: &mut mpsc::UnboundedReceiver<SubmittedWrite>) {
        self.machine.lock().held = Some(VecDeque::new());
        while self.machine.lock().in_flight > 0 {
            let Some(write) = written.recv().await else {
                return;
            };
            self.report(write).await;
        }
        let (first, pending) = self.write_all();
        let (groups, queues) =
            tokio::join!(biased; self.log.committed(pending), self.queues.write_snapshots());
        let rewritten = match groups.and_then(|()| queues.map_err(|error| error.to_string())) {
            Ok(()) => self.log.delete_before(first).await,
            Err(why) => Err(why),
        };
        match rewritten {
            Ok(()) => self.log.growth.end_rewrite(),
            Err(why) => {
                self.log.growth.fail_rewrite(self.node.now());
                tracing::warn!(why, "could not rewrite the groups log; trying again later");
            }
        }
    }

    /// Appends the live state, and then the writes that were held back. Returns the log's committed end from before the
    /// append; the records before that offset can be deleted.
    fn write_all(&self) -> (Offset, Vec<PendingBatch>) {
        let mut machine = self.machine.lock();
        let first = self.log.end();
        self.log.growth.begin_rewrite();
        let live = machine
            .coordinator
            .live_records()
            .map(|it| machine.encode(&it, &self.node));
        let pending = self.log.append(self.node.clock.wall(), live);
        let held: Vec<(WriteId, _)> = machine.held.take().into_iter().flatten().collect();
        for (ticket, records) in held {
            self.write(&mut machine, ticket, records);
        }
        (first, pending)
    }
}

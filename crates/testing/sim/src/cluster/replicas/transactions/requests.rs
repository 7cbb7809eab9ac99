//! Clients that run each transaction in a single request, through a random node.

use std::time::Duration;

use broker::{ConsumedInput, GroupPollRequest, ReadStart, TransactMessage, TransactRequest};
use model::PartitionIndex;

use super::Workload;
use super::ledger::Stage;

const GROUP: &str = "copying";
const ATTEMPTS: u32 = 4;

impl Workload {
    pub(super) async fn send_requests(self) {
        loop {
            self.world.think(200).await;
            let partitions = (0..=self.world.below(3))
                .map(|_| self.world.below(self.input.partitions.into()) as u32);
            self.send_request(Vec::from_iter(partitions)).await;
        }
    }

    /// Writes a message to each of these partitions. Returns the transaction's number if it was acknowledged.
    pub(super) async fn send_request(
        &self,
        partitions: impl IntoIterator<Item = u32>,
    ) -> Option<u64> {
        let number = self.world.next_batch();
        let message = |index| TransactMessage {
            topic: self.input.name.clone(),
            partition: Some(PartitionIndex(index)),
            record: self.ledger.lock().new_message(number),
        };
        let messages = partitions.into_iter().map(message).collect();
        let request = TransactRequest {
            id: number.to_string(),
            messages,
            input: None,
        };
        self.ledger.lock().reach(number, Stage::CommitSent);
        self.transact(&request).await.then_some(())?;
        self.ledger.lock().reach(number, Stage::Committed);
        self.world.lock().history.acknowledged += 1;
        if self.world.chance(20) {
            self.transact(&request).await;
        }
        Some(number)
    }

    /// Runs a group member that copies the input topic to the output topic. Sometimes it stalls for longer than its
    /// session timeout.
    pub(super) async fn copy(self, name: &'static str) {
        loop {
            self.world.think(100).await;
            let poll = GroupPollRequest {
                group: GROUP.to_owned(),
                consumer: name.to_owned(),
                topic: self.input.name.clone(),
                done: None,
                start: ReadStart::Earliest,
                auto_commit: false,
                max_records: 1 + self.world.below(30) as usize,
                wait: Duration::from_millis(300),
                session_timeout: Duration::from_secs(2),
            };
            let answer = self
                .world
                .request(|it| async move { it.group_poll(poll, None).await })
                .await;
            let polled = answer.and_then(Result::ok).map(|it| it.polled);
            let Some(polled) = polled.filter(|it| !it.records.is_empty()) else {
                continue;
            };
            if self.world.chance(5) {
                self.world.think(3_000).await;
            }
            let group = GROUP.to_owned();
            let from = polled.start();
            let messages = polled.records.into_iter().map(|it| TransactMessage {
                topic: self.output.name.clone(),
                partition: None,
                record: it.record,
            });
            let request = TransactRequest {
                id: self.world.next_batch().to_string(),
                messages: messages.collect(),
                input: Some(ConsumedInput::Commit {
                    group,
                    from,
                    cursor: polled.cursor,
                }),
            };
            self.transact(&request).await;
        }
    }

    /// Returns true if the transaction was acknowledged.
    async fn transact(&self, request: &TransactRequest) -> bool {
        for _ in 0..ATTEMPTS {
            let outcome = self
                .world
                .request(|it| async move { it.transact(request.clone()).await })
                .await;
            self.world.note(format_args!(
                "request {} with {:?}: {outcome:?}",
                request.id, request.input
            ));
            match outcome {
                Some(Ok(_)) => return true,
                Some(Err(error)) if !error.code().is_transient() => break,
                _ => self.world.think(100).await,
            }
        }
        false
    }
}

//! Appends to partitions that other nodes lead.
//!
//! A partition has one call under way at a time, with all batches that came while the one before it
//! was: so they reach the log in the order in which they were given, and few calls carry many.
//!
//! Every batch hears of its outcome by its own deadline. One that waited until there was no time left to
//! send it was never sent, and is told so; of one that was sent, and is not answered for, nobody knows.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catalog::Catalog;
use model::limits::PEER_APPEND_BYTES_MAX;
use model::{Mode, NodeId, PartitionId};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use wire::Batch;

use super::message::{Ask, Led, Response};
use super::{Remote, Trouble, unfitting};
use crate::api::{Acks, Receipt};
use crate::error::{Outage, PublishError};
use crate::node::round_trip;
use crate::replica::{Appended, is_deposed};

/// A batch that has less time left is not sent any more: the answer would come too late.
const CALL_PATIENCE_MIN: Duration = Duration::from_secs(1);

/// How long a leader that was replaced has to answer, if it is near.
const LAST_WORDS: Duration = Duration::from_millis(200);
/// The same where the next leader can be asked what became of the batches.
const LAST_WORDS_MIN: Duration = Duration::from_millis(10);

/// How long after a try without a leader the next one comes, if nothing is heard.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Where batches go, and what their publishers wait for.
#[derive(Debug, Clone, Copy)]
struct To {
    partition: PartitionId,
    acks: Acks,
}

/// The batches that wait, by partition. A partition is in it for as long as a task works on it.
#[derive(Debug, Default)]
pub(super) struct Lanes(Mutex<BTreeMap<PartitionId, VecDeque<Queued>>>);

/// Batches for one call.
#[derive(Debug, Default)]
struct Run {
    queued: Vec<Queued>,
    /// What all of them wait for.
    acks: Acks,
    /// When the first of them is to be answered for.
    until: Option<Instant>,
    /// Those that there is no time for any more.
    late: Vec<Queued>,
}

/// A batch that waits for its call.
struct Queued {
    batch: Batch,
    acks: Acks,
    until: Instant,
    answer: oneshot::Sender<Appended>,
    /// Given back when the outcome is known.
    _budget: Box<dyn Any + Send>,
}

impl fmt::Debug for Queued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Queued({} bytes)", self.batch.bytes().len())
    }
}

impl Remote {
    /// Takes a place in the partition's line at once: the order of calls is the order in the log.
    /// The receiver hears of the outcome; dropping it changes nothing. `budget` is dropped then.
    pub(crate) fn append(
        &self,
        to: PartitionId,
        batch: Batch,
        acks: Acks,
        budget: impl Send + 'static,
        until: Instant,
    ) -> oneshot::Receiver<Appended> {
        let (answer, receiver) = oneshot::channel();
        let queued = Queued {
            batch,
            acks,
            until,
            answer,
            _budget: Box::new(budget),
        };
        if self.lanes.push(to, queued) {
            let this = self.clone();
            tokio::spawn(async move { this.work_off(to).await });
        }
        receiver
    }

    async fn work_off(&self, to: PartitionId) {
        while let Some(run) = self.lanes.next_run(to) {
            for late in run.late {
                self.tell(late, Err(too_late()));
            }
            let Some(until) = run.until else { continue };
            let batches = run.queued.iter().map(|queued| queued.batch.clone());
            let to = To {
                partition: to,
                acks: run.acks,
            };
            let outcomes = self.deliver(to, batches.collect(), until).await;
            for (queued, outcome) in run.queued.into_iter().zip(outcomes) {
                self.tell(queued, outcome);
            }
        }
    }

    fn tell(&self, queued: Queued, outcome: Appended) {
        self.count(&outcome);
        // The caller may have gone away.
        let _ = queued.answer.send(outcome);
    }

    /// What its leader refuses, that counts.
    fn count(&self, outcome: &Appended) {
        let error = outcome.as_ref().err();
        if let Some(PublishError::LeaderUnavailable(_) | PublishError::OutcomeUnknown(_)) = error {
            self.counts.publishes_failed.add(1);
        }
    }

    /// One outcome for each batch. What a leader did not take because it was handing over goes to the next.
    async fn deliver(&self, to: To, batches: Vec<Batch>, until: Instant) -> Vec<Appended> {
        let mut outcomes = self.deliver_once(to, batches.clone(), until).await;
        loop {
            let pairs = batches.iter().zip(&outcomes);
            let again: Vec<Batch> = pairs
                .filter(|(_, outcome)| is_refused(outcome))
                .map(|(batch, _)| batch.clone())
                .collect();
            let is_late = Instant::now() + CALL_PATIENCE_MIN >= until;
            if again.is_empty() || is_late || !self.has_next_leader(to.partition) {
                return outcomes;
            }
            self.wait_for_news().await;
            let mut next = self.deliver_once(to, again, until).await.into_iter();
            for outcome in outcomes.iter_mut().filter(|outcome| is_refused(outcome)) {
                if let Some(next) = next.next() {
                    *outcome = next;
                }
            }
        }
    }

    async fn deliver_once(&self, to: To, batches: Vec<Batch>, until: Instant) -> Vec<Appended> {
        let count = batches.len();
        let mut outcomes = match self.call_leader(to, &batches, until).await {
            Ok(outcomes) => outcomes,
            Err(Trouble::Moved(why) | Trouble::Unavailable(why)) => {
                return vec![Err(PublishError::LeaderUnavailable(why)); count];
            }
            Err(Trouble::Unknown(why)) => vec![Err(PublishError::OutcomeUnknown(why)); count],
        };
        self.find_out(to, &batches, &mut outcomes, until).await;
        outcomes
    }

    /// Sends batches of unknown outcome once more if they have a producer, for the leader knows those again. Of the
    /// others the caller hears that nobody knows.
    async fn find_out(&self, to: To, batches: &[Batch], outcomes: &mut [Appended], until: Instant) {
        let is_unknown =
            |outcome: &Appended| matches!(outcome, Err(PublishError::OutcomeUnknown(_)));
        let pairs = batches.iter().zip(outcomes);
        let (again, unknown): (Vec<Batch>, Vec<&mut Appended>) = pairs
            .filter(|(batch, outcome)| is_known_again(batch) && is_unknown(outcome))
            .map(|(batch, outcome)| (batch.clone(), outcome))
            .unzip();
        if again.is_empty() {
            return;
        }
        // Whatever goes wrong now, the first try may have gone well. That holds for a refusal of the
        // batch too: of a producer's batches the leader remembers only the last ones.
        let found = self.ask_again(to, &again, until).await;
        for (outcome, found) in unknown.into_iter().zip(found) {
            if found.is_ok() {
                *outcome = found;
            }
        }
    }

    /// Asks the leader, and the next one if that has moved. Where other nodes have copies, one of them
    /// leads in a moment: that is worth waiting for, since nothing was done yet.
    async fn call_leader(
        &self,
        to: To,
        batches: &[Batch],
        until: Instant,
    ) -> Result<Vec<Appended>, Trouble> {
        let mut answer = self.call_append(to, batches.to_vec(), until).await;
        if let Err(Trouble::Moved(_)) = answer {
            self.refresh_until(until).await;
            answer = self.call_append(to, batches.to_vec(), until).await;
        }
        while let Err(Trouble::Moved(_) | Trouble::Unavailable(_)) = &answer
            && self.has_next_leader(to.partition)
            && Instant::now() + CALL_PATIENCE_MIN < until
        {
            self.wait_for_news().await;
            answer = self.call_append(to, batches.to_vec(), until).await;
        }
        answer
    }

    async fn wait_for_news(&self) {
        let mut changes = self.cluster.changes();
        changes.mark_unchanged();
        let _ = timeout(LOOK_AGAIN_AFTER, changes.changed()).await;
    }

    /// Whether another node may lead in a moment. Once it is this one, the caller takes the batch.
    fn has_next_leader(&self, partition: PartitionId) -> bool {
        let catalog = self.cluster.catalog();
        let state = catalog.partition(partition);
        let may_move =
            state.is_some_and(|it| it.replicas.len() > 1 && it.leader != Some(self.cluster.me()));
        // Without a majority nobody replaces a leader.
        may_move && self.cluster.has_majority()
    }

    /// Asks what became of batches that a leader knows again. Where other nodes have copies, the next leader is waited
    /// for. Nothing if nobody could say.
    async fn ask_again(&self, to: To, batches: &[Batch], until: Instant) -> Vec<Appended> {
        loop {
            self.refresh_until(until).await;
            let outcomes = self.call_leader(to, batches, until).await;
            let is_late = Instant::now() + CALL_PATIENCE_MIN >= until;
            match outcomes {
                Ok(outcomes) if !outcomes.iter().any(is_refused) => return outcomes,
                _ if is_late || !self.has_next_leader(to.partition) => return Vec::new(),
                _ => self.wait_for_news().await,
            }
        }
    }

    async fn call_append(
        &self,
        to: To,
        batches: Vec<Batch>,
        until: Instant,
    ) -> Result<Vec<Appended>, Trouble> {
        let count = batches.len();
        let can_ask_again = batches.iter().all(is_known_again);
        let PartitionId { topic, index } = to.partition;
        let (leader, partition, revision) = self.leader(topic, index)?;
        // Older nodes know only one answer.
        let ask = match to.acks {
            Acks::None | Acks::Leader if self.cluster.catalog().version() > 0 => {
                Ask::AppendQuickly {
                    topic,
                    partition,
                    batches,
                }
            }
            _ => Ask::Append {
                topic,
                partition,
                batches,
            },
        };
        let patience = until.saturating_duration_since(Instant::now());
        if patience.is_zero() {
            return Err(Trouble::Unavailable(Outage::DeadlinePassed));
        }
        let answer = self.ask(leader, revision, ask, patience);
        let last_words = match can_ask_again {
            true => LAST_WORDS_MIN,
            false => LAST_WORDS,
        };
        let answer = self.unless_deposed(to.partition, (leader, partition), last_words, answer);
        let (outcomes, copies) = match answer.await? {
            Response::Appended(outcomes) if outcomes.len() == count => (outcomes, vec![1; count]),
            Response::Published { outcomes, copies } if outcomes.len() == count => {
                (outcomes, copies)
            }
            _ => return Err(unfitting(leader)),
        };
        let receipts = outcomes.into_iter().zip(copies).map(|(outcome, copies)| {
            let receipt = outcome?.receipt(Mode::Leader, index);
            Ok(Receipt { copies, ..receipt })
        });
        Ok(receipts.collect())
    }

    /// Waits for a leader's answer, but not for long any more once another node leads: this one may be silent
    /// indefinitely.
    async fn unless_deposed(
        &self,
        id: PartitionId,
        (leader, led): (NodeId, Led),
        last_words: Duration,
        answer: impl Future<Output = Result<Response, Trouble>>,
    ) -> Result<Response, Trouble> {
        let deposed = async {
            let mut changes = self.cluster.changes();
            let is_it = |catalog: &Arc<Catalog>| {
                let state = catalog.partition(id);
                state.is_none_or(|state| state.leader_epoch != led.epoch)
            };
            // The cluster lives longer than this.
            let _ = changes.wait_for(is_it).await;
            sleep(last_words + round_trip(&*self.cluster, leader)).await;
        };
        tokio::select! {
            biased;
            answer = answer => answer,
            () = deposed => Err(Trouble::Unknown(Outage::OldLeaderSilent)),
        }
    }

    async fn refresh_until(&self, until: Instant) {
        // The next attempt finds out.
        let _ = timeout_at(until, self.refresh()).await;
    }
}

impl Lanes {
    /// True when nobody works on the partition yet.
    fn push(&self, to: PartitionId, queued: Queued) -> bool {
        let mut lanes = self.0.lock();
        let is_new = !lanes.contains_key(&to);
        lanes.entry(to).or_default().push_back(queued);
        is_new
    }

    /// What goes into the next call; `None` when there is no more and the work is done.
    fn next_run(&self, of: PartitionId) -> Option<Run> {
        let mut lanes = self.0.lock();
        let lane = lanes.get_mut(&of)?;
        if lane.is_empty() {
            lanes.remove(&of);
            return None;
        }
        let too_late = Instant::now() + CALL_PATIENCE_MIN;
        let mut bytes = 0;
        let mut run = Run::default();
        while let Some(next) = lane.pop_front() {
            if next.until < too_late {
                run.late.push(next);
                continue;
            }
            bytes += next.batch.bytes().len();
            let is_full = bytes > PEER_APPEND_BYTES_MAX || next.acks != run.acks;
            if is_full && !run.queued.is_empty() {
                lane.push_front(next);
                break;
            }
            run.acks = next.acks;
            run.until = Some(run.until.map_or(next.until, |until| until.min(next.until)));
            run.queued.push(next);
        }
        Some(run)
    }
}

/// Whether a leader that has taken a batch knows it when it comes again.
fn is_known_again(batch: &Batch) -> bool {
    batch.header().producer.is_some()
}

/// Whether a batch was not taken because its leader was replaced.
fn is_refused(outcome: &Appended) -> bool {
    outcome.as_ref().is_err_and(is_deposed)
}

/// A batch that never left this node.
pub(crate) const fn too_late() -> PublishError {
    PublishError::LeaderUnavailable(Outage::QueueTimeout)
}

//! Simulates lookups and conditional publishes. Clients increment counters through random nodes during the faults, and
//! others only read them. Each counter must count every successful increment once.
//!
//! Every fourth seed also changes the topic's partitions.

mod ledger;

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, ChangeMode, Condition, Delivered, KeyVersion, Publish, PublishError, ReadStart, set_id,
};
use bytes::Bytes;
use model::{Mode, Record, TopicName};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use self::ledger::{Increment, Ledger};
use super::check::K4;
use super::readers::poll_of;
use super::world::World;
use crate::check::{Violation, ensure};

const FAULT_PHASE: Duration = Duration::from_secs(30);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(90);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const KEYS: [&str; 2] = ["a", "b"];
const WRITERS: usize = 4;
const READERS: usize = 4;
/// The increments that must succeed after the faults.
const CALM_INCREMENTS: u64 = 10;

/// A handle to the state that the clients share.
#[derive(Debug, Clone)]
struct Workload {
    world: World,
    topic: TopicName,
    ledger: Arc<Mutex<Ledger>>,
}

pub(super) async fn live(world: &World, seed: u64) -> Result<(), Violation> {
    world.start_cluster(world.machine_count());
    let workload = Workload {
        world: world.clone(),
        topic: world.create_topic(world.new_topic("t", 3)).await?.name,
        ledger: Arc::default(),
    };

    let writers = Vec::from_iter((0..WRITERS).map(|_| tokio::spawn(workload.clone().write())));
    let readers = Vec::from_iter((0..READERS).map(|_| tokio::spawn(workload.clone().read())));
    let changes_topic = seed.is_multiple_of(4);
    let operator = changes_topic.then(|| tokio::spawn(workload.clone().change_partitions()));
    world.storm(FAULT_PHASE).await?;

    world.heal();
    operator.iter().for_each(JoinHandle::abort);
    let target = world.lock().history.acknowledged + CALM_INCREMENTS;
    let has_progress = || world.lock().history.acknowledged >= target;
    workload
        .wait_for("increments succeed", has_progress)
        .await?;

    workload.ledger.lock().is_closing = true;
    let have_ended = || writers.iter().all(JoinHandle::is_finished);
    workload.wait_for("all increments end", have_ended).await?;
    readers.iter().for_each(JoinHandle::abort);

    let stored = workload.read_all().await?;
    workload.ledger.lock().check_stored(&stored, changes_topic)
}

impl Workload {
    async fn write(self) {
        while !self.ledger.lock().is_closing {
            self.world.think(150).await;
            let key = self.any_key();
            // An outdated lookup is useful too: its version must then fail.
            let Some(found) = self.look_up(key).await else {
                continue;
            };

            let version = found.as_ref().and_then(KeyVersion::of);
            let increment = Increment {
                key,
                count: count_in(found.as_ref()) + 1,
                id: self.world.next_batch(),
            };
            self.publish(
                increment,
                version.map_or(Condition::Absent, Condition::Version),
            )
            .await;
        }
    }

    async fn read(self) {
        loop {
            self.world.think(100).await;
            self.look_up(self.any_key()).await;
        }
    }

    fn any_key(&self) -> &'static str {
        KEYS[self.world.below(KEYS.len() as u64) as usize]
    }

    /// Makes one attempt. Returns `None` if it fails.
    async fn look_up(&self, key: &'static str) -> Option<Option<Delivered>> {
        let known = self.ledger.lock().count_of(key);
        let bytes = Bytes::from(key);
        let lookup = self
            .world
            .request(|it| async move { it.last_of_key(&self.topic, &bytes).await });
        let lookup = lookup.await?.ok()?;

        if lookup.unavailable.is_empty() {
            let found = count_in(lookup.record.as_ref());
            let checked = self.ledger.lock().on_current_lookup(key, known, found);
            self.world.record_violation(checked);
        } else {
            self.world.lock().report.outdated += 1;
        }
        Some(lookup.record)
    }

    /// Retries through random nodes until the outcome is known.
    async fn publish(&self, increment: Increment, condition: Condition) {
        let mut record = Record {
            key: Some(increment.key.into()),
            value: Some(format!("{} {}", increment.count, increment.id).into()),
            ..Record::default()
        };
        let _ = set_id(&mut record, Some(increment.id.to_string().into()));

        loop {
            let publish = Publish::new(&self.topic, vec![record.clone()]);
            let sent = self
                .world
                .request(|it| async move { it.publish_if(publish, condition, Acks::Usual).await });
            let outcome = sent.await;
            self.world.note(format_args!("{increment:?}: {outcome:?}"));

            match outcome {
                Some(Ok(_)) => {
                    self.world.lock().history.acknowledged += 1;
                    let checked = self.ledger.lock().on_success(increment);
                    self.world.record_violation(checked);
                    return;
                }
                Some(Err(PublishError::ConditionFailed)) => {
                    self.world.lock().report.conflicts += 1;
                    return self.ledger.lock().on_conflict(increment);
                }
                _ => self.world.think(200).await,
            }
        }
    }

    /// Adds partitions in place, or gives the topic a successor with another number of them.
    async fn change_partitions(self) {
        let topic = &self.topic;
        for count in 4..u32::MAX {
            self.world.think(8_000).await;
            let is_in_place = self.world.chance(50);
            let changed = self.world.request(|it| async move {
                if is_in_place {
                    let grown = it.add_partitions(topic, count, &[], ChangeMode::Apply);
                    return grown.await.is_ok();
                }
                it.switch_mode(topic, Mode::Leader, Some(count))
                    .await
                    .is_ok()
            });
            let has_changed = changed.await == Some(true);
            self.world.note(format_args!(
                "{count} partitions, in place: {is_in_place}, changed: {has_changed}"
            ));
            self.world.lock().report.switches += u64::from(has_changed);
        }
    }

    async fn wait_for(&self, what: &str, holds: impl Fn() -> bool) -> Result<(), Violation> {
        let until = self.world.now().after(CONVERGENCE_TIMEOUT);
        while !holds() {
            ensure(self.world.now() < until, K4, || {
                format!("timed out until {what}")
            })?;
            self.world.pass(CHECK_INTERVAL).await?;
        }
        Ok(())
    }

    /// Reads the topic until it has been idle for a while.
    async fn read_all(&self) -> Result<Vec<Increment>, Violation> {
        let mut stored = Vec::new();
        let mut start = ReadStart::Earliest;
        let mut until = self.world.now().after(Duration::from_secs(10));
        while self.world.now() < until {
            self.world.pass(CHECK_INTERVAL).await?;
            let poll = poll_of(&self.topic, start.clone(), 500, Duration::ZERO);
            let polled = self.world.request(|it| async move { it.poll(poll).await });
            let Some(Ok(polled)) = polled.await else {
                continue;
            };
            if !polled.records.is_empty() {
                until = self.world.now().after(Duration::from_secs(10));
            }
            stored.extend(polled.records.iter().filter_map(increment_in));
            start = ReadStart::Cursor(polled.cursor);
        }
        Ok(stored)
    }
}

fn increment_in(delivered: &Delivered) -> Option<Increment> {
    let record = &delivered.record;
    let (count, id) = str::from_utf8(record.value.as_ref()?)
        .ok()?
        .split_once(' ')?;
    Some(Increment {
        key: KEYS
            .into_iter()
            .find(|it| record.key.as_deref() == Some(it.as_bytes()))?,
        count: count.parse().ok()?,
        id: id.parse().ok()?,
    })
}

fn count_in(newest: Option<&Delivered>) -> u64 {
    newest.and_then(increment_in).map_or(0, |it| it.count)
}

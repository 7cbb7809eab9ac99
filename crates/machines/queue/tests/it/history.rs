//! Checks the queue in random histories with stale workers, lost replies, slow or failing writes, and crashes that cut a
//! write at any record.

mod reference;
mod workers;
mod world;

use std::time::Duration;

use model::Rng;
use proptest::prelude::*;
use queue::{
    Input, MessageNumber, Request, Settings, SettingsChange, ShareGroupConfig, TakeRequest, Verdict,
};
use test_support::scaled;

use self::workers::Workers;
use self::world::World;
use crate::host::take;

struct History {
    world: World,
    rng: Rng,
    /// The most messages of one publish, take or answer.
    batch: u64,
    keys: u64,
    /// True to answer mostly for consecutive leases.
    answers_runs: bool,
    /// The number of writes that were stored only in part.
    cuts: u64,
}

proptest! {
    #![proptest_config(ProptestConfig { cases: scaled(20, 100), max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn a_queue_behaves_like_its_reference_model(seed: u64) {
        let mut history = History::new(seed, 4);
        (0..300).for_each(|_| history.step());
        history.finish();
    }

    #[test]
    fn runs_of_messages_behave_like_single_ones(seed: u64) {
        let mut history = History::new(seed, 12);
        (history.answers_runs, history.world.workers.has_key_order) = (true, false);
        history.world.submit(Request::Configure(SettingsChange {
            key_order: Some(Some(false)),
            ..SettingsChange::default()
        }));
        (0..300).for_each(|_| history.step());
        history.finish();
    }
}

#[test]
fn a_write_of_several_records_takes_effect_whole_or_not_at_all() {
    let cuts = (1..=2).map(|seed| {
        let mut history = History::new(seed, 200);
        (0..1_500).for_each(|_| history.publish_one());
        for _ in 0..8 {
            history.read();
            history.read();
            (0..10).for_each(|_| history.step());
            history.complete_write();
            history.complete_write();
            history.world.submit(Request::Snapshot);
            history.fault();
        }
        history.finish();
        history.cuts
    });
    assert!(cuts.sum::<u64>() >= 2);
}

impl History {
    fn new(seed: u64, batch: u64) -> Self {
        let mut rng = Rng::new(seed);
        let settings = Settings {
            lease: Duration::from_secs(5),
            max_attempts: 1 + rng.below(4) as u32,
            ..Settings::default()
        };
        let mut workers = Workers::default();
        workers.has_key_order = rng.chance(70);
        let mut world = World::new(settings, workers);
        // The queue of a share group writes runs.
        if seed.is_multiple_of(3) {
            world.host.call(Request::Share(ShareGroupConfig::default()));
        }
        Self {
            world,
            keys: batch * (1 + rng.below(2)),
            rng,
            batch,
            answers_runs: false,
            cuts: 0,
        }
    }

    fn step(&mut self) {
        self.world.loses_replies = self.rng.chance(5);
        match self.rng.below(100) {
            0..8 => (0..self.count()).for_each(|_| self.publish_one()),
            8..16 => self.read(),
            16..30 => {
                let take = TakeRequest {
                    lease: self.rng.chance(30).then(|| self.seconds(1)),
                    ..take(self.rng.next(), self.count())
                };
                self.world.submit(Request::Take(take));
            }
            30..34 => {
                if let Some(mut take) = self.world.interrupted.pop() {
                    take.retries += 1;
                    self.world.submit(Request::Take(take));
                }
            }
            34..36 => {
                if let Some(token) = self.world.takes.keys().next_back() {
                    self.world.feed(Input::EndWait(*token));
                }
            }
            36..56 => self.answer(),
            56..62 => {
                self.world.host.now = self.world.host.now.after(self.seconds(0));
                self.world.feed(Input::Tick);
            }
            62..64 => self.configure(),
            64..66 => {
                let max = self.count();
                self.world.submit(Request::Redrive { max });
            }
            66 => self.world.submit(Request::Snapshot),
            67..73 => self.fault(),
            _ => self.complete_write(),
        }
    }

    fn publish_one(&mut self) {
        let key = self.rng.chance(80).then(|| self.rng.below(self.keys));
        (self.world.host).publish(key.map(|it| it.to_string()).as_deref());
    }

    fn read(&mut self) {
        if let Some(found) = self.world.host.found() {
            self.world.feed(found);
        }
    }

    /// Answers for recent leases, which may have ended.
    fn answer(&mut self) {
        let count = self.count();
        let known = &self.world.workers.leases;
        let recent = &known[known.len().saturating_sub(2 * self.batch as usize)..];
        let leases = if self.answers_runs && self.rng.chance(80) {
            let later = &recent[self.rng.index(recent.len() + 1)..];
            later.iter().take(count).copied().collect()
        } else {
            let leases = (0..count).filter_map(|_| self.rng.pick(recent).copied());
            leases.collect()
        };
        let verdict = match self.rng.below(10) {
            0..4 => Verdict::Ack,
            4..8 => Verdict::Nack {
                delay: Some(self.seconds(0)),
                counts: self.rng.chance(70),
                reason: None,
            },
            8 => Verdict::Extend {
                lease: self.rng.chance(50).then(|| self.seconds(5)),
            },
            _ => Verdict::Reject { reason: None },
        };
        self.world.submit(Request::Answer { leases, verdict });
    }

    fn configure(&mut self) {
        let key_order = self.world.workers.has_key_order || self.rng.chance(50);
        self.world.submit(Request::Configure(SettingsChange {
            max_attempts: Some(Some(1 + self.rng.below(4) as u32)),
            key_order: Some(Some(key_order)),
            paused: Some(Some(self.rng.chance(15))),
            max_open: Some(self.rng.chance(20).then_some(3 * self.batch as u32)),
            ..SettingsChange::default()
        }));
    }

    fn complete_write(&mut self) {
        if self.world.host.write.is_some() {
            self.world.store(usize::MAX);
            self.world.feed(Input::Persisted);
        }
    }

    /// Stores any prefix of the write in flight, then fails it or crashes.
    fn fault(&mut self) {
        if let Some(parts) = self.world.host.write.as_ref().map(Vec::len) {
            let stored = self.rng.index(parts + 1);
            self.cuts += u64::from(0 < stored && stored < parts);
            self.world.store(stored);
            if self.rng.chance(50) {
                return self.world.feed(Input::PersistFailed);
            }
        }
        self.world.crash();
    }

    /// Ends the faults, acknowledges every delivery, and checks that each message is acknowledged or failed.
    fn finish(&mut self) {
        self.world.loses_replies = false;
        self.world.submit(Request::Configure(SettingsChange {
            paused: Some(None),
            max_open: Some(None),
            ..SettingsChange::default()
        }));
        let mut answered = 0;
        for round in 0.. {
            assert!(round < 200, "the queue does not drain");
            let leases = self.world.workers.leases[answered..].to_vec();
            answered += leases.len();
            if leases.is_empty() {
                self.world.host.now = self.world.host.now.after(Duration::from_secs(1));
            }
            let verdict = Verdict::Ack;
            self.world.submit(Request::Answer { leases, verdict });
            if self.world.takes.is_empty() {
                (self.world).submit(Request::Take(take(self.rng.next(), 1_000)));
            }
            self.read();
            self.complete_write();
            self.complete_write();
            let host = &self.world.host;
            let is_idle = host.queue.counts().unfinished() == 0 && host.found().is_none();
            if is_idle && !self.world.has_pending_replies() {
                break;
            }
        }
        let World { host, workers, .. } = &mut self.world;
        let failed = host.queue.failed(MessageNumber(0));
        (workers.acks_sent).extend(failed.map(|it| it.message.offset.get()));
        assert_eq!(workers.acks_sent.len(), host.topic.len());
    }

    fn count(&mut self) -> usize {
        1 + self.rng.below(self.batch) as usize
    }

    fn seconds(&mut self, min: u64) -> Duration {
        Duration::from_secs(min + self.rng.below(4))
    }
}

//! Starts and kills broker processes.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use broker::environment::{Clock, Entropy};
use broker::{Broker, BrokerOptions, TopicSettings};
use catalog::{Addresses, Command, CommandOutcome, PeerIdentity, Registration};
use model::{Instant, Mode, Rng, Site, Timestamp};
use parking_lot::Mutex;
use seglog::StepOutcome;
use simcluster::{Machine, Process, node_id};
use simdisk::CrashMode;
use tokio::time::{sleep, timeout};

use super::Scenario;
use super::check::{HARNESS, S2};
use super::machine::bytes;
use super::store::SimStore;
use super::world::{State, World};
use crate::Violation;
use crate::check::OrViolate;

/// Delay before retrying a registration that got no response.
const REGISTER_INTERVAL: Duration = Duration::from_millis(200);

/// Time that an existing member waits for registration before it starts serving gossip topics anyway.
const UNREGISTERED_AFTER: Duration = Duration::from_secs(1);

/// A process that has recovered its store, and has not opened its broker yet.
#[derive(Debug, Clone)]
struct Boot {
    machine: Machine,
    process: Process,
    store: Arc<SimStore>,
    claim: PeerIdentity,
    seed: u64,
}

impl World {
    /// Starts the controller and the first `machines` machines. An edge node follows once a hub has registered.
    pub(super) fn start_cluster(&self, machines: usize) {
        drop(tokio::spawn(self.sim_cluster().run_controller()));
        for machine in 0..machines {
            if self.lock().cluster.is_edge(machine) {
                drop(tokio::spawn(self.clone().run_edge(machine)));
            } else {
                self.start(machine);
            }
        }
    }

    /// Starts a process, unless the machine already runs one or was removed.
    pub(super) fn start(&self, machine: Machine) {
        let Some(Some(boot)) = self.record_violation(self.prepare(machine)) else {
            return;
        };
        drop(tokio::spawn(self.clone().sync(boot.clone())));

        let world = self.clone();
        drop(tokio::spawn(async move {
            let life = boot.process.life.clone();
            let opened = life.run_until_exit(world.open(boot));
            if let Some(opened) = opened.await {
                world.record_violation(opened);
            }
        }));
    }

    /// Performs the local part of a boot: recovers the store and records the boot id.
    fn prepare(&self, machine: Machine) -> Result<Option<Boot>, Violation> {
        let state = &mut *self.lock();
        let seed = state.rng.next();
        let is_edge = state.cluster.is_edge(machine);
        let place = &mut state.machines[machine];
        if place.store.is_some() || place.is_removed {
            return Ok(None);
        }

        let cluster = state.cluster.catalog().cluster();
        let store = SimStore::open(
            &place.disk,
            Arc::clone(&place.contents),
            state.witness.on(machine),
        );
        let store = store.map_err(|error| {
            Violation::new(S2, format!("node {} does not start: {error}", place.id))
        })?;
        let files = place.next_files();
        let files = files.or_violate(HARNESS)?;

        let mut boot = catalog::new_boot_id(bytes(seed, 2), catalog::Encryption::Off);
        if is_edge {
            boot = catalog::edge_boot_id(boot);
        }
        let claim = PeerIdentity {
            cluster,
            id: Some(place.id),
            storage: place.storage,
            boot,
            known_boots: place.boots.clone(),
            incarnation: place.incarnation,
        };
        broker::bind(&files, &claim).map_err(|error| {
            Violation::new(
                S2,
                format!("node {} cannot record its boot: {error}", place.id),
            )
        })?;
        place.boots.push(boot);

        let store = Arc::new(store);
        place.store = Some(Arc::clone(&store));
        let process = state.cluster.start(machine, Arc::clone(&place.known));
        state.cluster.nodes[machine].is_unregistered = true;
        state.report.starts += 1;
        state.note(format_args!("node {} starts", node_id(machine)));
        Ok(Some(Boot {
            machine,
            process,
            store,
            claim,
            seed,
        }))
    }

    async fn open(&self, boot: Boot) -> Result<(), Violation> {
        let machine = boot.machine;
        let is_known = boot.process.view.catalog().node(node_id(machine)).is_some();
        let may_wait = match self.lock().mode {
            Mode::Gossip if is_known => UNREGISTERED_AFTER,
            _ => Duration::MAX,
        };
        // After the timeout, registration continues in the background.
        let _ = timeout(may_wait, tokio::spawn(self.clone().register(boot.clone()))).await;

        let files = self.lock().machines[machine].files.clone();
        let Some((files, member)) = files.zip(self.sim_cluster().member(machine)) else {
            return Ok(());
        };
        let scenario = self.lock().scenario;
        let clock_error = Arc::clone(&self.lock().machines[machine].clock_error_ms);
        let opened = Broker::open(
            &files,
            boot.store,
            member,
            options(scenario),
            Arc::new(SimClock(self.clone(), clock_error)),
            Arc::new(SeededEntropy(Mutex::new(Rng::new(boot.seed)))),
        );
        let broker = opened.await.map_err(|error| {
            Violation::new(
                S2,
                format!("the broker of node {machine} does not open: {error}"),
            )
        })?;

        self.lock().cluster.serve(machine, broker);
        self.note(format_args!("node {machine} serves"));
        Ok(())
    }

    /// Retries until the controller has registered this boot.
    async fn register(self, boot: Boot) {
        let Boot {
            machine,
            process,
            claim,
            ..
        } = boot;
        let registration = Registration {
            id: claim.id,
            site: Site::EVERYWHERE,
            storage: claim.storage,
            boot: claim.boot,
            known_boots: claim.known_boots.clone(),
            addresses: Addresses {
                peer: format!("node-{machine}:7946"),
                http: format!("node-{machine}:7070"),
            },
            rack: None,
            holder_is_alive: false,
            at: self.wall(),
        };
        let command = Command::Register(registration);

        while !process.life.has_ended() {
            match self.sim_cluster().agree(machine, Some(&command)).await {
                _ if process.life.has_ended() => return,
                Some((catalog, Ok(CommandOutcome::Registered { incarnation, .. }))) => {
                    process.view.install(&catalog);
                    let mut state = self.lock();
                    state.cluster.nodes[machine].is_unregistered = false;
                    state.machines[machine].boots = vec![claim.boot];
                    state.machines[machine].incarnation = incarnation;
                    return;
                }
                Some((_, refused)) => {
                    let text =
                        format!("the registration of node {machine} was refused: {refused:?}");
                    self.record_violation::<()>(Err(Violation::new(HARNESS, text)));
                    return;
                }
                None => sleep(REGISTER_INTERVAL).await,
            }
        }
    }

    /// Drives the store's commit steps, with simulated disk latency.
    async fn sync(self, boot: Boot) {
        let Boot {
            machine,
            process,
            store,
            ..
        } = boot;
        loop {
            store.work.notified().await;
            loop {
                let us = self.lock().machines[machine].sync_us;
                sleep(Duration::from_micros(us / 2 + self.below(us))).await;
                while self.now() < self.lock().machines[machine].disk_hangs_until {
                    sleep(Duration::from_millis(20)).await;
                }
                // A paused process normally stops writing too. But its timers keep running, so it concludes that its
                // disk hangs, and forwards publishes to other nodes. The scenario `NewTopics` expects each node to
                // accept its own publishes, so there the writes continue.
                let writes_on = self.lock().scenario == Scenario::NewTopics;
                if !writes_on && !process.life.wait_while_paused().await {
                    return;
                }
                match store.commit() {
                    None => return,
                    Some(StepOutcome::Idle) => break,
                    Some(_) => {}
                }
            }
            store.rest();
        }
    }
}

impl State {
    /// Kills a machine's process. With `crash`, also cuts the power, which may lose unsynced writes.
    pub(super) fn kill(&mut self, machine: Machine, crash: Option<CrashMode>) {
        let seed = self.rng.next();
        let place = &mut self.machines[machine];
        let Some((process, store)) = self.cluster.kill(machine).zip(place.store.take()) else {
            return;
        };
        store.end();

        // Leftover tasks of the killed process may still write to the old directory.
        if let Err(error) = place.next_files() {
            let violation = Violation::new(HARNESS, error);
            self.violation.get_or_insert(violation);
            return;
        }
        place.known = process.view.catalog();
        if let Some(crash) = crash {
            place.disk = place.disk.crash(crash, seed);
        }
        let id = place.id;
        self.note(format_args!("node {id} is killed, {crash:?}"));
    }
}

fn options(scenario: Scenario) -> BrokerOptions {
    BrokerOptions {
        has_lost_records: false,
        mqtt_events: false,
        names_nodes_in_messages: false,
        node_name: None,
        auto_create_topics: scenario == Scenario::NewTopics,
        default_partitions: 1,
        default_copies: 3,
        default_mode: Mode::Gossip,
        preferred_leader_delay: Duration::from_secs(2),
        commit_retention: Duration::from_secs(3600),
        retention_interval: Duration::from_secs(10),
        initial_rebalance_delay: Duration::ZERO,
        // Short enough that the replicas of a node are rebuilt on other nodes during the longer faults.
        rebuild_after: Duration::from_secs(2),
        rebuild_rate: 1 << 20,
        scrub_rate: 0,
        mqtt_linger: Duration::ZERO,
        topic_defaults: TopicSettings::default(),
        memory: memory::MemoryPlan::default(),
    }
}

#[derive(Debug)]
struct SimClock(World, Arc<AtomicI64>);

impl Clock for SimClock {
    fn now(&self) -> Instant {
        self.0.now()
    }

    fn wall(&self) -> Timestamp {
        let millis = self.0.wall().as_millis() + self.1.load(Ordering::Relaxed);
        Timestamp::from_millis(millis).unwrap_or_default()
    }
}

#[derive(Debug)]
struct SeededEntropy(Mutex<Rng>);

impl Entropy for SeededEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().fill(bytes);
    }
}

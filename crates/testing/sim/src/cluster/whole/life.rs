//! The lifecycle of a process: open the store, join or register as a real node does, then serve.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Addresses, CommandOutcome, Registration};
use control::{Control, ControlDeps, ControlError, ControlOptions, JoinSettings, JoiningNode};
use model::{Rng, Site};
use parking_lot::Mutex;
use peer::membership::MemberId;
use simcluster::Machine;
use tokio::time::{sleep, timeout};

use super::super::membership::{Process, address_of};
use super::environment::ProcessEnvironment;
use super::faults::Fault;
use super::process::{ControlPlaneProcess, End};
use super::wire::{SimNetwork, way};
use super::world::{State, World};

/// Time that a joining process waits for one member before trying the next.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval at which a starting member checks whether its peers still admit it.
const ADMISSION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl World {
    /// Starts a process. On an empty disk it bootstraps a cluster if `founds` is set, and joins one otherwise.
    pub(super) fn start(&self, machine: Machine, founds: bool) -> Process {
        let process = {
            let mut state = self.lock();
            state.report.starts += 1;
            let process = state.report.starts;
            let started = state.now();
            state
                .processes
                .insert(process, ControlPlaneProcess::new(machine, started));
            let drift = state.draw_drift();
            state.machines[machine].retired = false;
            state.machines[machine].clocks.reset(drift);
            state.note(format_args!(
                "process {process} starts on machine {machine}"
            ));
            process
        };
        let life = live(self.clone(), process, machine, founds);
        drop(self.spawn(process, life));
        process
    }
}

async fn live(world: World, process: Process, machine: Machine, founds: bool) {
    let control = match open(&world, process, machine).await {
        Ok(control) => control,
        Err(why) => return world.lock().end_soon(process, End::Failed(why)),
    };
    let entered = tokio::select! {
        biased;
        entered = arrive(&world, process, &control, founds) => entered,
        end = watch_for_rejection(&world, process, &control) => Err(end),
    };
    let entered = match entered {
        Ok(entered) => entered,
        Err(end) => return world.lock().end_soon(process, end),
    };
    if let CommandOutcome::Registered {
        id, incarnation, ..
    } = entered
    {
        let me = MemberId {
            node: id,
            incarnation,
            boot: control.boot(),
            renewals: 0,
            address: address_of(machine),
        };
        serve(&world, process, machine, me);
        follow(&world, process, &control).await;
    }
}

/// Retries until the process is registered, then waits for the local catalog to include this boot.
async fn arrive(
    world: &World,
    process: Process,
    control: &Control,
    founds: bool,
) -> Result<CommandOutcome, End> {
    let machine = world.lock().machine_of(process).unwrap_or_default();
    let introduction = introduction(world, machine);
    let entered = loop {
        match enter(world, process, control, &introduction, founds).await {
            Ok(outcome) => break outcome,
            Err(ControlError::Unavailable(_)) => sleep(Duration::from_millis(200)).await,
            Err(error) => return Err(end_of(&error)),
        }
    };
    let mut views = control.watch();
    let seen = views.wait_for(|catalog| {
        let node = control.identity().node().and_then(|id| catalog.node(id));
        node.is_some_and(|node| node.boot == control.boot())
    });
    let seen = seen.await.map(drop);
    seen.map_err(|ended| End::Failed(ended.to_string()))?;
    Ok(entered)
}

/// Periodically presents a starting member's identity to its reachable peers. Returns only if a peer rejects it.
async fn watch_for_rejection(world: &World, process: Process, control: &Control) -> End {
    loop {
        sleep(ADMISSION_CHECK_INTERVAL).await;
        if control.identity().member.is_none() {
            continue;
        }
        let claim = control.claim();
        let state = world.lock();
        let Some(here) = state.machine_of(process) else {
            continue;
        };
        let mut others = state.serving().filter(|(other, _, _)| {
            let there = state.machine_of(*other);
            there.is_some_and(|there| state.links.are_connected(here, there))
                && !state.pause_of(*other).is_on()
        });
        let refusal = others.find_map(|(_, _, other)| other.view().admit(&claim).err());
        if let Some(refusal) = refusal {
            return End::Refused(refusal.to_string());
        }
    }
}

async fn open(world: &World, process: Process, machine: Machine) -> Result<Control, String> {
    let (options, deps) = {
        let mut state = world.lock();
        let seed = state.rng.next();
        let place = &state.machines[machine];
        let environment = Arc::new(ProcessEnvironment {
            world: world.clone(),
            process,
            rng: Mutex::new(Rng::new(seed)),
        });
        let options = ControlOptions {
            is_edge: false,
            store: place.disk.open(),
            timings: place.clocks.timings(&state.timings),
            snapshot_after: Some(state.snapshot_after),
            encryption: catalog::Encryption::Off,
            topic_memory: 0,
        };
        let network = Arc::new(SimNetwork {
            world: world.clone(),
            process,
        });
        let deps = ControlDeps {
            network,
            liveness: environment.clone(),
            clock: environment.clone(),
            entropy: environment,
        };
        (options, deps)
    };
    let control = Control::open(options, deps)
        .await
        .map_err(|error| error.to_string())?;
    let state = &mut *world.lock();
    let boots = &mut state.machines[machine].disk.ancestors;
    state.watch.ledger.note_start(control.boot(), boots);
    if let Some(process) = state.processes.get_mut(&process) {
        process.control = Some(control.clone());
    }
    Ok(control)
}

fn introduction(world: &World, machine: Machine) -> JoinSettings {
    JoinSettings {
        id: world.lock().machines[machine].wanted,
        site: Site::EVERYWHERE,
        addresses: Addresses {
            peer: address_of(machine).to_string(),
            http: String::new(),
        },
        rack: machine.is_multiple_of(3).then(|| "shared".to_owned()),
    }
}

async fn enter(
    world: &World,
    process: Process,
    control: &Control,
    introduction: &JoinSettings,
    founds: bool,
) -> Result<CommandOutcome, ControlError> {
    if let Some(id) = control.identity().node() {
        let introduction = JoinSettings {
            id: Some(id),
            ..introduction.clone()
        };
        return control.register(&introduction).await;
    }
    if founds {
        return control.found(introduction).await;
    }
    let registration = control.registration(introduction).await?;
    let outcome = join(world, process, registration).await?;
    control.joined(&outcome).await?;
    Ok(outcome)
}

/// Sends a join request to each serving process in turn.
async fn join(
    world: &World,
    process: Process,
    registration: Registration,
) -> Result<CommandOutcome, ControlError> {
    let no_response = || ControlError::Unavailable("no member responds".to_owned());
    let here = world.lock().machine_of(process).ok_or_else(no_response)?;
    let others: Vec<(Process, Machine, Control)> = {
        let state = world.lock();
        let members = state
            .serving()
            .map(|(id, _, control)| (id, control.clone()));
        let placed = members.filter_map(|(id, control)| Some((id, state.machine_of(id)?, control)));
        placed.collect()
    };
    for (other, there, control) in others {
        let Some(delay) = way(world, here, there) else {
            continue;
        };
        sleep(delay).await;
        let claim = world.lock().control_of(process).map(Control::claim);
        let claim = claim.ok_or_else(|| ControlError::Unavailable("ended".to_owned()))?;
        if control.view().admit(&claim).is_err() {
            continue;
        }
        let asked = registration.clone();
        let handling = world.spawn(other, async move {
            let newcomer = JoiningNode {
                claim: &claim,
                is_named: true,
            };
            control.handle_join(&newcomer, asked).await
        });
        let Ok(Ok(answer)) = timeout(JOIN_TIMEOUT, handling).await else {
            continue;
        };
        if let (Some(delay), Ok(answer)) = (way(world, there, here), answer) {
            sleep(delay).await;
            return answer.map_err(ControlError::Refused);
        }
    }
    Err(no_response())
}

fn serve(world: &World, process: Process, machine: Machine, me: MemberId) {
    let mut state = world.lock();
    let now = state.now();
    let clocks = state.clocks_of(process);
    state.gossips.start(now, process, machine, clocks, me);
    if let Some(process) = state.processes.get_mut(&process) {
        process.serves = Some((me.node, me.incarnation));
    }
    state.note(format_args!(
        "process {process} serves node {} as {}",
        me.node, me.incarnation
    ));
    drop(state);
    world.notify();
}

/// Feeds catalog changes to the membership, and stops the process once the catalog rejects it.
async fn follow(world: &World, process: Process, control: &Control) {
    let mut views = control.watch();
    loop {
        let catalog = views.borrow_and_update().clone();
        if let Err(refusal) = catalog.admit(&control.claim()) {
            let why = refusal.to_string();
            return world.lock().end_soon(process, End::Refused(why));
        }
        {
            let state = &mut *world.lock();
            let now = world.now();
            let links = &mut state.links;
            state.gossips.set_members(now, process, &catalog, links);
        }
        world.notify();
        if views.changed().await.is_err() {
            return;
        }
    }
}

impl State {
    /// Draws the clock drift for the next process, in thousandths.
    fn draw_drift(&mut self) -> i64 {
        if !self.are_clocks_off || self.rng.chance(30) {
            return 0;
        }
        self.report.faults.note(Fault::ClockDrift);
        let off = 5 + self.rng.below(16).cast_signed();
        if self.rng.chance(50) { off } else { -off }
    }
}

fn end_of(error: &ControlError) -> End {
    match error {
        ControlError::Refused(_) | ControlError::Abandoned(_) => End::Refused(error.to_string()),
        _ => End::Failed(error.to_string()),
    }
}

//! Implements `control`'s `Network` trait on the simulated links. Checks each response's sender and durability.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use catalog::RaftId;
use control::{BoxFuture, Control, Network, NetworkError};
use model::{BootId, Instant};
use simcluster::Machine;
use tokio::time::{sleep, timeout};

use super::super::check::{M5, M6};
use super::super::membership::{Process, machine_at};
use super::bytes::{RaftRequest, asked, is_success};
use super::disk::Record;
use super::faults::Fault;
use super::process::End;
use super::world::{State, World};
use crate::Violation;
use crate::check::ensure;

/// Number of requests buffered for a paused process.
const WAITING_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct SimNetwork {
    pub(super) world: World,
    pub(super) process: Process,
}

impl Network for SimNetwork {
    fn call(
        &self,
        to: RaftId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, NetworkError>> {
        let world = self.world.clone();
        let from = self.process;
        Box::pin(async move {
            world.lock().on_send(from, &request);
            // Spawned so that the request stays in flight if the sender is paused or killed.
            let call = tokio::spawn(timeout(deadline, carry(world, from, to, request)));
            match call.await {
                Ok(Ok(answer)) => answer,
                _ => Err(NetworkError::TimedOut),
            }
        })
    }
}

/// The two ends of a call after a successful handshake.
struct Route {
    machine: Machine,
    process: Process,
    control: Control,
    caller: RaftId,
    boot: BootId,
}

async fn carry(
    world: World,
    from: Process,
    to: RaftId,
    request: Bytes,
) -> Result<Bytes, NetworkError> {
    let here = world
        .lock()
        .machine_of(from)
        .ok_or_else(|| unreachable("ended"))?;
    let machines = world.lock().machines_of(from, to);
    let asked = world.now();
    let mut failure = Some(unreachable("its address is not known"));
    for machine in machines {
        // A cut link would use up the whole timeout, so try the other addresses first.
        let Some(delay) = way(&world, here, machine) else {
            failure = None;
            continue;
        };
        sleep(delay).await;
        if !world.lock().has_room(machine) {
            return lost().await;
        }
        // Spawned so that the request is handled even if the caller gives up.
        let arrived = tokio::spawn(arrive(world.clone(), from, machine, to, request.clone()));
        match arrived.await.map_err(|_| NetworkError::TimedOut)? {
            Ok(answer) => {
                let Some(delay) = way(&world, machine, here) else {
                    return lost().await;
                };
                sleep(delay).await;
                world
                    .lock()
                    .on_brought_back(from, to, asked, &request, &answer);
                return Ok(answer);
            }
            Err(refusal @ NetworkError::Unreachable(_)) => failure = failure.and(Some(refusal)),
            Err(error) => return Err(error),
        }
    }
    match failure {
        Some(failure) => Err(failure),
        None => lost().await,
    }
}

/// Handles a request on the machine's process, waiting first if that process is paused.
async fn arrive(
    world: World,
    from: Process,
    machine: Machine,
    to: RaftId,
    request: Bytes,
) -> Result<Bytes, NetworkError> {
    let receiver = world.lock().process_on(machine);
    if let Some(receiver) = receiver {
        world.wait_for(receiver).await;
    }
    let route = world.lock().route(from, machine, to)?;
    if receiver != Some(route.process) {
        return Err(unreachable("the process exited"));
    }
    world.lock().on_request(from, route.process, &request);
    let process = route.process;
    let there = world.clone();
    let arrived = tokio::time::Instant::now();
    let handling = world.spawn(process, async move {
        let control = &route.control;
        let answer = control.handle(route.caller, route.boot, request.clone());
        let answer = answer.await;
        there
            .lock()
            .on_answer(&route, to, arrived, &request, &answer);
        answer
    });
    // The task is aborted if the process exits.
    handling.await.map_err(|_| NetworkError::TimedOut)
}

/// Returns a message's one-way delay, or `None` if the link is cut.
pub(super) fn way(world: &World, from: Machine, to: Machine) -> Option<Duration> {
    if from == to {
        return Some(Duration::ZERO);
    }
    world.lock().links.stream(from, to)
}

async fn lost<T>() -> T {
    std::future::pending().await
}

fn unreachable(why: impl ToString) -> NetworkError {
    NetworkError::Unreachable(why.to_string())
}

impl World {
    async fn wait_for(&self, process: Process) {
        let pause = self.lock().pause_of(process);
        if pause.is_on() {
            self.lock().note_waiting(process, 1);
            pause.over().await;
            self.lock().note_waiting(process, -1);
        }
    }
}

impl State {
    fn has_room(&mut self, machine: Machine) -> bool {
        let process = self.process_on(machine);
        let process = process.and_then(|id| self.processes.get(&id));
        let has_room = process.is_none_or(|process| process.waiting < WAITING_MAX);
        if !has_room {
            self.report.faults.note(Fault::QueueFull);
        }
        has_room
    }

    fn note_waiting(&mut self, process: Process, more: isize) {
        if let Some(process) = self.processes.get_mut(&process) {
            process.waiting = process.waiting.saturating_add_signed(more);
        }
        if more > 0 {
            self.report.faults.note(Fault::ArrivedLate);
        }
    }

    /// Returns the machines to try for node `to`, in a real node's order: the address in the caller's catalog, then the
    /// latest process that claims the node id.
    fn machines_of(&self, from: Process, to: RaftId) -> Vec<Machine> {
        let is_named = |control: &Control| control.identity().node() == Some(to.node());
        let hint = self
            .processes
            .values()
            .rev()
            .find(|process| process.control.as_ref().is_some_and(is_named));
        let catalog = self.control_of(from).map(Control::view);
        let known = catalog.as_ref().and_then(|catalog| catalog.node(to.node()));
        let address = known.and_then(|node| node.addresses.peer.parse::<SocketAddr>().ok());
        let mut machines: Vec<Machine> = address.and_then(machine_at).into_iter().collect();
        machines.extend(hint.map(|process| process.machine));
        machines.dedup();
        machines
    }

    /// Simulates the handshake: each side's catalog must admit the other, and the callee must have the Raft id `to`.
    fn route(
        &mut self,
        from: Process,
        machine: Machine,
        to: RaftId,
    ) -> Result<Route, NetworkError> {
        let process = self.process_on(machine);
        let process = process.ok_or_else(|| unreachable("no process is running"))?;
        let open = |process, why| self.control_of(process).ok_or_else(|| unreachable(why));
        let control = open(process, "not open yet")?.clone();
        let caller = open(from, "ended")?.clone();
        caller.view().admit(&control.claim()).map_err(unreachable)?;
        if let Err(refusal) = control.view().admit(&caller.claim()) {
            self.end_soon(from, End::Refused(refusal.to_string()));
            return Err(unreachable(refusal));
        }
        let member = caller
            .identity()
            .member
            .ok_or_else(|| unreachable("no member"))?;
        let named = control.identity().member.map(|member| member.raft_id);
        if named != Some(to) {
            return Err(unreachable("another disk"));
        }
        Ok(Route {
            machine,
            process,
            control,
            caller: member.raft_id,
            boot: caller.boot(),
        })
    }

    fn on_send(&mut self, from: Process, request: &[u8]) {
        if let RaftRequest::Transfer { vote, to } = asked(request) {
            self.on_transfer(from, vote, RaftId(to));
        }
    }

    fn on_request(&mut self, from: Process, by: Process, request: &[u8]) {
        if let RaftRequest::Transfer { vote, .. } = asked(request) {
            self.watch.note_transfer_heard(vote, by);
        }
        self.note_message(from, by, request);
    }

    fn on_brought_back(
        &mut self,
        from: Process,
        to: RaftId,
        at: Instant,
        request: &[u8],
        answer: &[u8],
    ) {
        if let RaftRequest::Append { vote, last } = asked(request)
            && is_success(answer)
        {
            self.watch.note_taken(from, to, vote, last, at);
        }
    }

    fn on_answer(
        &mut self,
        route: &Route,
        to: RaftId,
        arrived: tokio::time::Instant,
        request: &[u8],
        answer: &[u8],
    ) {
        let record = self.machines[route.machine].disk.record.lock();
        let kept = m5_durable_before_response(&record, arrived, request, answer);
        drop(record);
        let named = route.control.identity().member.map(|member| member.raft_id);
        let right = ensure(named == Some(to), M6, || {
            format!("{to:?} was asked, and {named:?} answers")
        });
        let process = route.process;
        self.note_message(process, process, answer);
        self.hold(
            kept.and(right)
                .map_err(|it| it.at(format!("process {process}"))),
        );
    }
}

/// Checks M5: a granted vote or accepted entries are durable before the response. Entries that a newer leader truncated
/// after the request arrived still count.
fn m5_durable_before_response(
    record: &Record,
    arrived: tokio::time::Instant,
    request: &[u8],
    answer: &[u8],
) -> Result<(), Violation> {
    if !is_success(answer) {
        return Ok(());
    }
    let (vote, last) = match asked(request) {
        RaftRequest::Append { vote, last } => (vote, last),
        RaftRequest::Vote(vote) => (vote, None),
        RaftRequest::Transfer { .. } | RaftRequest::Other => return Ok(()),
    };
    let kept = record.vote.map(|(term, node, _)| (term, node));
    ensure(kept >= Some((vote.0, vote.1)), M5, || {
        format!("accepted {vote:?}, but the disk has {kept:?}")
    })?;
    let is_kept = last.is_none_or(|last| record.has_reached(last, arrived));
    ensure(is_kept, M5, || {
        format!("acknowledged entries up to {last:?}, but they are not on the disk")
    })
}

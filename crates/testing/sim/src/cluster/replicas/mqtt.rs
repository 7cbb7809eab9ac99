//! Simulates MQTT. Clients with persistent sessions publish and subscribe during the faults, and keep changing nodes. So do
//! devices with wills and clean starts.
//!
//! The seed modulo 3 selects the mode of the topic: leader, gossip, or changing. The last two have an edge node if the seed
//! is even.

mod client;
mod device;
mod ledger;
mod wills;

use std::sync::Arc;
use std::time::Duration;

use model::{Mode, TopicName};
use mqtt::session::{OutboundPacket, RetainHandling};
use mqtt::{DEFAULT_TOPIC, Message, Qos};
use parking_lot::Mutex;
use simcluster::Machine;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use self::client::{ALL_MESSAGES, Client};
use self::device::Device;
use self::ledger::Ledger;
use super::check::{M1, M5, M7};
use super::mqtt_door::{Login, Socket, subscribe};
use super::world::World;
use crate::check::{Violation, ensure};

const FAULT_PHASE: Duration = Duration::from_secs(30);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(90);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RETAINED_TIMEOUT: Duration = Duration::from_secs(2);
/// For each client, the QoS of its subscription.
const CLIENTS: [Qos; 3] = [Qos::AtLeastOnce, Qos::ExactlyOnce, Qos::ExactlyOnce];
const DEVICES: usize = 6;

pub(super) async fn live(world: &World, seed: u64) -> Result<(), Violation> {
    world.start_cluster(world.machine_count());
    let topic = world
        .create_topic(world.new_topic(DEFAULT_TOPIC, 3))
        .await?;
    let mode = world.lock().mode;
    let ledger = Arc::new(Mutex::new(Ledger::new(mode)));
    let clients = CLIENTS.into_iter().enumerate().map(|(number, qos)| {
        let client = Client::new(world.clone(), Arc::clone(&ledger), number, qos);
        tokio::spawn(client.run())
    });
    let clients: Vec<_> = clients.collect();
    let devices = (0..DEVICES).map(|it| Device::new(world.clone(), Arc::clone(&ledger), it));
    let devices = Vec::from_iter(devices.map(|it| tokio::spawn(it.run())));
    drop(tokio::spawn(wills::watch(world.clone())));

    // Wait before the faults begin, so that most seeds create the internal topics while there is a majority.
    world.pass(Duration::from_secs(1)).await?;
    let mut operators = Vec::new();
    if world.chance(60) {
        operators.push(tokio::spawn(world.clone().move_coordinators("__hark_mqtt")));
    }
    if seed % 3 == 2 {
        operators.push(tokio::spawn(switch_modes(world.clone(), topic.name)));
    }
    world.storm(FAULT_PHASE).await?;

    world.heal();
    operators.iter().for_each(JoinHandle::abort);
    ledger.lock().is_calm = true;
    wait_for(world, M1, async || ledger.lock().first_missing()).await?;
    wait_for(world, M5, async || {
        retained_difference(world, &ledger).await
    })
    .await?;
    clients.iter().for_each(JoinHandle::abort);

    for device in devices {
        let device = device.await;
        let device = device.unwrap_or_else(|error| panic!("a device has failed: {error}"));
        wait_for(world, M7, async || device.missing_will().await).await?;
        for machine in members(world) {
            device.check_session(machine).await?;
        }
    }

    if let Some(machine) = members(world).pop() {
        wills::check_repeats(world, machine).await?;
    }

    // Run the periodic check once more, to report any violation that the clients have recorded meanwhile.
    world.pass(CHECK_INTERVAL).await
}

async fn switch_modes(world: World, topic: TopicName) {
    let topic = &topic;
    for mode in [Mode::Leader, Mode::Gossip].into_iter().cycle() {
        world.think(4_000).await;
        let switched = world.request(|it| async move { it.switch_mode(topic, mode, None).await });
        let switched = switched.await.map(|it| it.map(|topic| topic.id));
        world.note(format_args!("switching to {mode:?}: {switched:?}"));
        world.lock().report.switches += u64::from(matches!(switched, Some(Ok(_))));
    }
}

/// Polls until `obstacle` returns `None`. On timeout, reports its last result as a violation of `invariant`.
async fn wait_for(
    world: &World,
    invariant: &'static str,
    obstacle: impl AsyncFn() -> Option<String>,
) -> Result<(), Violation> {
    let until = world.now().after(CONVERGENCE_TIMEOUT);
    loop {
        world.pass(CHECK_INTERVAL).await?;
        let Some(obstacle) = obstacle().await else {
            return Ok(());
        };
        ensure(world.now() < until, invariant, || obstacle)?;
    }
}

/// Describes the nodes' retained messages if they differ, or if no node has one although one was published.
async fn retained_difference(world: &World, ledger: &Mutex<Ledger>) -> Option<String> {
    let mut numbers = Vec::new();
    for machine in members(world) {
        let message = retained_on(world, machine, ALL_MESSAGES).await;
        let number = message.map(|it| ledger.lock().identify(&it));
        numbers.push(number.and_then(|it| world.record_violation(it)));
    }
    let is_equal = numbers.iter().all(|it| *it == numbers[0]);
    let is_lost = numbers[0].is_none() && ledger.lock().has_retained();
    (!is_equal || is_lost).then(|| format!("the nodes retain {numbers:?}"))
}

/// Returns the machines that no operator has removed.
fn members(world: &World) -> Vec<Machine> {
    let all = 0..world.machine_count();
    Vec::from_iter(all.filter(|it| !world.lock().machines[*it].is_removed))
}

/// Returns the retained message that a new subscriber gets from a node.
async fn retained_on(world: &World, machine: Machine, filter: &str) -> Option<Message> {
    let received = async {
        let mut socket = Socket::connect(world, machine, Login::ANONYMOUS).await?;
        socket.send(subscribe(filter, Qos::AtMostOnce, RetainHandling::Always));
        loop {
            if let OutboundPacket::Publish(publish) = socket.receive().await?
                && publish.delivery.grant.retain
            {
                return Some(publish.delivery.entry.message.clone());
            }
        }
    };
    timeout(RETAINED_TIMEOUT, received).await.ok()?
}

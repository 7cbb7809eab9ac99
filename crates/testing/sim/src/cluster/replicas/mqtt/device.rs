//! A device with a will, which sometimes starts clean, and loses power when the faults end.
//!
//! It subscribes to a new filter after each clean start, so a filter shows which of its sessions it belongs to.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use mqtt::session::{InboundPacket, OutboundPacket, RetainHandling};
use mqtt::{ClientId, Filter, Message, PacketId, Qos, Will};
use parking_lot::Mutex;
use simcluster::Machine;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::super::check::M6;
use super::super::mqtt_door::{Login, Socket, subscribe};
use super::super::world::World;
use super::client::{CONNECT_TIMEOUT, KEEP_ALIVE};
use super::ledger::Ledger;
use super::{members, retained_on};
use crate::check::{Violation, ensure};

const ONLINE: &str = "online";
const OFFLINE: &str = "offline";
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Device {
    world: World,
    ledger: Arc<Mutex<Ledger>>,
    id: ClientId,
    /// True if the will is the retained status `offline`. Otherwise it is an alarm that is not retained, and whose
    /// payload is unique to the connection.
    retains_will: bool,
    attempts: usize,
    /// The connection attempts that have timed out. Their nodes may still resume the session.
    abandoned: Vec<JoinHandle<()>>,
    /// The number of clean starts that had a CONNACK.
    clean_starts: usize,
    /// True if a node that had not learned of the last clean start may have resumed the session that it ended.
    may_be_revived: bool,
    has_connected: bool,
}

impl Device {
    pub(super) fn new(world: World, ledger: Arc<Mutex<Ledger>>, number: usize) -> Self {
        Self {
            world,
            ledger,
            id: format!("device-{number}").into(),
            retains_will: !number.is_multiple_of(3),
            attempts: 0,
            abandoned: Vec::new(),
            clean_starts: 0,
            may_be_revived: false,
            has_connected: false,
        }
    }

    /// Keeps connecting to random nodes until the faults end. The device then loses power, and is returned for the
    /// checks.
    pub(super) async fn run(mut self) -> Self {
        while !self.ledger.lock().is_calm {
            self.world.think(500).await;
            let machine = self.world.below(self.world.machine_count() as u64) as Machine;
            let is_clean = self.world.chance(30);
            let login = Login {
                client: Some(self.id.clone()),
                is_clean,
                is_persistent: !is_clean || self.world.chance(50),
                will: Some(self.next_will()),
            };

            let has_pending_connect = self.abandoned.iter().any(|it| !it.is_finished());
            let Some(socket) = self.connect(machine, login).await else {
                self.may_be_revived |= !is_clean;
                continue;
            };
            if is_clean {
                self.clean_starts += 1;
                self.may_be_revived = has_pending_connect;
            }
            self.may_be_revived |= !self.has_only_current(&socket.filters);
            self.has_connected = true;
            self.note(format_args!(
                "connects to node {machine}, clean: {is_clean}, resumed: {}",
                socket.is_resumed
            ));

            self.stay(socket).await;
            self.note(format_args!("leaves"));
        }
        self
    }

    /// Describes a node that does not retain the will of the dead device (M7).
    pub(super) async fn missing_will(&self) -> Option<String> {
        if !(self.retains_will && self.has_connected) {
            return None;
        }
        let name = self.status(OFFLINE).name;
        for machine in members(&self.world) {
            let status = retained_on(&self.world, machine, &name).await;
            let status = status.map(|it| it.payload);
            if status != Some(OFFLINE.into()) {
                return Some(format!("node {machine} retains {status:?} for {name}"));
            }
        }
        None
    }

    /// Resumes the session on a node, and fails (M6) if it has a subscription from before the last clean start.
    pub(super) async fn check_session(&self, machine: Machine) -> Result<(), Violation> {
        let login = Login::persistent(self.id.clone());
        let socket = Socket::connect(&self.world, machine, login).await;
        let filters = socket.map(|it| it.filters).unwrap_or_default();

        let is_excused = self.may_be_revived && self.ledger.lock().may_diverge();
        ensure(is_excused || self.has_only_current(&filters), M6, || {
            let current = self.filter();
            format!("node {machine} resumes {filters:?}, although only {current} is current")
        })
    }

    async fn connect(&mut self, machine: Machine, login: Login) -> Option<Socket> {
        let world = self.world.clone();
        let mut connected = Box::pin(async move { Socket::connect(&world, machine, login).await });
        if let Ok(socket) = timeout(CONNECT_TIMEOUT, &mut connected).await {
            return socket;
        }
        self.abandoned
            .push(tokio::spawn(async { drop(connected.await) }));
        None
    }

    fn next_will(&mut self) -> Will {
        self.attempts += 1;
        let mut message = self.status(OFFLINE);
        if !self.retains_will {
            message.name = format!("alarms/{}", self.id).into();
            message.payload = format!("{} {}", self.id, self.attempts).into();
            message.retain = false;
        }
        Will {
            message,
            delay_seconds: 0,
        }
    }

    fn has_only_current(&self, filters: &[Filter]) -> bool {
        filters.iter().all(|it| it.as_str() == self.filter())
    }

    /// Publishes the device's status until the node closes the connection, the device moves, or the faults end.
    async fn stay(&self, mut socket: Socket) {
        let filter = self.filter();
        socket.send(subscribe(&filter, Qos::AtLeastOnce, RetainHandling::Never));

        let reports_max = if self.world.chance(60) { 4 } else { 30 };
        for _ in 0..=self.world.below(reports_max) {
            if self.ledger.lock().is_calm {
                // Lose power: keep the socket open but silent for as long as a node would take to notice.
                return sleep(KEEP_ALIVE).await;
            }
            let report = self.status(ONLINE);
            socket.send(InboundPacket::Publish(Some(PacketId::MIN), report));

            let until = Instant::now() + REPORT_INTERVAL;
            while let Ok(packet) = timeout_at(until, socket.receive()).await {
                if matches!(packet, None | Some(OutboundPacket::Disconnect(_))) {
                    return;
                }
            }
        }
    }

    fn filter(&self) -> String {
        format!("commands/{}/{}", self.id, self.clean_starts)
    }

    fn status(&self, text: &'static str) -> Message {
        Message {
            name: format!("status/{}", self.id).into(),
            payload: text.into(),
            qos: Qos::AtLeastOnce,
            retain: true,
            ..Message::default()
        }
    }

    fn note(&self, event: fmt::Arguments<'_>) {
        self.world.note(format_args!("{} {event}", self.id));
    }
}

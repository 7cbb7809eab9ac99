//! Simulated machines and processes.

use std::time::Duration;

use control::Control;
use control::testing::PauseSwitch;
use model::{Incarnation, Instant, NodeId};
use simcluster::Machine;
use tokio::task::AbortHandle;

use super::super::clocks::ClockErrors;
use super::disk::ControlPlaneDisk;

#[derive(Debug)]
pub(super) struct ControlPlaneMachine {
    pub(super) disk: ControlPlaneDisk,
    pub(super) backup: Option<ControlPlaneDisk>,
    /// The node id to request when joining.
    pub(super) wanted: Option<NodeId>,
    /// Set if the machine is unused or the cluster rejected its last process. Such a machine is not restarted.
    pub(super) retired: bool,
    pub(super) clocks: ClockErrors,
}

#[derive(Debug)]
pub(super) struct ControlPlaneProcess {
    pub(super) machine: Machine,
    pub(super) started: Instant,
    /// `None` until the store has opened.
    pub(super) control: Option<Control>,
    /// The registered identity, or `None` before registration.
    pub(super) serves: Option<(NodeId, Incarnation)>,
    pub(super) stops: bool,
    /// Set once the process must exit.
    pub(super) ends: Option<End>,
    /// Pauses the tasks that the simulator runs for this process. `Control` has a separate pause switch.
    pub(super) pause: PauseSwitch,
    pub(super) waiting: usize,
    tasks: Vec<AbortHandle>,
}

#[derive(Debug, Clone)]
pub(super) enum End {
    /// A failure that a restart may fix.
    Failed(String),
    /// The cluster rejected the process, so it must not be restarted.
    Refused(String),
}

impl ControlPlaneMachine {
    pub(super) fn new(number: usize, sync: Duration) -> Self {
        Self {
            disk: ControlPlaneDisk::new(sync),
            backup: None,
            wanted: u16::try_from(number).ok().map(NodeId),
            retired: true,
            clocks: ClockErrors::default(),
        }
    }
}

impl ControlPlaneProcess {
    pub(super) fn new(machine: Machine, started: Instant) -> Self {
        Self {
            machine,
            started,
            control: None,
            serves: None,
            stops: false,
            ends: None,
            pause: PauseSwitch::default(),
            waiting: 0,
            tasks: Vec::new(),
        }
    }

    pub(super) fn pause(&self) {
        self.pause.begin();
        if let Some(control) = &self.control {
            control.pause().begin();
        }
    }

    pub(super) fn resume(&self) {
        self.pause.end();
        if let Some(control) = &self.control {
            control.pause().end();
        }
    }

    /// Kills the process, even if it is paused.
    pub(super) fn end(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        if let Some(control) = &self.control {
            control.crash();
        }
        self.resume();
    }

    pub(super) fn remember(&mut self, task: AbortHandle) {
        if self.tasks.len() >= 64 {
            self.tasks.retain(|task| !task.is_finished());
        }
        self.tasks.push(task);
    }
}

//! Hooks for tests that run all services of a broker.

use broker_api::error::GroupError;
use groups::{GroupName, Request};

use crate::Groups;
use crate::member::name;

impl Groups {
    /// Returns the number of consumers for which this node keeps state between requests.
    pub fn count_slots(&self) -> usize {
        let coordinators = self.coordinators.all();
        coordinators.iter().map(|it| it.slots.count()).sum()
    }

    /// Passes a request to a group's state machine and wakes the group's polls, without yielding in between.
    pub fn submit_and_wake(&self, group: &str, request: Request) -> Result<(), GroupError> {
        let parsed = name::<GroupName>(group)?;
        if let Some(coordinator) = self.running_coordinators_of(group).last() {
            drop(coordinator.request(request));
            coordinator.slots.notify(&parsed);
        }
        Ok(())
    }
}

//! Moves a group to another position in a topic.

use broker_api::error::GroupError;
use broker_api::{GroupDescription, GroupReset};
use groups::GroupName;

use super::Groups;
use super::coordinator::Coordinator;
use super::member::new_name;

impl Groups {
    pub(crate) async fn reset_group(
        &self,
        coordinator: &Coordinator,
        reset: &GroupReset,
    ) -> Result<GroupDescription, GroupError> {
        let group = new_name::<GroupName>(&reset.group)?;
        if let Some(queue) = coordinator.queues.get(&group) {
            return self.queues.reset(&queue, reset).await;
        }
        let mut described = self.group(coordinator, group.as_str())?;
        let mut commits = coordinator.commits(&group, None);
        let positions = self.read.positions_after(reset, &commits).await?;
        if reset.is_dry_run {
            commits.extend(positions);
            described.commits = self.positions_of(commits);
            return Ok(described);
        }
        self.set_positions(coordinator, &group, positions).await?;
        self.group(coordinator, group.as_str())
    }
}

//! The users that groups count towards, and those of their members.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quota::Tenant;
use sorted::SortedSet;

use super::Coordinator;
use crate::{GroupName, LeaveRequest, MemberId, Request};

impl Coordinator {
    /// Names the sender of the next request. Returns the tenant whose room limits the request: that of its group, or else the
    /// sender's.
    pub fn set_sender(&mut self, request: &Request, sender: Tenant) -> Tenant {
        let grown = request.grown_group();
        let tenant = grown.and_then(|name| self.adopt(name, &sender));
        self.creator = sender;
        tenant.unwrap_or_else(|| self.creator.clone())
    }

    /// Gives a group to `tenant`, unless it belongs to a user. Returns the group's tenant.
    pub fn adopt(&mut self, name: &GroupName, tenant: &Tenant) -> Option<Tenant> {
        let holding = &mut self.groups.get_mut(name)?.holding;
        holding.adopt(tenant);
        Some(holding.tenant().clone())
    }

    pub fn tenant_of(&self, name: &GroupName) -> Tenant {
        let group = self.groups.get(name);
        group
            .map(|it| it.holding.tenant().clone())
            .unwrap_or_default()
    }

    /// Names the user of the member that the next request adds or keeps alive.
    pub fn set_user(&mut self, user: Option<Arc<str>>) {
        self.user = user;
    }

    /// Returns a member's user. The host stores it beside the [member's record](crate::StateRecord::members).
    pub fn user_of(&self, group: &GroupName, member: &MemberId) -> Option<&Arc<str>> {
        self.groups.get(group)?.users.get(member)
    }

    pub fn restore_user(&mut self, group: &GroupName, member: MemberId, user: Arc<str>) {
        if let Some(group) = self.groups.get_mut(group) {
            group.restore_user(member, user);
        }
    }

    /// Returns the requests that remove the members of these users, and every mention of them.
    pub fn leaves_of(&self, users: &SortedSet<String>) -> Vec<LeaveRequest> {
        let leaves = self.groups.values().map(|it| it.leave_of(users));
        leaves.filter(|it| !it.members.is_empty()).collect()
    }
}

//! Tracks the user whose quota each group counts against, and the user of each member.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quota::Tenant;
use sorted::SortedSet;

use super::Coordinator;
use crate::{GroupName, LeaveRequest, MemberId, Request};

impl Coordinator {
    /// Sets the sender of the next request, and returns the tenant whose quota limits that request.
    ///
    /// If the request may add state to an existing group, the group's owner pays for it. Otherwise the sender does.
    pub fn set_sender(&mut self, request: &Request, sender: Tenant) -> Tenant {
        let grown = request.grown_group();
        let tenant = grown.and_then(|name| self.adopt(name, &sender));
        self.creator = sender;
        tenant.unwrap_or_else(|| self.creator.clone())
    }

    /// Makes `tenant` the owner of a group, unless the group already belongs to a user. Returns the group's tenant.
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

    /// Sets the user of the member that the next request adds or keeps alive.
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

    /// Returns the leave requests that remove all group members of these users. Once they are handled, no group refers
    /// to the users.
    pub fn leaves_of(&self, users: &SortedSet<String>) -> Vec<LeaveRequest> {
        let leaves = self.groups.values().map(|it| it.leave_of(users));
        leaves.filter(|it| !it.members.is_empty()).collect()
    }
}

//! The users that groups count towards.

use quota::Tenant;

use super::Coordinator;
use crate::{GroupName, Request};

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
}

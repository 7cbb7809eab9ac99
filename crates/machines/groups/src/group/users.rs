//! The users of a group's members.

use alloc::string::String;
use alloc::sync::Arc;

use sorted::SortedSet;

use super::{Context, Group};
use crate::{LeaveRequest, LeavingMember, MemberId};

impl Group {
    pub(super) fn note_user(&mut self, cx: &Context<'_>, id: &MemberId) {
        if let Some(user) = cx.user.filter(|it| self.users.get(id) != Some(*it)) {
            self.users.insert(id.clone(), Arc::clone(user));
        }
    }

    pub(crate) fn restore_user(&mut self, id: MemberId, user: Arc<str>) {
        if self.members.get(&id).is_some() {
            self.users.insert(id, user);
        }
    }

    /// Forgets the users of departed members, once there are more entries than members.
    pub(crate) fn prune_users(&mut self) {
        let members = &self.members;
        let reserved = &self.reserved;
        if self.users.len() > members.len() + reserved.len() {
            self.users
                .retain(|id, _| members.get(id).is_some() || reserved.contains_key(id));
        }
    }

    pub(crate) fn leave_of(&self, users: &SortedSet<String>) -> LeaveRequest {
        let held = self.users.iter().filter(|(_, it)| users.contains(&***it));
        let members = held.map(|(id, _)| LeavingMember {
            member: Some(id.clone()),
            instance: self.members.get(id).and_then(|it| it.instance.clone()),
        });
        LeaveRequest {
            group: self.name.clone(),
            members: members.collect(),
        }
    }
}

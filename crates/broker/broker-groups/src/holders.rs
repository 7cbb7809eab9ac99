//! Tracks the users that own group members and leases. Keeps their names in memory and in the log, and releases the
//! members and leases of deleted users.
//!
//! The `hark-holders` header of a record has one line for each member or lease in the record. The line is the user's
//! [`stamp`], `*` if there is no user, or empty if the user is the same as in the previous line. Release 0.3.0 ignores
//! the header.

use std::sync::Arc;

use broker_partitions::node::accounts::{stamp, user_of_stamp};
use broker_partitions::node::tenants::current_tenant;
use catalog::Catalog;
use groups::Request;
use model::{Header, Record};
use parking_lot::Mutex;
use sorted::SortedSet;

use crate::Groups;

const HEADER: &[u8] = b"hark-holders";
/// No user can have this name.
const NO_USER: &str = "*";

/// The interned user names of all members and leases on this node. A name's reference count tells whether any member or
/// lease still uses it.
#[derive(Debug, Default)]
pub(crate) struct InternedUserNames(Mutex<SortedSet<Arc<str>>>);

impl Groups {
    /// Returns the users that own a member or a lease at this node's coordinators. Uses reference counts instead of a
    /// scan.
    pub fn holders(&self) -> Vec<Arc<str>> {
        let mut names = self.queues.usage.holders.0.lock();
        names.retain(|it| Arc::strong_count(it) > 1);
        names.iter().cloned().collect()
    }

    /// Removes the members of deleted users from this node's groups, and returns their leases to the queues.
    pub fn release_users(&self, users: &SortedSet<String>) {
        if !self.holders().iter().any(|it| users.contains(&**it)) {
            return;
        }
        let users = Arc::new(users.clone());
        for coordinator in self.coordinators.all() {
            for leave in coordinator.with_machine(|it| it.leaves_of(&users)) {
                let group = leave.group.clone();
                let now = self.node.now();
                for consumer in leave.members.iter().filter_map(|it| it.instance.as_ref()) {
                    coordinator.retire(&coordinator.slots.known(&group, consumer, None, now));
                }
                coordinator.call_now(Request::Leave(leave));
                coordinator.slots.notify(&group);
            }
            coordinator.queues.release_users(&users);
        }
    }
}

impl InternedUserNames {
    /// Returns the user on whose behalf the current request runs.
    pub(crate) fn current(&self) -> Option<Arc<str>> {
        current_tenant().name().map(|it| self.shared(it))
    }

    /// Returns the users that [`with_holders`] has stored in a record's header.
    pub(crate) fn of_record(
        &self,
        record: &Record,
        catalog: &Catalog,
    ) -> impl Iterator<Item = Option<Arc<str>>> {
        let header = record.headers.iter().find(|it| it.name == HEADER);
        let text = header.and_then(|it| str::from_utf8(it.value.as_deref()?).ok());
        let mut user = None;
        text.unwrap_or_default().lines().map(move |line| {
            if !line.is_empty() {
                user = (line != NO_USER).then(|| self.shared(user_of_stamp(catalog, line)));
            }
            user.clone()
        })
    }

    fn shared(&self, name: &str) -> Arc<str> {
        let mut names = self.0.lock();
        names.get(name).cloned().unwrap_or_else(|| {
            let name = Arc::from(name);
            names.insert(Arc::clone(&name));
            name
        })
    }
}

pub(crate) fn with_holders<'a>(
    mut record: Record,
    users: impl Iterator<Item = Option<&'a Arc<str>>>,
    catalog: &Catalog,
) -> Record {
    let mut text = String::new();
    let mut last = None;
    for user in users {
        if user != std::mem::replace(&mut last, user) {
            text.push_str(&user.map_or_else(|| NO_USER.into(), |it| stamp(catalog, it)));
        }
        text.push('\n');
    }
    if text.bytes().any(|it| it != b'\n') {
        record.headers.push(Header {
            name: HEADER.into(),
            value: Some(text.into()),
        });
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_has_a_line_for_each_holder() {
        let rows: [(&[Option<&str>], _); 3] = [
            (&[Some("a"), Some("a"), Some("b")], "a\n\nb\n"),
            (&[None, Some("a"), None, None], "\na\n*\n\n"),
            (&[Some("corp:a")], "corp:a\n"),
        ];
        let catalog = Catalog::default();
        for (users, text) in rows {
            let users = Vec::from_iter(users.iter().map(|it| it.map(Arc::<str>::from)));
            let record = with_holders(
                Record::default(),
                users.iter().map(Option::as_ref),
                &catalog,
            );
            assert_eq!(record.headers[0].value.as_deref(), Some(text.as_bytes()));
            let names = InternedUserNames::default();
            assert_eq!(Vec::from_iter(names.of_record(&record, &catalog)), users);
        }
        let record = with_holders(Record::default(), [None, None].into_iter(), &catalog);
        assert_eq!(record, Record::default());
    }
}

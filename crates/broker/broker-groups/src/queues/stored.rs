//! The records of queues in `__groups`. The key is the byte 3, then the queue's name. The value is a [`queue::Record`],
//! or absent if the queue was deleted.

use std::sync::Arc;
use std::time::Duration;

use groups::GroupName;
use model::{Record, Timestamp};
use queue::Loader;
use quota::Tenant;
use sorted::SortedMap;

const KEY_TAG: u8 = 3;

#[derive(Debug, Default)]
pub(crate) struct QueueLoaders(pub(super) SortedMap<GroupName, (Loader, Tenant)>);

pub(crate) fn is_queue_record(record: &Record) -> bool {
    matches!(record.key.as_deref(), Some([KEY_TAG, ..]))
}

pub(super) fn encode(name: &GroupName, record: Option<&queue::Record>) -> Record {
    Record {
        key: Some([&[KEY_TAG], name.as_str().as_bytes()].concat().into()),
        value: record.map(|it| it.encode().into()),
        ..Record::default()
    }
}

impl QueueLoaders {
    pub(crate) fn apply(
        &mut self,
        record: &Record,
        tenant: Tenant,
        users: impl Iterator<Item = Option<Arc<str>>>,
        now: Timestamp,
    ) -> Result<(), String> {
        let key = record.key.as_ref();
        let name = key.and_then(|key| str::from_utf8(key.get(1..)?).ok()?.parse().ok());
        let name: GroupName = name.ok_or("a record has an invalid queue name")?;
        match &record.value {
            Some(value) => {
                let mut decoded =
                    queue::Record::decode(value).map_err(|error| error.to_string())?;
                decoded.set_lease_users(users);
                let age = now.as_millis() - record.timestamp.unwrap_or(now).min(now).as_millis();
                let age = Duration::from_millis(age.unsigned_abs());
                let stored = self.0.entry(name).or_default();
                stored.0.apply(decoded.aged(age));
                stored.1 = tenant;
            }
            None => drop(self.0.remove(&name)),
        }
        Ok(())
    }
}

//! Limits the number and size of the messages that wait on a node, and keeps a reserve for users who have few waiting
//! messages.

use broker_api::error::ScheduleError;
use memory::FairPool;

use super::Scheduler;
use crate::rpc::TargetTopic;

/// A node accepts one waiting message for each this many bytes of its memory limit.
const MEMORY_PER_MESSAGE: u64 = 500;
const MESSAGES_MAX: u64 = 8_000_000;
/// The maximum total size of the waiting messages. It bounds the time that a restart or a failover takes to load them.
const BYTES_MAX: u64 = 2 << 30;
/// The reserve for users with few messages is this fraction (1/n) of each limit, on top of the limit.
const RESERVE_DIVISOR: usize = 16;

/// A number of messages, and their size.
pub(super) type Amounts = [u64; 2];

impl Scheduler {
    /// Returns the number of messages and bytes that a topic may still add. The result includes the reserve only if
    /// `wanted` does not fit without it.
    pub(super) fn room(&self, target: &TargetTopic, wanted: Amounts) -> Amounts {
        let shards = self.shards.all();
        let limits = self.limits();
        let mut open = limits;
        for shard in &shards {
            let held = shard.with_index(|it| [it.messages(), it.bytes()]);
            open = [
                open[0].saturating_sub(held[0]),
                open[1].saturating_sub(held[1]),
            ];
        }
        if fits(wanted, open) {
            return open;
        }

        let pools = limits
            .map(|it| it as usize)
            .map(|it| FairPool::with_reserve(it, it / RESERVE_DIVISOR));
        let shares_of = |topic: &TargetTopic| {
            let holder = self.topics.holder_of(topic.id, &topic.name);
            pools.each_ref().map(|it| it.holder(&holder).share())
        };

        let held = shards
            .iter()
            .flat_map(|it| it.with_index(|it| it.amounts()));
        let _others = Vec::from_iter(held.map(|(topic, [messages, bytes])| {
            let mut shares = shares_of(&topic);
            shares[0].set(messages as usize);
            shares[1].set(bytes as usize);
            shares
        }));
        shares_of(target).map(|it| it.room() as u64)
    }

    pub(super) fn check_room(&self, wanted: Amounts, room: Amounts) -> Result<(), ScheduleError> {
        let [messages, bytes] = self.limits();
        if fits(wanted, room) {
            Ok(())
        } else {
            Err(ScheduleError::Limit { messages, bytes })
        }
    }

    fn limits(&self) -> Amounts {
        let memory = self.node.options.memory.limit.bytes;
        [MESSAGES_MAX.min(memory / MEMORY_PER_MESSAGE), BYTES_MAX]
    }
}

const fn fits(wanted: Amounts, room: Amounts) -> bool {
    wanted[0] <= room[0] && wanted[1] <= room[1]
}

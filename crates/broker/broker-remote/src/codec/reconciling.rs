//! The encoding of the types in the requests of reconciling group members.

use groups::{
    Assignor, GroupTargets, MemberEpoch, MemberTargets, PatternMatches, Reconcile, ReconcileReply,
    ReconciliationState, Rematch, Timing,
};
use wire::codec::{Coded, DecodeError};

use super::classic::sorted_set;
use super::{Reader, Rpc, Writer};

wire::coded! { Rpc:
    enum MemberEpoch { 0 => Joining, 1 => Current(epoch), 2 => Leaving, 3 => Restarting }
    enum Timing { 0 => SessionTimeout, 1 => HeartbeatInterval }
    enum Assignor { 0 => Uniform, 1 => Range }
    struct Rematch { group, member, matches }
    struct ReconcileReply { member, epoch, partitions, has_gained, is_settled, interval, pattern }
    enum ReconciliationState { 0 => Empty, 1 => Assigning, 2 => Reconciling, 3 => Stable }
    struct GroupTargets { state, generation, assignor, members }
    struct MemberTargets {
        member, instance, rack, client, host, is_reconciling, epoch, names, pattern, assigned, target,
    }
}

impl Coded<Rpc> for Reconcile {
    fn write(&self, to: &mut Writer) {
        to.put(&self.group)
            .put(&self.member)
            .put(&self.instance)
            .put(&self.epoch);
        to.put(&self.client).put(&self.host);
        to.put(&self.rebalance_timeout)
            .put(&self.rack)
            .put(&self.assignor);
        to.put(&self.names).put(&self.pattern).put(&self.owned);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            group: from.get()?,
            member: from.get()?,
            instance: from.get()?,
            epoch: from.get()?,
            client: from.get()?,
            host: from.get()?,
            rebalance_timeout: from.get()?,
            rack: from.get()?,
            assignor: from.get()?,
            names: from.get::<bool>()?.then(|| sorted_set(from)).transpose()?,
            pattern: from.get()?,
            owned: from.get::<bool>()?.then(|| sorted_set(from)).transpose()?,
        })
    }
}

impl Coded<Rpc> for PatternMatches {
    fn write(&self, to: &mut Writer) {
        to.put(&self.pattern).put(&self.topics).put(&self.revision);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            pattern: from.get()?,
            topics: sorted_set(from)?,
            revision: from.get()?,
        })
    }
}

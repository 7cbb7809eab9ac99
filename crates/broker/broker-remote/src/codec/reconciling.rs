//! The encoding of the types in the requests of reconciling group members.

use groups::{
    Assignor, GroupTargets, MemberEpoch, MemberTargets, PatternMatches, PatternUpdate,
    ReconcileReply, ReconcileRequest, ReconciliationState, TimingSetting,
};

use super::RpcFormat;

wire::coded! { RpcFormat:
    struct ReconcileRequest {
        group, member, instance, epoch, client, host, rebalance_timeout, rack, assignor, names, pattern, owned,
    }
    struct PatternMatches { pattern, topics, revision }
    enum MemberEpoch { 0 => Joining, 1 => Current(epoch), 2 => Leaving, 3 => Restarting }
    enum TimingSetting { 0 => SessionTimeout, 1 => HeartbeatInterval }
    enum Assignor { 0 => Uniform, 1 => Range }
    struct PatternUpdate { group, member, matches }
    struct ReconcileReply { member, epoch, partitions, has_gained, is_settled, interval, pattern }
    enum ReconciliationState { 0 => Empty, 1 => Assigning, 2 => Reconciling, 3 => Stable }
    struct GroupTargets { state, generation, assignor, members }
    struct MemberTargets {
        member, instance, rack, client, host, is_reconciling, epoch, names, pattern, assigned, target,
    }
}

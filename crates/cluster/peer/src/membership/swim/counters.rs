//! Counters of the SWIM state machine.

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SwimCounters {
    pub malformed: u64,
    /// Messages and claims dropped because their node is not in the member list.
    pub unlisted: u64,
    /// Messages dropped because they came from another process of this node, or from a replaced process.
    pub superseded: u64,
    /// Messages and membership updates that were dropped because they name a process of a node that the local catalog
    /// has not registered.
    pub unregistered: u64,
    /// Claims that another process has replaced this one.
    pub challenged: u64,
    /// Operations that foca rejected.
    pub refused: u64,
    /// Responses to unknown members that were shortened or dropped to prevent amplification.
    pub cut: u64,
    /// *Down* claims that were ignored or downgraded to suspicions.
    pub down_claims_deferred: u64,
    /// Stalls of this process, detected by late timers.
    pub late: u64,
    /// Suspicions that were not gossiped because this node was receiving nothing.
    pub deaf: u64,
    /// Rejoins of this process under a new identity.
    pub renewed: u64,
}

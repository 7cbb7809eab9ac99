//! The control plane invariants.
//!
//! | id | invariant | checked in |
//! |---|---|---|
//! | E1 | at most one process ever leads for a given term and node | `watch::agreement` |
//! | E2 | entries with the same log id are identical on all nodes | `watch::agreement` |
//! | E3 | a committed entry never changes, on any disk | `watch::agreement` |
//! | E4 | a leader has every entry committed before its term | `watch::agreement` |
//! | E5 | purged ≤ applied ≤ committed ≤ last; term, committed and applied never decrease | `watch::agreement` |
//! | E6 | an acknowledged command is in the committed log and takes effect once | `history` |
//! | M1 | catalogs at the same index are equal; snapshot plus log tail equals the full log | `ledger`, `watch` |
//! | M2 | a topic id is never reused or renamed | `ledger::topics` |
//! | M3 | a node is one disk with a linear boot history; removed nodes and disks never return | `ledger::nodes` |
//! | M4 | a fresh read of the catalog is linearizable | `history` |
//! | M5 | votes and entries are durable before the response, and a boot before it registers | `whole::wire` |
//! | M6 | a response comes from the node that the request addressed | `whole::wire` |
//! | M7 | a refused command changes nothing; a change increments the revision | `ledger` |
//! | M8 | new partitions are spread evenly over eligible nodes | `ledger::topics` |
//! | M9 | a conditional change applies only to the epoch or incarnation that it expects | `ledger` |
//! | V1 | a proposal succeeds within ten seconds after faults stop | `converge` |
//! | V2 | one controller emerges within ten seconds; eventually it is the highest live voter | `converge` |
//! | V3 | every node catches up | `converge` |
//! | V6 | membership converges on each node's true liveness and incarnation | `pure` |
//! | B1 | leadership transfers at most once a minute, to a stable, caught-up node | `watch::leadership` |
//! | B2 | an impaired leader is replaced within ten seconds, without flapping | `whole::scripts` |
//! | B3 | there are at most five voters, each a registered node with its current disk | `converge` |

pub(super) const E1: &str = "E1";
pub(super) const E2: &str = "E2";
pub(super) const E3: &str = "E3";
pub(super) const E4: &str = "E4";
pub(super) const E5: &str = "E5";
pub(super) const E6: &str = "E6";
pub(super) const M1: &str = "M1";
pub(super) const M2: &str = "M2";
pub(super) const M3: &str = "M3";
pub(super) const M4: &str = "M4";
pub(super) const M5: &str = "M5";
pub(super) const M6: &str = "M6";
pub(super) const M7: &str = "M7";
pub(super) const M8: &str = "M8";
pub(super) const M9: &str = "M9";
pub(super) const V1: &str = "V1";
pub(super) const V2: &str = "V2";
pub(super) const V3: &str = "V3";
pub(super) const V6: &str = "V6";
pub(super) const B1: &str = "B1";
pub(super) const B2: &str = "B2";
pub(super) const B3: &str = "B3";

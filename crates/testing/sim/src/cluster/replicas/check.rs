//! The invariants of whole brokers, by their ids.
//!
//! | id | what it says | where it is checked |
//! |---|---|---|
//! | L1 | each in-sync replica has every committed record on its disk, at its offset | `copies` |
//! | L2 | a committed record is never another one, and never disappears | `history` |
//! | L3 | a batch is in a partition once, and those of an idempotent producer are in their order | `contents`, `history` |
//! | L4 | a leader epoch has one leader | `agreement`, `contents` |
//! | L5 | the next leader was an in-sync replica | `agreement` |
//! | L6 | records go only when they were deleted | `copies` |
//! | C3 | a group's commit outlives its coordinator | `groups` |
//! | C4 | what a group has committed was given to one of its members | `groups` |
//! | V4 | after the faults publishers get on | `converge` |
//! | V5 | after the faults every replica is in sync, and all copies are equal from where the last one begins | `converge` |
//! | G1 | two batches never have the same place in a log of a gossiped topic | `origins` |
//! | G2 | a batch is on the disk of the node that took it before anybody hears of it or has it | `origins`, `gossip::clients` |
//! | G4 | a copy of such a log has everything up to its end | `origins` |
//! | G5 | a node that runs takes batches, even if no other answers | `gossip::clients` |
//! | G6 | after the faults all nodes have the same | `gossip::converge` |
//! | G7 | a reader gets everything once, and each log in its order, from whatever nodes | `origins`, `gossip` |
//! | G8 | a node that runs accepts the first message of a new gossiped topic, even if no other answers | `new_topics` |
//! | G9 | after the faults a name means one topic, which has every acknowledged message once | `new_topics` |
//! | A1 | a client's command takes effect only if its user has the right in the catalog that it changes | `access` |

pub(super) const A1: &str = "A1";
pub(super) const L1: &str = "L1";
pub(super) const L2: &str = "L2";
pub(super) const L3: &str = "L3";
pub(super) const L4: &str = "L4";
pub(super) const L5: &str = "L5";
pub(super) const L6: &str = "L6";
pub(super) const C3: &str = "C3";
pub(super) const C4: &str = "C4";
pub(super) const G1: &str = "G1";
pub(super) const G2: &str = "G2";
pub(super) const G4: &str = "G4";
pub(super) const G5: &str = "G5";
pub(super) const G6: &str = "G6";
pub(super) const G7: &str = "G7";
pub(super) const G8: &str = "G8";
pub(super) const G9: &str = "G9";
pub(super) const V4: &str = "V4";
pub(super) const V5: &str = "V5";
/// Of the storage's invariants: a start finds everything that was acknowledged.
pub(super) const S2: &str = "S2";
/// Not an invariant: the simulator itself cannot go on.
pub(super) const HARNESS: &str = "X1";

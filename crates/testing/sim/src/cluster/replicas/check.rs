//! The broker invariants.
//!
//! | id | invariant | checked in |
//! |---|---|---|
//! | L1 | every in-sync replica has every committed record on disk, at the same offset | `in_sync` |
//! | L2 | a committed record never changes or disappears | `history` |
//! | L3 | no batch is duplicated, and an idempotent producer's batches stay in order | `contents`, `history` |
//! | L4 | each leader epoch has one leader | `commands`, `contents` |
//! | L5 | a new leader comes from the ISR | `commands` |
//! | L6 | records disappear only when deleted on request | `in_sync` |
//! | C3 | a committed offset survives coordinator failover | `groups` |
//! | C4 | every record below a group's committed offset was delivered to a member | `groups` |
//! | V4 | publishers make progress after faults stop | `converge` |
//! | V5 | after faults stop, all replicas are in sync and equal from the highest start offset | `converge` |
//! | G1 | no offset of an origin log is used for two different batches | `origins` |
//! | G2 | a batch is durable on its origin node before it is acked or replicated | `origins`, `gossip::clients` |
//! | G4 | a replica of an origin log has no holes | `origins` |
//! | G5 | a running node accepts batches, even if isolated, unless its disk is full | `gossip::clients` |
//! | G6 | all nodes converge after faults stop | `gossip::converge` |
//! | G7 | a reader gets each record once and in log order, even when it switches nodes; until nodes converge, it may get both copies of a batch that a stalled node forwarded twice | `origins`, `gossip` |
//! | G8 | a running node accepts the messages of a new gossip topic, even if isolated. Only one that it forwards after its disk has hung may have an unknown outcome | `new_topics` |
//! | G9 | after faults stop, each name maps to one topic with every acked message once | `new_topics` |
//! | G10 | a node with a new disk gets in sync, and then has every earlier batch; so replacing disks in turn loses none | `gossip::replacing` |
//! | G11 | a reader gets a gap for the batches that were lost with their disks, and for no others | `gossip::replacing` |
//! | N1 | nodes with the same records give the specified value for each key, whatever the timestamps | `gossip::values` |
//! | N2 | a reader that began with a snapshot ends with those values, even when it switches nodes | `gossip::values` |
//! | R1 | every kind of reader gets each acknowledged batch, in however many origin logs it lies | `retries` |
//! | R2 | after faults stop, a new reader on any node gets such a batch once | `retries` |
//! | E1 | an edge node whose uplink is cut serves every record on its disk | `gossip::away` |
//! | A1 | a command takes effect only if the catalog that it changes authorizes the user | `access` |
//! | Q1 | every job of a queue ends acknowledged, or failed with a cause; a redrive delivers the failed ones | `queues` |
//! | Q2 | no job is delivered again after a confirmed ack | `queues::ledger` |
//! | Q3 | no key, and no job without a key, has two live leases | `queues::ledger` |
//! | Q4 | the jobs of a key are finished in order, unless they are redriven | `queues::ledger` |
//! | Q5 | a queue accepts the answers for a live lease, and its requests fail only with transient errors | `queues` |
//! | D1 | an acknowledged delayed message arrives, unless it may be cancelled; none arrives twice | `scheduled::ledger` |
//! | D2 | no delayed message arrives before its time, although one clock is wrong | `scheduled::ledger` |
//! | D3 | no delayed message arrives if its cancellation was confirmed | `scheduled::ledger` |
//! | D4 | delayed messages that wait together reach a partition in the order of their times | `scheduled::ledger` |
//! | K1 | a current lookup is no older than any publish or current lookup that had ended before it began | `keys::ledger` |
//! | K2 | one conditional publish at most succeeds for each version, and a refused one is never stored | `keys::ledger` |
//! | K3 | a condition fails only if its key has a later record, unless the topic has changed | `keys::ledger` |
//! | K4 | after faults stop, lookups are current, and conditional publishes succeed | `keys` |
//! | T1 | no reader gets a message of a transaction that its client has not tried to commit | `transactions::ledger` |
//! | T2 | readers get all messages of a transaction once, or none; all, if its commit was acknowledged | `transactions::ledger` |
//! | T3 | a group that copies a topic in transactions writes each message exactly once | `transactions::ledger` |
//! | T4 | after faults stop, every transaction ends, and readers pass it | `transactions` |
//! | M1 | after faults stop, every MQTT publish is acknowledged, and reaches each session that had subscribed before it | `mqtt::ledger` |
//! | M2 | an MQTT client gets only messages that were published | `mqtt::ledger` |
//! | M3 | in leader mode, a message with QoS 2 arrives once | `mqtt::ledger` |
//! | M4 | in leader mode, a persistent session resumes on any node | `mqtt::ledger` |
//! | M5 | after faults stop, all nodes have the same retained message | `mqtt` |
//! | M6 | after faults stop, no node resumes a subscription from before its client's last clean start, unless one did so during the faults in gossip mode | `mqtt::device` |
//! | M7 | after faults stop, all nodes retain the will of a dead device | `mqtt::device` |
//! | M8 | after faults stop, a backlog has each will once | `mqtt::wills` |
//! | H1 | whatever a topic has been through, each operation on it succeeds, with one hub absent too | `histories` |
//! | H2 | every kind of reader gets each message, and a new reader no deleted one | `histories::oracle` |
//! | H3 | a reader gets a message twice only after a fault, and the messages of a key and node in order | `histories::oracle` |
//! | H4 | an offset never names two messages | `histories::oracle` |
//! | H5 | lookups, retained messages, counts and lags agree with the messages | `histories::checks` |

pub(super) const A1: &str = "A1";
pub(super) const D1: &str = "D1";
pub(super) const D2: &str = "D2";
pub(super) const D3: &str = "D3";
pub(super) const D4: &str = "D4";
pub(super) const E1: &str = "E1";
pub(super) const H1: &str = "H1";
pub(super) const H2: &str = "H2";
pub(super) const H3: &str = "H3";
pub(super) const H4: &str = "H4";
pub(super) const H5: &str = "H5";
pub(super) const K1: &str = "K1";
pub(super) const K2: &str = "K2";
pub(super) const K3: &str = "K3";
pub(super) const K4: &str = "K4";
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
pub(super) const G10: &str = "G10";
pub(super) const G11: &str = "G11";
pub(super) const M1: &str = "M1";
pub(super) const M2: &str = "M2";
pub(super) const M3: &str = "M3";
pub(super) const M4: &str = "M4";
pub(super) const M5: &str = "M5";
pub(super) const M6: &str = "M6";
pub(super) const M7: &str = "M7";
pub(super) const M8: &str = "M8";
pub(super) const N1: &str = "N1";
pub(super) const N2: &str = "N2";
pub(super) const Q1: &str = "Q1";
pub(super) const Q2: &str = "Q2";
pub(super) const Q3: &str = "Q3";
pub(super) const Q4: &str = "Q4";
pub(super) const Q5: &str = "Q5";
pub(super) const R1: &str = "R1";
pub(super) const R2: &str = "R2";
pub(super) const T1: &str = "T1";
pub(super) const T2: &str = "T2";
pub(super) const T3: &str = "T3";
pub(super) const T4: &str = "T4";
pub(super) const V4: &str = "V4";
pub(super) const V5: &str = "V5";
/// The storage invariant that a restart recovers every acknowledged record.
pub(super) const S2: &str = "S2";
/// Not an invariant: marks a failure of the simulator itself.
pub(super) const HARNESS: &str = "X1";

//! Mutants in Raft, the catalog and membership.

use super::Mutant;

const REGISTER: &str = "machines/catalog/src/apply/register.rs";
const NODES: &str = "machines/catalog/src/apply/nodes.rs";
const TOPICS: &str = "machines/catalog/src/apply/topics.rs";
const LOG: &str = "cluster/control/src/log.rs";
const PROPOSE: &str = "cluster/control/src/propose.rs";
const CONTROLLER: &str = "cluster/control/src/controller.rs";
const EVALUATE: &str = "cluster/control/src/decide/evaluate.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "vote-answered-before-sync",
        file: LOG,
        find: "self.write(Change::Put(Key::Vote, sealed(vote))).await",
        replace: "self.writer.submit(vec![Change::Put(Key::Vote, sealed(vote))], \
                  Box::new(|_| {})); Ok(())",
        caught_by: &["M5"],
        why: "after a power cut, the same voter elects a second leader",
    },
    Mutant {
        name: "entries-answered-before-sync",
        file: LOG,
        find: "self.writer.submit(changes, Box::new(done));",
        replace: "self.writer.submit(changes, Box::new(|_| {})); done(Ok(()));",
        caught_by: &["M5", "E3", "E5", "E6"],
        why: "entries that a majority accepted are only in page caches when all nodes lose power",
    },
    Mutant {
        name: "start-not-written-down-before-it-registers",
        file: "cluster/control/src/registration.rs",
        find: "self.save(identity.clone()).await?;",
        replace: "",
        caught_by: &["M5"],
        why: "a crash between the request and its response locks a node out of its own cluster",
    },
    Mutant {
        name: "fresh-read-from-here",
        file: PROPOSE,
        find: "let index = self.inner.read_index().await?;",
        replace: "if self.inner.engine.get().is_some() { return Ok(self.view()); } \
                  let index = self.inner.read_index().await?;",
        caught_by: &["M4"],
        why: "a local read misses a change that another node has just acknowledged",
    },
    Mutant {
        name: "read-index-without-a-quorum",
        file: "cluster/control/src/rpc_server.rs",
        find: "let read = running.raft.get_read_linearizer(ReadPolicy::ReadIndex);",
        replace: "let here = *self.views.applied.borrow(); \
                  if let Some(applied) = here { return Response::ReadIndex(applied); } \
                  let read = running.raft.get_read_linearizer(ReadPolicy::ReadIndex);",
        caught_by: &["M4"],
        why: "a partitioned leader serves reads after the cluster has elected another one",
    },
    Mutant {
        name: "proposal-takes-effect-twice",
        file: "cluster/control/src/state_machine.rs",
        find: "if let Some(answer) = self.dedup.answer(&proposal.id, &self.catalog) {",
        replace: "if let Some(answer) = self.dedup.answer(&proposal.id, &self.catalog)\
                  .filter(|_| false) {",
        caught_by: &["M1"],
        why: "a request is retried after its response was lost",
    },
    Mutant {
        name: "election-forced-instead-of-handing-over",
        file: CONTROLLER,
        find: "let asked = running.raft.trigger().transfer_leader(to.0).await;",
        replace: "let _ = to; let asked = running.raft.trigger().elect(false).await;",
        caught_by: &["V2", "B2"],
        why: "a forced election stalls the cluster, and does not make the preferred node win",
    },
    Mutant {
        name: "followers-vote-at-once",
        file: CONTROLLER,
        find: "ChangeMembers::AddNodes(nodes.collect())",
        replace: "ChangeMembers::AddVoters(nodes.collect())",
        caught_by: &["B3", "V1"],
        why: "an empty voter makes two voters, and then neither may fail",
    },
    Mutant {
        name: "handed-over-to-the-highest-id",
        file: EVALUATE,
        find: "let is_preferred = target.node() > me.node() && self.is_steady(target);",
        replace: "let is_preferred = target.node() > me.node();",
        caught_by: &["B1"],
        why: "a flapping node takes the leadership each time it returns",
    },
    Mutant {
        name: "deaf-leader-keeps-talking",
        file: EVALUATE,
        find: "let quorum_overdue = unheard.checked_sub(self.timings.quorum_timeout);",
        replace: "let quorum_overdue = unheard.checked_sub(Duration::MAX);",
        caught_by: &["B2", "V1"],
        why: "heartbeats of a leader that cannot commit prevent an election: Cloudflare, 2020",
    },
    Mutant {
        name: "old-copy-let-in",
        file: REGISTER,
        find: "if !registration.known_boots.contains(&node.boot) {",
        replace: "if false {",
        caught_by: &["M3"],
        why: "a data directory restored from a backup votes again with a stale log",
    },
    Mutant {
        name: "removed-id-let-in",
        file: REGISTER,
        find: "if self.is_removed(id) { return Err(Refusal::Removed(id)); }",
        replace: "",
        caught_by: &["M3"],
        why: "a message for a removed node reaches its successor",
    },
    Mutant {
        name: "empty-disk-keeps-its-name",
        file: NODES,
        find: "node.disk = node.disk.saturating_add(1);",
        replace: "",
        caught_by: &["M3", "E1", "E3", "B3", "V1"],
        why: "a voter that forgot its votes votes again, which allows two majorities",
    },
    Mutant {
        name: "fence-hits-the-next-start",
        file: NODES,
        find: "if node.incarnation != seen || node.awaits_disk && !fenced {",
        replace: "if node.awaits_disk && !fenced { let _ = seen;",
        caught_by: &["M9"],
        why: "a failure report about a dead process is applied to its replacement",
    },
    Mutant {
        name: "topic-identity-used-again",
        file: TOPICS,
        find: "if self.is_deleted(new.id) {",
        replace: "if false {",
        caught_by: &["M2", "M1"],
        why: "a delayed duplicate of the request brings back a deleted topic with its records",
    },
    Mutant {
        name: "partition-changed-by-who-saw-an-older-state",
        file: TOPICS,
        find: "if state.epoch != expected_epoch {",
        replace: "if state.epoch < expected_epoch {",
        caught_by: &["M9"],
        why: "two controllers act, each on its own view",
    },
    Mutant {
        name: "placed-on-a-node-that-is-down",
        file: TOPICS,
        find: "let up = willing.filter(|node| !node.fenced && !node.awaits_disk);",
        replace: "let up = willing.filter(|node| !node.awaits_disk);",
        caught_by: &["M8"],
        why: "a new topic has no leader that accepts writes",
    },
    Mutant {
        name: "last-start-is-not-heard",
        file: "cluster/peer/src/membership/swim/superseded.rs",
        find: "id.process() <= known.process",
        replace: "id.process() < known.process",
        caught_by: &["V6"],
        why: "a node stays down for its peers although the catalog has registered its boot",
    },
    Mutant {
        name: "later-start-does-not-win",
        file: "cluster/peer/src/membership/identity.rs",
        find: "self > adversary",
        replace: "self < adversary",
        caught_by: &["M3", "V6"],
        why: "a restarted node stays down for the peers that knew its previous boot",
    },
];

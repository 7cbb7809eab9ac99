//! The controller loop. It runs on every node, and on the Raft leader it executes the actions that [`decide`] returns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use catalog::{Command, RaftId};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::impls::EmptyNode;
use sorted::{SortedMap, SortedSet};
use tokio::task::JoinHandle;

use crate::control::{Inner, RaftNode};
use crate::decide::{Action, ControllerInput, ControllerState, LeaderProgress, NodeFacts, decide};
use crate::install_snapshot::SnapshotReceiver;
use crate::rpc_client::INSTALL_TIMEOUT_FACTOR;
use crate::status::{heard, is_half_done, is_stable, quorum_heard};
use crate::{Control, ProposeError};

enum Event {
    Tick,
    Done,
    /// An action failed, and the remaining ones were skipped.
    Failed,
}

const ACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until the [`Control`] is dropped or Raft stops.
pub(crate) async fn run(inner: Weak<Inner>) {
    let mut memory = ControllerState::default();
    let mut work: Option<JoinHandle<bool>> = None;
    let mut erased = None;
    loop {
        let Some(look) = inner.upgrade().map(|inner| inner.timings().look) else {
            return;
        };
        match next(&mut work, look).await {
            Event::Tick => {}
            Event::Done => work = None,
            Event::Failed => {
                work = None;
                // Wait for the next tick. Otherwise an action that fails immediately would be retried in a busy loop.
                continue;
            }
        }

        let Some(inner) = inner.upgrade() else {
            return;
        };
        inner.forget_stale_snapshot();
        inner.erase_withheld(&mut erased);

        let Some(facts) = inner.facts() else {
            return;
        };
        inner.update_time_scale(&facts.voters, &facts.learners);
        let heard = facts.leading.as_ref().and_then(|it| it.quorum_heard);
        if heard.is_some_and(|heard| heard < inner.timings().election_max) {
            inner.record_leader_contact();
        }

        let actions = decide(&mut memory, &inner.timings(), &facts, work.is_some());
        let actions = inner.silence(actions);
        if !actions.is_empty() {
            work = Some(inner.scope.spawn(act(Arc::downgrade(&inner), actions)));
        }
    }
}

async fn next(work: &mut Option<JoinHandle<bool>>, look: Duration) -> Event {
    let Some(work) = work else {
        tokio::time::sleep(look).await;
        return Event::Tick;
    };
    tokio::select! {
        biased;
        done = work => if done.unwrap_or(false) { Event::Done } else { Event::Failed },
        () = tokio::time::sleep(look) => Event::Tick,
    }
}

impl Inner {
    /// Collects the input for [`decide`]. Returns `None` once Raft has stopped.
    fn facts(&self) -> Option<ControllerInput> {
        let running = self.engine.get()?;
        let metrics = running.raft.metrics().borrow_watched().clone();
        metrics.running_state.as_ref().ok()?;
        let membership = metrics.membership_config.membership();
        let leading = metrics.state.is_leader().then(|| LeaderProgress {
            term: metrics.current_term,
            quorum_heard: quorum_heard(running.me, &metrics),
            last: metrics.last_log_index.unwrap_or_default(),
            matched: matched(metrics.replication.as_ref()),
            heard: heard(&metrics),
        });
        Some(ControllerInput {
            now: self.deps.clock.now(),
            me: running.me,
            leading,
            nodes: self.node_facts(),
            members: self.deps.liveness.members().into_iter().collect(),
            voters: membership.voter_ids().map(RaftId).collect(),
            learners: membership.non_write_voter_ids().map(RaftId).collect(),
            stable: is_stable(&metrics),
            half_done: is_half_done(&metrics),
            transfer_seen: *self.transfer_seen.lock(),
        })
    }

    fn node_facts(&self) -> Vec<NodeFacts> {
        let catalog = self.views.catalog.borrow().clone();
        let facts = catalog.nodes().map(|node| NodeFacts {
            id: node.id,
            raft_id: node.raft_id(),
            incarnation: node.incarnation,
            rack: node.rack.clone(),
            state: node.state,
            fenced: node.fenced,
            awaits_disk: node.awaits_disk,
            is_edge: node.is_edge(),
            has_replicas: catalog.load(node.id).holds > 0,
        });
        facts.collect()
    }

    fn forget_stale_snapshot(&self) {
        let timeout = self.timings().call.saturating_mul(INSTALL_TIMEOUT_FACTOR);
        SnapshotReceiver::forget_stale(
            &mut self.snapshot_receiver.lock(),
            self.deps.clock.now(),
            timeout,
        );
    }

    /// Applies `Silence` actions immediately, and returns the remaining, asynchronous ones.
    fn silence(&self, mut actions: Vec<Action>) -> Vec<Action> {
        actions.retain(|action| match action {
            Action::Silence(silent) => {
                let before = self.gate.close(*silent);
                match (before, *silent) {
                    // Log at debug level, because this message repeats for as long as there is no quorum.
                    (false, true) => tracing::debug!(
                        "the Raft leader pauses its heartbeats to allow an election"
                    ),
                    (true, false) => tracing::debug!("the Raft leader resumes its heartbeats"),
                    _ => {}
                }
                false
            }
            _ => true,
        });
        actions
    }
}

fn matched(
    replication: Option<&BTreeMap<u64, Option<crate::raft_types::Position>>>,
) -> SortedMap<RaftId, u64> {
    let known = replication.into_iter().flatten();
    known
        .filter_map(|(node, position)| Some((RaftId(*node), position.as_ref()?.index)))
        .collect()
}

/// Performs the actions in order, and returns whether all succeeded. Stops at the first failure, because without a
/// quorum the rest would only time out too. A later tick decides them again.
async fn act(inner: Weak<Inner>, actions: Vec<Action>) -> bool {
    for action in actions {
        let Some(inner) = inner.upgrade() else {
            return false;
        };
        let Some(running) = inner.engine.get().cloned() else {
            return false;
        };
        tracing::info!("the controller {action}");
        let done = tokio::time::timeout(ACTION_TIMEOUT, perform(inner, &running, action)).await;
        match done {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(error, "the controller's action failed");
                return false;
            }
            Err(_) => {
                tracing::warn!("the controller's action timed out");
                return false;
            }
        }
    }
    true
}

async fn perform(inner: Arc<Inner>, running: &RaftNode, action: Action) -> Result<(), String> {
    let changes = match action {
        Action::Silence(_) => return Ok(()),
        Action::Fence {
            id,
            incarnation,
            fenced,
        } => {
            let command = Command::Fence {
                id,
                incarnation,
                fenced,
            };
            return match (Control { inner }).propose(command).await {
                // A refusal means that the node's catalog entry has changed in the meantime. It does not count as a
                // failure, so the remaining actions still run.
                Ok(_) | Err(ProposeError::Refused(_)) => Ok(()),
                Err(error @ ProposeError::Unavailable(_)) => Err(error.to_string()),
            };
        }
        Action::Transfer(to) => {
            let asked = running.raft.trigger().transfer_leader(to.0).await;
            return asked.map_err(|error| error.to_string());
        }
        Action::Follow(nodes) => {
            let nodes = nodes.into_iter().map(|node| (node.0, EmptyNode::new()));
            ChangeMembers::AddNodes(nodes.collect())
        }
        Action::Forget(nodes) => ChangeMembers::RemoveNodes(numbers(nodes)),
        Action::Vote(voters) => ChangeMembers::ReplaceAllVoters(numbers(voters)),
        // An empty change makes openraft leave the joint configuration.
        Action::Finish => ChangeMembers::AddVoterIds(BTreeSet::new()),
    };

    let changed = running.raft.change_membership(changes, true).await;
    changed.map(drop).map_err(|error| error.to_string())
}

fn numbers(nodes: SortedSet<RaftId>) -> BTreeSet<u64> {
    nodes.into_iter().map(|node| node.0).collect()
}

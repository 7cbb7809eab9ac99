//! Executes the outputs of the gossip state machine.

use std::time::Duration;

use model::{NodeId, TopicId};
use overlay::Peer;
use overlay::spread::{Input, OriginEnds, Output, PushReply};

use super::Gossip;
use crate::rpc;

const MESSAGE_BYTES: usize = 4 << 20;
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

impl Gossip {
    pub(super) async fn execute(&self, output: Output) {
        let (Output::Push { to: peer, .. }
        | Output::Announce { to: peer, .. }
        | Output::Pull { from: peer, .. }
        | Output::Probe(peer)) = &output;
        let peer = *peer;
        let Some(node) = peer.node() else { return };

        let input = match output {
            Output::Push { parts, .. } => {
                let speed = self.report_link_speed(node);
                let number = self.number_push(node);
                match self.push(node, parts, speed, |_| PushReply::Refuses).await {
                    // Ignore the result of an outdated push: the state machine has timed it out and sent another. The
                    // machine would mistake this result for that of the newer push, and from then on keep two pushes in
                    // flight.
                    _ if self.last_pushes.lock().get(&node) != Some(&number) => return,
                    Some(answers) => Input::Acknowledged { by: peer, answers },
                    None => Input::Silent(peer),
                }
            }
            Output::Announce {
                topic,
                heads,
                is_all,
                ..
            } => self.send_heads(node, topic, heads, is_all).await,
            Output::Pull { log, .. } => {
                self.pull_for_machine(node, log).await;
                Input::Pulled(log)
            }
            Output::Probe(_) => {
                let max_wait = PROBE_TIMEOUT + self.node.round_trip(node) * 2;
                if self.node.cluster.answers(node, max_wait).await {
                    Input::Heard(peer)
                } else {
                    Input::Silent(peer)
                }
            }
        };

        self.feed_machine(input);
    }

    fn number_push(&self, node: NodeId) -> u64 {
        let mut pushes = self.last_pushes.lock();
        let number = pushes.entry(node).or_default();
        *number += 1;
        *number
    }

    pub(crate) fn message_bytes(&self) -> usize {
        MESSAGE_BYTES.min(self.node.rebuild.transfer_bytes_max())
    }

    /// Returns the newest catalog revision that changed any of these topics. The receiver of a request waits until it
    /// has applied that revision.
    pub(crate) fn revision_of(&self, topics: impl IntoIterator<Item = TopicId>) -> u64 {
        let topics = topics
            .into_iter()
            .filter_map(|id| self.topics.any_by_id(id));
        topics.map(|it| it.agreed().changed).max().unwrap_or(0)
    }

    async fn send_heads(
        &self,
        node: NodeId,
        topic: TopicId,
        heads: OriginEnds,
        is_all: bool,
    ) -> Input {
        let by = Peer::from(node);
        let revision = self.revision_of([topic]);
        match rpc::exchange_heads(&self.remote, node, topic, revision, heads, is_all).await {
            Ok(heads) => Input::AnnounceResponse { by, topic, heads },
            // A slow link delays announcements. Do not report the peer as silent, because the state machine would then repeat
            // the push in flight.
            Err(_) if self.is_slow(node) => Input::Tick,
            Err(_) => Input::Silent(by),
        }
    }
}

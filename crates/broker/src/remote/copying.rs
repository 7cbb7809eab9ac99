//! Asks leaders for what the copies of this node lack.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use model::{Incarnation, LeaderEpoch, NodeId, Offset, PartitionId};
use wire::Batch;

use super::message::{Ask, Followed, Following, Led, Moved, Response, Session};
use super::{Remote, Trouble, unexpected};

/// How much later than asked for an answer may come.
pub(crate) const ANSWER_PATIENCE: Duration = Duration::from_secs(2);

impl Remote {
    /// Asks a leader for what comes next. `None` when the leader does not know the session.
    pub(crate) async fn follow(
        &self,
        leader: NodeId,
        session: Session,
        (copies, moved): (Vec<Following>, Vec<Moved>),
        max_bytes: u32,
        wait: Duration,
    ) -> Result<Option<Vec<Followed>>, String> {
        let revision = self.cluster.catalog().revision();
        let ask = Ask::Follow {
            session,
            copies,
            moved,
            max_bytes,
            wait,
        };
        let patience = wait + ANSWER_PATIENCE;
        match self.ask(leader, revision, ask, patience).await {
            Ok(Response::Followed(parts)) => Ok(Some(parts)),
            Ok(Response::NoSession) => Ok(None),
            other => Err(unexpected(leader, other).to_string()),
        }
    }

    /// Asks the leader what producers have written to a partition, and up to where it knows that. `None` if it does not
    /// understand the question.
    pub(crate) async fn producers(
        &self,
        leader: NodeId,
        PartitionId { topic, index }: PartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Option<(Bytes, Offset)>, String> {
        let partition = Led { index, epoch };
        let ask = Ask::Producers { topic, partition };
        match self.ask_once(leader, 0, ask, ANSWER_PATIENCE).await {
            Ok(Response::Producers { table, up_to }) => Ok(Some((table, up_to))),
            Ok(Response::Refused(_)) => Ok(None),
            Ok(_) => Err(format!("node {leader} leads {topic}/{index} no longer")),
            Err(trouble) => Err(Trouble::into_text(trouble)),
        }
    }

    /// Tells another node that the process of a node has ended.
    pub(crate) async fn tell_of_end(&self, to: NodeId, node: NodeId, incarnation: Incarnation) {
        let ask = Ask::Ended {
            node,
            incarnation: incarnation.0,
        };
        // However little it knows, it must not ask a controller that is gone. It is told again for as long as nothing
        // comes of it.
        let _ = self.ask(to, 0, ask, ANSWER_PATIENCE).await;
    }

    /// Committed batches as another node has them, as many as fit in an answer.
    pub(crate) async fn batches(
        &self,
        node: NodeId,
        of: PartitionId,
        wanted: Range<Offset>,
    ) -> Result<Vec<Batch>, String> {
        let ask = Ask::Batches {
            topic: of.topic,
            partition: of.index,
            from: wanted.start,
            to: wanted.end,
        };
        match self.ask(node, 0, ask, self.patience(node)).await {
            Ok(Response::Fetched(parts)) => {
                let part = parts.into_iter().next();
                let batches = part.map(|part| part.batches).unwrap_or(Ok(Vec::new()));
                batches.map_err(|error| error.to_string())
            }
            other => Err(unexpected(node, other).to_string()),
        }
    }
}

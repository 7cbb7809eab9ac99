//! Deletes a page of the sessions that match a filter.
//!
//! Each session is looked up again, and the deletion is conditional on the session's connection id. So a session is
//! kept if its client has reconnected since the list was made, even during the deletion.

use broker_api::error::{MqttError, Outage};
use futures_util::future::BoxFuture;
use model::{NodeId, PartitionIndex};
use mqtt::ClientId;
use mqtt::coordinator::{Reply, SessionFilter, SessionSummary};
use tasks::join_all;
use tokio::time::Instant;

use super::{REQUEST_TIMEOUT, SessionCopy};
use crate::Mqtt;
use crate::route::{deletion, partition_of};

/// The number of deletions that run concurrently, so that they share the syncs of their coordinators.
const DELETIONS_AT_ONCE: usize = 250;

#[derive(Debug, Default)]
pub struct MqttBulkDeletion {
    pub deleted: u64,
    /// The number of deleted sessions whose nodes did not confirm the deletion. They are included in `deleted`.
    pub unconfirmed: u64,
    /// The client id after which the next page begins.
    pub next: Option<String>,
    /// The coordinators that did not respond, with the reasons. `None` is this node's local log.
    pub unavailable: Vec<(Option<PartitionIndex>, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Deleted,
    Unconfirmed,
    /// The session has ended, or no longer matches.
    Skipped,
}

impl Mqtt {
    /// Ends up to `max` matching sessions without publishing their wills.
    pub fn delete_sessions(
        &self,
        filter: SessionFilter,
        after: Option<String>,
        max: usize,
    ) -> BoxFuture<'_, Result<MqttBulkDeletion, MqttError>> {
        Box::pin(async move {
            if filter == SessionFilter::default() {
                return Err(MqttError::NoCondition);
            }

            let list = self.list_sessions(filter.clone(), after, max).await?;
            let until = Instant::now() + REQUEST_TIMEOUT;
            let mut result = MqttBulkDeletion {
                next: list.next,
                unavailable: list.unavailable,
                ..MqttBulkDeletion::default()
            };

            let mut silent = Vec::new();
            for part in list.sessions.chunks(DELETIONS_AT_ONCE) {
                let mut deletions = Vec::new();
                for session in part {
                    deletions.push(self.delete_matching(&session.client, &filter, &silent));
                }
                let outcomes = join_all(deletions).await;

                for (session, outcome) in part.iter().zip(outcomes) {
                    if outcome == Ok(Outcome::Unconfirmed) && !silent.contains(&session.node) {
                        silent.push(session.node);
                    }
                    result.count(&session.client, outcome);
                }

                if Instant::now() >= until {
                    result.next = part.last().map(|it| it.client.to_string());
                    break;
                }
            }
            Ok(result)
        })
    }

    /// Deletes a session if it still matches the filter. Does not wait for the `silent` nodes, which have already
    /// failed to respond.
    async fn delete_matching(
        &self,
        client: &ClientId,
        filter: &SessionFilter,
        silent: &[NodeId],
    ) -> Result<Outcome, Outage> {
        let (mut copies, outage) = self.copies_of(client).await;
        outage.map_or(Ok(()), Err)?;

        let summary = |it: &SessionCopy| SessionSummary::of(client, &it.session);
        let rank = |it: &&SessionCopy| self.precedence(&summary(it), it.is_local);
        let latest = copies.iter().max_by_key(rank).map(summary);
        if latest.is_none_or(|it| !filter.matches(&it, self.node.time())) {
            return Ok(Outcome::Skipped);
        }

        copies.dedup_by_key(|it| it.session.header.connection);
        let mut outcome = Outcome::Deleted;
        for copy in &copies {
            let header = &copy.session.header;
            let id = header.connection;
            let is_only_at_coordinator =
                !header.is_online() && !copy.is_local && !self.works_alone();
            if is_only_at_coordinator {
                let deleted = self.call_if_exists(partition_of(client), deletion(client, id));
                if deleted.await? == Reply::Missing {
                    outcome = Outcome::Skipped;
                }
            } else if silent.contains(&id.owner.node) && id.owner.node != self.node.id() {
                self.delete_stored(client, id).await?;
                outcome = Outcome::Unconfirmed;
            } else if !self.delete_copy(client, copy).await? {
                outcome = Outcome::Unconfirmed;
            }
        }

        // A node does not report whether it still had the session when the deletion arrived, so check whether a client
        // has resumed the session.
        let is_on_node =
            self.works_alone() || copies.iter().any(|it| it.session.header.is_online());
        if outcome == Outcome::Deleted && is_on_node {
            let resumes = |new: &SessionCopy| {
                let new = &new.session.header;
                let mut deleted = copies.iter().map(|it| &it.session.header);
                deleted.clone().any(|it| it.lineage == new.lineage)
                    && deleted.all(|it| it.connection != new.connection)
            };
            if self.copies_of(client).await.0.iter().any(resumes) {
                outcome = Outcome::Skipped;
            }
        }
        Ok(outcome)
    }
}

impl MqttBulkDeletion {
    fn count(&mut self, client: &str, outcome: Result<Outcome, Outage>) {
        match outcome {
            Ok(outcome) => {
                self.deleted += u64::from(outcome != Outcome::Skipped);
                self.unconfirmed += u64::from(outcome == Outcome::Unconfirmed);
            }
            Err(why) => {
                let index = Some(partition_of(client));
                if self.unavailable.iter().all(|it| it.0 != index) {
                    self.unavailable.push((index, why.to_string()));
                }
            }
        }
    }
}

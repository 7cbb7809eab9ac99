//! Fills the hidden topics of a restore with records, and then makes them visible.

use std::sync::Arc;

use archive::contents::{DelayedMessage, SavedAccess, SavedConfinement};
use archive::{AppendLogRequest, Response};
use broker_api::ScheduledMessage;
use broker_api::environment::ProposeError;
use broker_api::error::{BackupError, PublishError, TopicError};
use broker_partitions::replica::jumps::fill_hole;
use broker_partitions::replica::{Replica, bytes_of};
use broker_partitions::topic::{Topic, led_locally};
use catalog::{Catalog, Command, ConfinementChanges, Refusal};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::{Offset, TopicId};
use seglog::Store;
use tasks::ConcurrentStreamExt as _;
use wire::{Batch, CompactedRange};

use crate::Backups;
use crate::read::until_committed;

const COMMANDS_AT_ONCE: usize = 32;

impl Backups {
    /// Appends restored batches to a log of a hidden topic. Returns the log's committed end.
    pub(crate) async fn append(&self, append: AppendLogRequest) -> Result<Offset, BackupError> {
        self.node.registration.check().map_err(TopicError::from)?;
        let topic = self.hidden_topic(append.log.topic).await?;
        let replica = led_locally(&topic, append.log.index)?;
        replica.until_epoch_is_usable().await;

        let bytes = bytes_of(&append.batches);
        let memory = Arc::new(self.node.budget.reserve_local(bytes).await?);
        let next = replica.next_offset();
        if next >= append.from {
            let batches = continuation(next, append.batches, append.until)?;
            // A gap batch stands for a range of offsets without records. The log's transaction table also counts those
            // offsets, so create the table before the first gap is appended.
            if batches.iter().any(|it| CompactedRange::read(it).is_some()) {
                self.topics.note_transactions(&replica).await?;
            }

            let mut outcomes = Vec::new();
            for batch in batches {
                let memory = Arc::clone(&memory);
                outcomes.push(replica.append_restored(&*self.node.store, batch, memory)?);
            }
            drop(memory);
            for outcome in outcomes {
                outcome.await.map_err(|_| PublishError::stopping())??;
            }
        }

        // Also wait for the batches that an earlier attempt of this call appended, which may not be committed yet.
        until_committed(&replica, next).await?;
        self.trim(&replica, append.start.min(replica.end())).await?;
        Ok(replica.end())
    }

    async fn trim(&self, replica: &Arc<Replica>, start: Offset) -> Result<(), TopicError> {
        if start > replica.start() {
            let replica = Arc::clone(replica);
            let delete = move |store: &dyn Store| replica.delete_before(store, start);
            self.node.change_store(delete).await?;
        }
        Ok(())
    }

    pub(crate) async fn put_delayed(
        &self,
        topic: TopicId,
        messages: Vec<DelayedMessage>,
    ) -> Result<Response, BackupError> {
        let topic = self.hidden_topic(topic).await?;
        let messages = messages.into_iter().map(|it| ScheduledMessage {
            id: it.id,
            deliver_at: it.deliver_at,
            partition: it.partition,
            record: it.record,
        });
        self.scheduler.restore(&topic, messages.collect()).await?;
        Ok(Response::Done)
    }

    /// Restores the access settings, and reveals the topics.
    ///
    /// The caller's right was confirmed earlier. It is not checked again, because restoring the users may revoke it.
    pub(crate) async fn finish(
        &self,
        topics: Vec<TopicId>,
        access: SavedAccess,
    ) -> Result<Response, BackupError> {
        // Restore the confinements first, so that an edge node that has already joined receives no credentials of other
        // users.
        self.restore_confinements(access.confinements).await?;

        let catalog = self.node.catalog();
        let mut new = Vec::new();
        let mut kept = Vec::new();
        for user in access.users {
            match catalog.user(&user.name) {
                None => new.push(user),
                Some(present) if **present == user => {}
                Some(_) => kept.push(user.name),
            }
        }

        if !new.is_empty() || !access.rules.is_empty() {
            self.remote
                .require_version(broker_remote::version::VERSION_OF_BACKUPS)
                .await?;
        }
        let mut rules = access.rules;
        rules.retain(|it| !catalog.has_rule(it));
        let version = version_for(&catalog, &new, &rules);
        if version > catalog.version() {
            self.remote.require_version(version).await?;
        }
        if !access.issuers.is_empty() {
            self.remote
                .require_version(catalog::VERSION_OF_ISSUERS)
                .await?;
        }
        if !access.quotas.is_empty() {
            self.remote
                .require_version(catalog::VERSION_OF_QUOTAS)
                .await?;
        }

        // A quota that is set already keeps its value.
        let quotas = access.quotas.into_iter().map(|(user, saved)| {
            let present = catalog.own_quotas(&user);
            let missing = saved
                .iter()
                .filter(|(quota, _)| present.get(*quota).is_none());
            let changes = missing.map(|(quota, value)| (quota, Some(value))).collect();
            Command::UpdateQuotas(catalog::QuotaUpdate { user, changes })
        });
        self.propose_all(quotas.collect()).await?;

        // Restore the rules first, then the administrators, then the other users. If the restore is interrupted, an
        // administrator can still log in, and no user exists without its deny rules.
        let is_admin = |user: &catalog::User| {
            login::Account::decode(&user.credential).is_ok_and(|it| it.is_admin)
        };
        let (admins, others): (Vec<_>, Vec<_>) = new.into_iter().partition(is_admin);
        let add = |user| Command::SwapUser { user, before: None };
        self.propose_access(rules.into_iter().map(Command::PutAcl).collect())
            .await?;
        self.propose_access(admins.into_iter().map(add).collect())
            .await?;
        self.propose_access(others.into_iter().map(add).collect())
            .await?;

        // An issuer that already exists keeps its settings, as an existing user does.
        let add = |issuer| Command::SwapIssuer {
            issuer: Arc::new(issuer),
            before: None,
        };
        self.propose_all(access.issuers.into_iter().map(add).collect())
            .await?;

        let revealed = stream::iter(topics).map(|id| self.topics.finish_restore(id));
        revealed
            .run_unordered(COMMANDS_AT_ONCE)
            .try_collect::<()>()
            .await?;
        Ok(Response::Finished(kept))
    }

    /// Restores the limits on the topics and users of edge nodes. A node that is confined already keeps its
    /// confinement.
    async fn restore_confinements(&self, saved: Vec<SavedConfinement>) -> Result<(), BackupError> {
        let mut catalog = Catalog::clone(&self.node.catalog());
        let mut commands = Vec::new();
        for SavedConfinement {
            node,
            topics,
            users,
        } in saved
        {
            if catalog.confinement(node).is_some_and(|it| !it.is_lifted()) {
                continue;
            }

            let changes = ConfinementChanges {
                topics: Some(topics),
                users: Some(users),
            };
            let command = Command::ConfineNode { id: node, changes };
            match catalog.apply(&command) {
                Ok(_) => commands.push(command),
                Err(why) => {
                    tracing::warn!(%why, "did not restore the confinement of node {node}; confine that edge node under its new id");
                }
            }
        }

        if !commands.is_empty() {
            let version = catalog::VERSION_OF_CONFINEMENT;
            self.remote.require_version(version).await?;
        }
        self.propose_all(commands).await
    }

    /// Proposes users or rules in command batches, or one by one if the cluster version does not support batches.
    async fn propose_access(&self, commands: Vec<Command>) -> Result<(), BackupError> {
        if self.node.catalog().version() < catalog::VERSION_OF_IMPORTS {
            return self.propose_all(commands).await;
        }
        for batch in catalog::CommandBatch::pack(commands) {
            let proposed = self.node.cluster.propose(Command::Batch(batch.clone()));
            // If the batch fails, propose its commands one by one, so that each succeeds or reports its own refusal.
            if proposed.await.is_err() {
                self.propose_all(batch.into_commands()).await?;
            }
        }
        Ok(())
    }

    async fn propose_all(&self, commands: Vec<Command>) -> Result<(), BackupError> {
        let mut outcomes = stream::iter(commands)
            .map(|it| self.node.cluster.propose(it))
            .run_unordered(COMMANDS_AT_ONCE);
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                // `Stale` means that another client has just added a user of this name.
                Ok(_) | Err(ProposeError::Refused(Refusal::Stale)) => {}
                Err(ProposeError::Refused(refusal)) => {
                    return Err(BackupError::Invalid(refusal.to_string()));
                }
                Err(error) => return Err(TopicError::Unavailable(error.into()).into()),
            }
        }
        Ok(())
    }

    async fn hidden_topic(&self, id: TopicId) -> Result<Arc<Topic>, BackupError> {
        self.topics.refresh_if_unknown(id).await?;
        if self.node.catalog().restoring(id).is_none() {
            return Err(BackupError::NotRestoring);
        }
        Ok(self.open_topic(id)?)
    }
}

/// Returns the batches to append to a log that ends at `end`. Omits those of `batches` that the log already has, and
/// fills the offset holes before, between and after the others.
fn continuation(
    mut end: Offset,
    batches: Vec<Batch>,
    until: Offset,
) -> Result<Vec<Batch>, BackupError> {
    let mut all = Vec::with_capacity(batches.len());
    for batch in batches {
        let header = batch.header();
        if header.last_offset < end {
            continue;
        }
        if header.base_offset < end || header.is_control {
            return Err(BackupError::Invalid(format!(
                "the batch at offset {} does not fit the log",
                header.base_offset
            )));
        }
        all.extend(fill_hole(end, header.base_offset)?);
        // Strip the producer id. This cluster assigns the same ids to other producers, whose batches would then be
        // mistaken for retries.
        all.push(batch.without_signature().without_producer());
        end = header.next_offset();
    }
    all.extend(fill_hole(end, until)?);
    Ok(all)
}

/// Returns the version that a cluster needs for these new users and rules.
fn version_for(catalog: &Catalog, users: &[catalog::User], rules: &[catalog::AclEntry]) -> u8 {
    let of_users = users.iter().filter_map(|user| {
        let account = login::Account::decode(&user.credential).ok()?;
        Some(login::version_for_user(&user.name, &account))
    });
    let user_count = catalog.user_count() + users.len();
    let of_counts = catalog::version_for_counts(user_count, catalog.rule_count() + rules.len());
    let of_rules = rules.iter().map(login::version_for_rule);
    of_users.chain(of_rules).fold(of_counts, u8::max)
}

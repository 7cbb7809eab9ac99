//! Applies commands to the catalog.

mod access;
mod configuration;
mod loss;
mod nodes;
mod register;
mod replicas;
mod signing;
mod switching;
mod topics;

use alloc::string::String;
use alloc::{format, string::ToString};

use model::{ClusterId, TopicId};

use crate::{Catalog, Command, CommandOutcome, ExceededLimit, Refusal, Set};
use switching::Successor;
use topics::{NewTopic, Placement};

impl Catalog {
    /// Applies one command atomically. The revision grows by one if anything changed. For a command that consists of
    /// several, such as [`Command::Batch`], it grows by one for each change.
    ///
    /// A retry of a proposed command changes nothing. The exception is [`Command::TakeProducerIds`], which allocates
    /// new ids, because unused ids cost nothing.
    ///
    /// A retry usually gets the same response too, but is refused if the first attempt has invalidated its
    /// precondition. Examples are the partition epoch of [`Command::AlterPartition`], and the users or rules that
    /// authorized a [`Command::Guarded`].
    pub fn apply(&mut self, command: &Command) -> Result<CommandOutcome, Refusal> {
        let before = cfg!(debug_assertions).then(|| self.clone());
        let outcome = self.dispatch(command);
        if let Some(before) = before {
            self.assert_follows(&before);
        }
        outcome
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each command")]
    fn dispatch(&mut self, command: &Command) -> Result<CommandOutcome, Refusal> {
        if self.cluster.is_none() && !matches!(command, Command::Found { .. }) {
            return Err(Refusal::Founding);
        }

        match command {
            Command::Found { cluster } => self.found(*cluster),
            Command::Register(registration) => self.register(registration),
            Command::Fence {
                id,
                incarnation,
                fenced,
            } => self.fence(*id, *incarnation, *fenced),
            Command::SetNodeState { id, state } => self.set_state(*id, *state),
            Command::RemoveNode {
                id,
                lose_partitions,
            } => self.remove(*id, *lose_partitions),
            Command::ForgetDisk {
                id,
                incarnation,
                lose_partitions,
            } => self.forget_disk(*id, *incarnation, *lose_partitions),
            Command::ConfineNode { id, changes } => self.confine(*id, changes),
            Command::CreateTopic {
                id,
                name,
                partitions,
                replication_factor,
                mode,
                settings,
                created,
                preferred_leader,
            } => self.create(&NewTopic {
                id: *id,
                name,
                partitions: *partitions,
                copies: *replication_factor,
                mode: *mode,
                settings,
                created: *created,
                places: match preferred_leader {
                    Some(preferred_leader) => Placement::AllOn(*preferred_leader),
                    None => Placement::Balanced,
                },
                fixed: None,
            }),
            Command::PlaceTopic {
                id,
                name,
                places,
                copies,
                mode,
                settings,
                created,
            } => self.create(&NewTopic {
                id: *id,
                name,
                partitions: u32::try_from(places.len()).unwrap_or(u32::MAX),
                copies: 1,
                mode: *mode,
                settings,
                created: *created,
                places: Placement::Explicit(places),
                fixed: *copies,
            }),
            Command::ChangePartitions { changes } => Ok(self.change_partitions(changes)),
            Command::SwitchMode {
                id,
                next,
                mode,
                places,
                at,
            } => self.switch_mode(
                *id,
                Successor {
                    id: *next,
                    mode: *mode,
                    places,
                    at: *at,
                },
            ),
            Command::ClosePartition {
                partition,
                leader_epoch,
                end,
            } => self.close_partition(*partition, *leader_epoch, *end),
            Command::ClosePartitions { topic, ends } => self.close_partitions(*topic, ends),
            Command::JumpOffsets { topic, partitions } => self.jump_offsets(*topic, partitions),
            Command::RaiseVersion { version } => Ok(self.raise_version(*version)),
            Command::DeleteTopic { id } => self.delete(*id),
            Command::WithCompanion(command) => self.apply_with_companion(command),
            Command::DiscardTopic { id } => Ok(self.discard(*id)),
            Command::ConfigureTopic { id, changes } => self.configure(*id, changes),
            Command::ConfigureReplication { id, changes } => {
                self.configure_replication(*id, changes)
            }
            Command::Compact { id, is_on } => self.compact(*id, *is_on),
            Command::Sign { id, is_on } => self.sign(*id, *is_on),
            Command::AddKey { id, key } => self.add_key(*id, *key),
            Command::AlterPartition {
                partition,
                expected_epoch,
                leader,
                isr,
            } => self.alter(*partition, *expected_epoch, *leader, isr),
            Command::TakeProducerIds { count } => self.take_producer_ids(*count),
            Command::PutUser(user) => self.put_user(user),
            Command::DeleteUser { name } => self.delete_user(name),
            Command::SwapUser { user, before } => self.swap_user(user, before.as_deref()),
            Command::RemoveUser { name, may_be_last } => self.remove_user(name, *may_be_last),
            Command::WithholdUser { name } => self.withhold_user(name),
            Command::PutAcl(entry) => self.put_acl(entry),
            Command::DeleteAcl(entry) => self.delete_acl(entry),
            Command::Batch(batch) => self.apply_batch(batch),
            Command::SwapIssuer { issuer, before } => self.swap_issuer(issuer, *before),
            Command::RemoveIssuer { name } => Ok(self.remove_issuer(name)),
            Command::Guarded(guarded) => self.apply_guarded(guarded),
            Command::DefineTopic(definition) => self.define_topic(definition),
            Command::UpdateTopic(update) => self.update_topic(update),
            Command::AddPartitions { id, first, places } => {
                self.add_partitions(*id, *first, places)
            }
            Command::UpdateQuotas(update) => self.update_quotas(update),
            Command::MarkRolledBack(rollback) => Ok(self.mark_rolled_back(*rollback)),
        }
    }

    fn found(&mut self, cluster: ClusterId) -> Result<CommandOutcome, Refusal> {
        match self.cluster {
            Some(present) if present == cluster => Ok(CommandOutcome::Done),
            Some(_) => Err(Refusal::Founding),
            None => {
                self.cluster = Some(cluster);
                self.changed();
                Ok(CommandOutcome::Done)
            }
        }
    }

    fn take_producer_ids(&mut self, count: u32) -> Result<CommandOutcome, Refusal> {
        let first = self.next_producer_id;
        let next = first.checked_add(count.into());
        // The wire protocol encodes producer ids as signed integers.
        let next = next.filter(|next| i64::try_from(*next).is_ok());
        let next = next.ok_or_else(|| limit("all producer ids are taken".to_string()))?;
        if count == 0 {
            return Err(Refusal::Invalid(
                "at least one producer id must be asked for".to_string(),
            ));
        }
        self.next_producer_id = next;
        self.changed();
        Ok(CommandOutcome::ProducerIds { first, count })
    }

    pub(crate) const fn changed(&mut self) -> u64 {
        self.revision = self.revision.saturating_add(1);
        self.revision
    }
}

/// Checks the length of text shown to users, and rejects control characters, which terminals would interpret.
fn check_text(what: &str, text: &str, bytes_max: usize) -> Result<(), Refusal> {
    if text.len() > bytes_max {
        return Err(Refusal::Invalid(format!(
            "{what} has at most {bytes_max} bytes"
        )));
    }
    if text.chars().any(char::is_control) {
        return Err(Refusal::Invalid(format!(
            "{what} must not hold control characters"
        )));
    }
    Ok(())
}

fn set_membership(set: &mut Set<TopicId>, id: TopicId, is_in: bool) {
    if is_in {
        set.insert_mut(id);
    } else {
        set.remove_mut(&id);
    }
}

pub(crate) fn check_name(what: &str, name: &str, bytes_max: usize) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(Refusal::Invalid(format!("{what} must not be empty")));
    }
    check_text(what, name, bytes_max)
}

pub(crate) fn check_count(what: &str, count: usize, max: usize) -> Result<(), Refusal> {
    if count < max {
        return Ok(());
    }
    Err(limit(too_many(what, max)))
}

fn too_many(what: &str, max: usize) -> String {
    format!("a cluster has at most {max} {what}; delete some that are no longer needed")
}

const fn limit(message: String) -> Refusal {
    Refusal::Limit(ExceededLimit::Other(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_limit_that_was_reached() {
        let topics = Refusal::Limit(ExceededLimit::Topics(too_many("topics", 7)));
        let nodes = check_count("nodes", 7, 7).unwrap_err();
        for (what, refusal) in [("topics", topics), ("nodes", nodes)] {
            let received = crate::decode_result(&crate::encode_result(&Err(refusal)));
            let refusal = received.unwrap().unwrap_err();
            assert_eq!(refusal.is_topic_limit(), what == "topics");
            let text = refusal.to_string();
            assert!(text.contains(&format!("at most 7 {what}; ")), "{text}");
        }
        assert!(check_count("nodes", 6, 7).is_ok());
    }
}

//! The invariants that every response must satisfy.

use groups::{Commit, Error, GroupReply, StateRecord};
use model::PartitionId;
use sorted::SortedMap;

use super::world::{PendingRequest, World, instance_of};
use crate::error_name;

impl World {
    pub(super) fn on_reply(&mut self, pending: &PendingRequest, result: Result<GroupReply, Error>) {
        match result {
            Ok(answer) => self.on_answer(pending, answer),
            Err(error) => {
                let kind = if pending.offsets.is_empty() {
                    ""
                } else {
                    "commit "
                };
                self.note(&format!("{kind}refused {}", error_name(&error)));
                let Some(client) = pending.client.map(|client| &mut self.clients[client]) else {
                    return;
                };
                match error {
                    Error::MemberIdRequired(id) => client.member = Some(id),
                    Error::UnknownMember | Error::FencedInstance => client.member = None,
                    _ => {}
                }
            }
        }
    }

    pub(super) fn on_answer(&mut self, pending: &PendingRequest, answer: GroupReply) {
        match answer {
            GroupReply::Joined(joined) => {
                if joined.skip_assignment {
                    self.note("skip assignment");
                } else if !joined.members.is_empty() {
                    self.note("joined as leader");
                }
                let index = pending.client.unwrap();
                let highest_generation = self
                    .highest_generation
                    .entry(pending.group.clone())
                    .or_insert(0);
                assert!(
                    joined.generation >= *highest_generation,
                    "the generation decreased"
                );
                *highest_generation = joined.generation;
                let client = &mut self.clients[index];
                client.member = Some(joined.member.clone());
                client.past_joins.push((joined.member, joined.generation));
                client.followers = joined.members.into_iter().map(|m| m.member).collect();
                client.partitions = joined
                    .partitions
                    .iter()
                    .flat_map(|p| p.iter())
                    .copied()
                    .collect();
                if let Some(partitions) = joined.partitions {
                    self.note("joined with partitions");
                    self.check_owner(pending, joined.generation, &partitions);
                }
            }
            GroupReply::Alive(alive) => {
                let partitions = alive.partitions.unwrap_or_default();
                self.check_owner(pending, alive.generation, &partitions);
            }
            GroupReply::Synced(synced) => {
                let partitions = synced.assignment.partitions().cloned().unwrap_or_default();
                self.check_owner(pending, pending.generation, &partitions);
            }
            GroupReply::Committed(rows) => self.check_commit(pending, &rows),
            GroupReply::Commits(rows) => self.check_commits(pending, &rows),
            GroupReply::Deleted => {
                self.note("deleted");
                self.forget(&pending.group);
            }
            GroupReply::Left(_) | GroupReply::Description(_) | GroupReply::List(_) => {}
            GroupReply::Reconciled(_) | GroupReply::Configured | GroupReply::Rematched { .. } => {
                unreachable!("no client reconciles")
            }
        }
    }

    /// Checks that each partition has one owner per group and generation. A static member's processes count as one.
    pub(super) fn check_owner(
        &mut self,
        pending: &PendingRequest,
        generation: u32,
        partitions: &[PartitionId],
    ) {
        let client = pending.client.unwrap();
        let member = self.clients[client]
            .past_joins
            .last()
            .map(|(id, _)| id.to_string());
        let owner = instance_of(client)
            .map(|name| name.to_string())
            .or(member)
            .unwrap();
        for partition in partitions {
            let key = (pending.group.clone(), generation, *partition);
            let first = self.owners.entry(key).or_insert_with(|| owner.clone());
            assert_eq!(
                *first, owner,
                "two owners of {partition} in generation {generation}"
            );
        }
    }

    /// Checks that an acknowledged commit is on disk, and is not from an old generation.
    pub(super) fn check_commit(
        &mut self,
        pending: &PendingRequest,
        rows: &[(PartitionId, Result<(), Error>)],
    ) {
        let [(partition, result)] = rows else {
            panic!("one row was asked for")
        };
        let Err(error) = result else {
            self.note("commit ok");
            let (_, commit) = &pending.offsets[0];
            let stored = StateRecord::Commit {
                group: pending.group.clone(),
                partition: *partition,
                value: Some(commit.clone()),
            };
            assert!(
                self.log.values().flatten().any(|record| *record == stored),
                "not on disk"
            );
            if pending.client.is_some() {
                assert!(
                    pending.generation >= pending.highest_generation,
                    "a zombie's commit"
                );
            }
            return;
        };
        self.note(&format!("commit {}", error_name(error)));
    }

    /// Checks that fetched offsets equal a replay of the completed writes.
    pub(super) fn check_commits(
        &self,
        pending: &PendingRequest,
        rows: &[(PartitionId, Option<Commit>)],
    ) {
        // Writes take effect in order, so a completed write does not count while an earlier one is in flight.
        let open = self
            .writes
            .keys()
            .next()
            .map(|ticket| (self.processes, *ticket));
        let effective = self
            .log
            .iter()
            .take_while(|(key, _)| open.is_none_or(|open| **key < open));
        let mut expected = SortedMap::new();
        for record in effective.flat_map(|(_, records)| records) {
            if let StateRecord::Commit {
                group,
                partition,
                value,
            } = record
                && *group == pending.group
            {
                expected.insert(*partition, value.clone());
            }
        }
        expected.retain(|_, commit| commit.is_some());
        assert_eq!(rows.iter().cloned().collect::<SortedMap<_, _>>(), expected);
        assert_eq!(rows.len(), expected.len());
    }

    pub(super) fn note(&mut self, what: &str) {
        *self.seen.entry(what.to_owned()).or_insert(0) += 1;
    }
}

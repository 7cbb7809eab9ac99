//! Adds many users and rules with one entry of the Raft log.

use alloc::vec::Vec;

use model::limits::{COMMAND_BYTES_MAX, USER_NAME_BYTES_MAX};

use crate::{Catalog, Command, CommandOutcome, Refusal};

/// Leaves room for a guard, which has a user's name and a digest.
const BATCH_BYTES_MAX: usize = COMMAND_BYTES_MAX - USER_NAME_BYTES_MAX - 64;

/// Commands that add or change users and rules. They take effect together or not at all, and each counts a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandBatch(pub(crate) Vec<Command>);

impl CommandBatch {
    /// Packs commands into batches that fit the Raft log, in their order.
    ///
    /// # Panics
    /// Unless each is a [`Command::SwapUser`] or [`Command::PutAcl`].
    pub fn pack(commands: Vec<Command>) -> Vec<Self> {
        let mut batches = Vec::<Self>::new();
        let mut bytes = 0;
        for command in commands {
            assert!(matches!(
                command,
                Command::SwapUser { .. } | Command::PutAcl(_)
            ));
            let size = command.encode().len();
            bytes += size;
            match batches.last_mut() {
                Some(last) if bytes <= BATCH_BYTES_MAX => last.0.push(command),
                _ => {
                    batches.push(Self([command].into()));
                    bytes = size;
                }
            }
        }
        batches
    }

    pub fn into_commands(self) -> Vec<Command> {
        self.0
    }
}

impl Catalog {
    /// Refuses a batch of which only a part changes anything. A confined edge node could not tell which part that is, and
    /// would count other revisions than the hubs.
    pub(crate) fn apply_batch(&mut self, batch: &CommandBatch) -> Result<CommandOutcome, Refusal> {
        let mut next = self.clone();
        for command in &batch.0 {
            next.apply(command)?;
        }
        let changes = next.revision - self.revision;
        if changes > 0 && changes < batch.0.len() as u64 {
            return Err(Refusal::Stale);
        }
        *self = next;
        Ok(CommandOutcome::Done)
    }
}

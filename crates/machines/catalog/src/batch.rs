//! Adds many users and rules with one entry of the Raft log.

use alloc::vec::Vec;

use model::limits::{COMMAND_BYTES_MAX, USER_NAME_BYTES_MAX};

use crate::{Catalog, Command, CommandOutcome, Refusal};

/// The maximum size of a batch. It leaves room for a [`Command::Guarded`] around the batch, which adds a user name and
/// a digest.
const BATCH_BYTES_MAX: usize = COMMAND_BYTES_MAX - USER_NAME_BYTES_MAX - 64;

/// Commands that add or change users and rules. They take effect atomically, and each increments the revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandBatch(pub(crate) Vec<Command>);

impl CommandBatch {
    /// Packs commands into batches that fit the Raft log, in their order.
    ///
    /// # Panics
    /// Panics if a command is neither a [`Command::SwapUser`] nor a [`Command::PutAcl`].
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
    /// Applies a batch atomically. Refuses a batch in which some commands change the catalog and others do not.
    ///
    /// An edge node from which credentials are withheld counts every change of a user as a new revision. After such a
    /// mixed batch, its revision could differ from that of the other nodes.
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

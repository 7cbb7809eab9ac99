//! Redacts the catalog data that a confined edge node receives: removes the credentials of the users that the node does
//! not serve.
//!
//! Credentials are the catalog's only secrets: issuers and signed topics have only public keys. A user whose credential
//! is withheld keeps its name, so the edge node applies the same rules and reaches the same revisions as the hubs.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::{Catalog, Command, CommandBatch, CommandOutcome, Confinement, Refusal, User};

impl User {
    /// Returns true if the user's credential is withheld from this node.
    pub const fn is_withheld(&self) -> bool {
        self.credential.is_empty()
    }

    fn withheld(name: &str) -> Self {
        Self {
            name: name.into(),
            credential: Vec::new(),
        }
    }
}

impl Confinement {
    #[must_use]
    pub fn redact_catalog(&self, catalog: &Catalog) -> Catalog {
        let mut redacted = catalog.clone();
        for user in catalog.users().filter(|it| !self.has_user(&it.name)) {
            redacted.user_bytes -= user.credential.len();
            let withheld = Arc::new(User::withheld(&user.name));
            let name = user.name.as_str().into();
            redacted.users.insert_mut(name, withheld);
        }
        redacted
    }

    /// Returns the command that has the same effect on a redacted catalog as `command` had on the complete one.
    ///
    /// `command` must already have taken effect, because redaction drops its preconditions. Its guard is dropped too:
    /// the guard contains a hash of a credential, which would let an attacker with access to the node test passwords.
    #[must_use]
    pub fn redact_command(&self, command: &Command) -> Command {
        let command = command.unguarded();
        if let Command::Batch(CommandBatch(commands)) = command {
            let redacted = commands.iter().map(|it| self.redact_command(it));
            return Command::Batch(CommandBatch(redacted.collect()));
        }
        let (Command::PutUser(user) | Command::SwapUser { user, .. }) = command else {
            return command.clone();
        };
        if self.has_user(&user.name) {
            Command::PutUser(user.clone())
        } else {
            Command::WithholdUser {
                name: user.name.clone(),
            }
        }
    }
}

impl Catalog {
    pub(crate) fn withhold_user(&mut self, name: &str) -> Result<CommandOutcome, Refusal> {
        if self.user(name).is_some_and(|it| it.is_withheld()) {
            self.changed();
            return Ok(CommandOutcome::Done);
        }
        self.put_user(&User::withheld(name))
    }
}

//! The options that decrypt sealed messages.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use pubsub_records::sealing::{OpeningKeys, UnopenedPolicy};
use terminal::exit::Outcome;

/// The decryption options of `hark sub` and `hark last`.
#[derive(Debug, Args)]
pub(crate) struct OpenArgs {
    /// Open sealed messages with the secret keys in this file (see `hark key new`); can be repeated.
    #[arg(long, env = "HARK_OPEN", value_name = "KEY", hide_env_values = true)]
    open: Vec<PathBuf>,
    /// Action for a message that is not sealed, sealed for other keys, or changed [default: fail;
    /// with --failed-topic it goes there].
    #[arg(long, env = "HARK_UNOPENED", value_name = "ACTION", requires = "open")]
    unopened: Option<UnopenedArg>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum UnopenedArg {
    /// Exit before it; a group receives it again
    #[default]
    Fail,
    /// Leave it out, with a warning
    Skip,
    /// Pass it on as it is
    Show,
    /// The default with `--failed-topic`.
    #[value(skip)]
    SetAside,
}

impl OpenArgs {
    /// Sends messages that cannot be opened to the failed topic, unless `--unopened` is given.
    pub(crate) fn set_aside_by_default(&mut self) {
        self.unopened.get_or_insert(UnopenedArg::SetAside);
    }

    pub(crate) fn load_keys(&self) -> Outcome<Option<OpeningKeys>> {
        let policy = match self.unopened.unwrap_or_default() {
            UnopenedArg::Fail => UnopenedPolicy::Fail,
            UnopenedArg::Skip => UnopenedPolicy::Skip,
            UnopenedArg::Show => UnopenedPolicy::Show,
            UnopenedArg::SetAside => UnopenedPolicy::SetAside,
        };
        OpeningKeys::new(&self.open, policy)
    }
}

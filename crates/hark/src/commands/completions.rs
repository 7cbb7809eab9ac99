//! `hark completions`: prints a shell completion script.

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;
use terminal::exit::Outcome;
use terminal::output::{Format, Out};

use crate::cli::Cli;

#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// The shell; for bash: `source <(hark completions bash)`.
    shell: Shell,
}

pub(crate) fn run(args: &CompletionsArgs) -> Outcome {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "hark", &mut script);
    let mut out = Out::new(Format::Table)?;
    out.bytes(&script)?;
    out.flush()
}

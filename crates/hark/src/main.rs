//! The `hark` binary: [`cli`] defines the commands, and [`commands`] runs them.
//!
//! This crate is built without optimisation, like the crates of the other commands.

mod cli;
mod commands;
mod config;

use std::process::ExitCode;

use terminal::exit::{Exit, Outcome};
use terminal::output::note;

fn main() -> ExitCode {
    allocator::allow_huge_pages(false);
    redact::register(cli::secrets::in_environment());
    let cli = cli::parse();
    match run(cli) {
        Ok(()) => Exit::Ok.into(),
        Err(failure) => {
            let failure = failure.with_system_advice();
            if !failure.message.is_empty() {
                note(&format!("hark: {}", failure.message));
            }
            failure.exit.into()
        }
    }
}

/// Runs the command. Each command creates its own async runtime if it needs one.
fn run(cli: cli::Cli) -> Outcome {
    let Some(command) = cli.command else {
        cli::print_help();
    };
    let is_node = matches!(command, cli::Command::Serve(_));
    if is_node {
        allocator::limit_malloc_arenas();
    } else {
        allocator::allow_huge_pages(true);
    }
    terminal::advice::repeat_options(&cli.connection);
    let mut values = cli.values;
    redact::register(values.passwords());
    config::warn_of_unread_file(&cli.common, is_node);
    let (settings, serve) = config::load(cli.common, &mut values)?;
    values.refuse_credentials()?;
    cli.unused.report()?;
    cli.mistyped_variables
        .iter()
        .for_each(|it| note(&format!("hark: warning: {it}")));
    commands::run(command, settings, serve).map_err(|failure| values.conceal(failure))
}

//! `hark fleet`: starts, stops, upgrades and inspects the nodes on many machines, through the system's `ssh`.
//!
//! ```text
//! file ─► hosts ─► a step: a shell script for each host ─► ssh, in parallel ─► a line for each host
//! ```
//!
//! A machine needs only a shell. Readiness is checked on the machine itself, so this command needs neither access to
//! the nodes' ports nor a Hark login.

mod args;
mod changes;
mod file;
mod ignored;
mod inspect;
mod invite;
mod session;
mod ssh;
mod step;
mod step_result;

use terminal::exit::Outcome;
use user_input::settings::Settings;

pub use self::args::FleetArgs;
use self::args::FleetCommand;
pub use self::invite::{InvitationRequest, Issue, NewNode};
use self::session::Session;
use self::step::Step;

pub fn run(args: &FleetArgs, settings: &Settings, issue: Issue<'_>) -> Outcome {
    let hosts = file::read(args)?;
    let mut session = Session::new(args, &hosts, settings.format)?;
    if matches!(
        args.command,
        FleetCommand::Start | FleetCommand::Restart { .. } | FleetCommand::Upgrade { .. }
    ) {
        ignored::warn(&session.selected, settings);
    }

    let outcome = match &args.command {
        FleetCommand::Status => inspect::status(&mut session),
        FleetCommand::Invite { authority } => {
            invite::run(&mut session, authority.as_deref(), issue)
        }
        FleetCommand::Start => changes::bring_up(&mut session, &Step::Start),
        FleetCommand::Stop => session.run_on_selected(&Step::Stop),
        FleetCommand::Restart { rolling: true } => changes::roll(&mut session, &Step::Restart),
        FleetCommand::Restart { rolling: false } => changes::bring_up(&mut session, &Step::Restart),
        FleetCommand::Upgrade { program } => changes::upgrade(&mut session, program),
        FleetCommand::Logs(logs) => inspect::logs(&mut session, logs),
        FleetCommand::Clean { yes } => changes::clean(&mut session, *yes),
        FleetCommand::Run {
            input,
            command,
            words,
        } => inspect::run(&mut session, command.as_deref(), words, input.as_deref()),
    };

    let finished = session.finish();
    outcome.and(finished)
}

//! The commands that change a fleet, as orders of steps.

use std::fs::File;
use std::io::{IsTerminal as _, Read as _, stderr, stdin};
use std::path::Path;
use std::time::Duration;

use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::prompt::prompt;
use terminal::text::counted;
use terminal::units::Span;

use crate::file::Host;
use crate::session::{Session, judge, names};
use crate::step::{Step, Upload};

/// How long the others have to be whole before a node is stopped.
const CHECK_PATIENCE: Duration = Duration::from_secs(10);

pub(crate) fn start(session: &mut Session<'_>) -> Outcome {
    bring_up(session, &Step::Start)
}

pub(crate) fn restart(session: &mut Session<'_>) -> Outcome {
    bring_up(session, &Step::Restart)
}

/// No node is ready without others, so all start before any is waited for.
fn bring_up(session: &mut Session<'_>, step: &Step) -> Outcome {
    let hosts = session.chosen.clone();
    let answers = session.visit(&hosts, step, |answer| answer.code != 0)?;
    let has_failed = |at: &usize| answers.get(*at).is_some_and(|answer| answer.code != 0);
    let started = hosts.iter().enumerate().filter(|(at, _)| !has_failed(at));
    let started = Vec::from_iter(started.map(|(_, host)| *host));
    let waited = session.tell(&started, &Step::Wait(session.timeout));
    judge(&hosts, &answers).and(waited)
}

/// Takes one host after the other through a step that restarts its node. The first failure ends it.
pub(crate) fn roll(session: &mut Session<'_>, step: &Step) -> Outcome {
    let (hosts, all) = (session.chosen.clone(), session.all.clone());
    let check = Step::Wait(Span(session.timeout.0.min(CHECK_PATIENCE)));
    for (at, host) in hosts.iter().enumerate() {
        let untouched = |from: usize| match hosts.get(from..).unwrap_or_default() {
            [] => String::new(),
            rest => format!("; not touched: {}", names(rest.iter().copied())),
        };
        if at == 0 || !session.is_dry {
            session.require(&all, &check).map_err(|failure| {
                let why = format!(
                    "the check {failure}, and no node is stopped while another is not ready"
                );
                Failure::new(failure.exit, why + &untouched(at))
            })?;
        }
        let done = session.require(&[host], step);
        let done = done.and_then(|_| session.tell(&[host], &Step::Wait(session.timeout)));
        done.map_err(|failure| Failure::new(failure.exit, failure.message + &untouched(at + 1)))?;
    }
    Ok(())
}

/// All machines have and can run the program before any is changed.
pub(crate) fn upgrade(session: &mut Session<'_>, program: &Path) -> Outcome {
    let hosts = session.chosen.clone();
    let installed = match session.require(&hosts, &Step::Upload(upload(program)?)) {
        Err(it) => Err(Failure::new(
            it.exit,
            format!("the upload {it}; nothing was changed"),
        )),
        Ok(answers) if !session.is_dry && answers.iter().all(|it| it.result() == "stopped") => {
            session.tell(&hosts, &Step::Install)
        }
        Ok(_) => roll(session, &Step::Install),
    };
    if installed.is_err() {
        session.visit(&hosts, &Step::Discard, |_| false)?;
    }
    installed
}

fn upload(file: &Path) -> Outcome<Upload> {
    let doing = || format!("read {}", file.display());
    let (opened, mut start) = (File::open(file).while_doing(doing())?, Vec::new());
    (&opened)
        .take(8)
        .read_to_end(&mut start)
        .while_doing(doing())?;
    let is_package = start == b"!<arch>\n";
    if !is_package && !start.starts_with(b"\x7fELF") {
        let why = format!(
            "{} is neither a Debian package nor a program; of a tarball, name the hark in it",
            file.display()
        );
        return Err(Failure::usage(why));
    }
    Ok(Upload {
        file: file.to_owned(),
        bytes: opened.metadata().while_doing(doing())?.len(),
        is_package,
    })
}

pub(crate) fn clean(session: &mut Session<'_>, is_confirmed: bool) -> Outcome {
    if !is_confirmed && !session.is_dry {
        confirm(&session.chosen)?;
    }
    session.tell_chosen(&Step::Clean)
}

fn confirm(hosts: &[&Host]) -> Outcome {
    let (count, names) = (
        counted(hosts.len() as u64, "node"),
        names(hosts.iter().copied()),
    );
    let told = format!(
        "This stops {count} ({names}), and permanently deletes all messages, topics and users there."
    );
    if !(stdin().is_terminal() && stderr().is_terminal()) {
        return Err(Failure::usage(format!("{told} To confirm, add --yes.")));
    }
    match prompt(&format!("{told} Type 'delete' to confirm:"))?.trim() {
        "delete" => Ok(()),
        _ => Err(Failure::new(Exit::Refused, "nothing was deleted")),
    }
}

//! The commands that change a fleet: `start`, `restart`, `upgrade` and `clean`.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::{Duration, Instant};

use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use terminal::text::counted;
use terminal::units::Span;
use user_input::prompt::{is_interactive, prompt};

use crate::file::{Host, names};
use crate::session::Session;
use crate::step::{DPKG_LOCKED, Step, Upload};
use crate::step_result::{StepResult, check_results};

/// The timeout of the check that all nodes are ready. A rolling restart or upgrade runs it before each host.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a host waits for dpkg's lock during a rolling upgrade. After that, the readiness of all nodes is
/// checked again, and the installation is retried.
const LOCK_WAIT: Duration = Duration::from_secs(5);

/// Starts all nodes before waiting for any, because a node is not ready without a majority.
pub(crate) fn bring_up(session: &mut Session<'_>, step: &Step) -> Outcome {
    let hosts = session.selected.clone();
    let results = session.run_step(&hosts, step, |result| !result.is_ok())?;
    let started = results.iter().filter(|result| result.is_ok());
    let started = if session.is_dry {
        hosts
    } else {
        Vec::from_iter(started.map(|result| result.host))
    };
    let waited = session.run_and_print(&started, &Step::Wait(session.timeout));
    check_results(&results).and(waited)
}

/// Runs a step that restarts the node, on one host at a time. Stops at the first failure.
pub(crate) fn roll(session: &mut Session<'_>, step: &Step) -> Outcome {
    let hosts = session.selected.clone();
    for (at, host) in hosts.iter().enumerate() {
        let untouched = |from: usize| match hosts.get(from..).unwrap_or_default() {
            [] => String::new(),
            rest => format!("; not touched: {}", names(rest.iter().copied())),
        };
        let stopped_at = |from, it: Failure| Failure::new(it.exit, it.message + &untouched(from));

        let begun = Instant::now();
        let mut is_first_attempt = true;
        let results = loop {
            if at == 0 || !session.is_dry {
                require_all_ready(session).map_err(|failure| stopped_at(at, failure))?;
            }
            let has_time = begun.elapsed() < session.timeout.0;
            let is_retried = |result: &StepResult<'_>| result.code == DPKG_LOCKED && has_time;
            let results = session.run_step(&[host], step, |it| !it.is_ok() && !is_retried(it))?;
            if !results.iter().any(is_retried) {
                break results;
            }

            if std::mem::take(&mut is_first_attempt) {
                let label = session.label(host);
                let timeout = session.timeout;
                note(&format!("{label}dpkg is locked; waiting up to {timeout}"));
            }
        };

        let done = check_results(&results)
            .and_then(|()| session.run_and_print(&[host], &Step::Wait(session.timeout)));
        done.map_err(|failure| stopped_at(at + 1, failure))?;
    }
    Ok(())
}

fn require_all_ready(session: &mut Session<'_>) -> Outcome {
    let check = Step::Wait(Span(session.timeout.0.min(CHECK_TIMEOUT)));
    let checked = session.require(&session.all.clone(), &check);
    checked.map(drop).map_err(|failure| {
        let why = format!("the check {failure}, and no node is stopped while another is not ready");
        Failure::new(failure.exit, why)
    })
}

/// Uploads and tests the program on all hosts before installing it on any.
pub(crate) fn upgrade(session: &mut Session<'_>, program: &Path) -> Outcome {
    let hosts = session.selected.clone();
    let timeout = session.timeout;
    let install = |lock_wait: Duration| Step::Install {
        lock_wait: Span(lock_wait.min(timeout.0)),
        timeout,
    };
    let installed = match session.require(&hosts, &Step::Upload(upload(program)?)) {
        Err(it) => Err(Failure::new(
            it.exit,
            format!("the upload {it}; nothing was changed"),
        )),
        Ok(results) if !session.is_dry && results.iter().all(|it| it.summary() == "stopped") => {
            session.run_and_print(&hosts, &install(timeout.0))
        }
        Ok(_) => roll(session, &install(LOCK_WAIT)),
    };
    if installed.is_err() {
        session.run_step(&hosts, &Step::Discard, |_| false)?;
    }
    installed
}

fn upload(file: &Path) -> Outcome<Upload> {
    let doing = || format!("read {}", file.display());
    let opened = File::open(file).while_doing(doing())?;
    let mut start = Vec::new();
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
        confirm(&session.selected)?;
    }
    session.run_on_selected(&Step::Clean)
}

fn confirm(hosts: &[&Host]) -> Outcome {
    let count = counted(hosts.len() as u64, "node");
    let names = names(hosts.iter().copied());
    let warning = format!(
        "This stops {count} ({names}), and permanently deletes all messages, topics and users there."
    );
    if !is_interactive() {
        return Err(Failure::usage(format!("{warning} To confirm, add --yes.")));
    }
    match prompt(&format!("{warning} Type 'delete' to confirm:"))?.trim() {
        "delete" => Ok(()),
        _ => Err(Failure::refused("nothing was deleted")),
    }
}

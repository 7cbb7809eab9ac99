//! The commands that print output from the hosts: `status`, `logs` and `run`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::mem::take;
use std::path::Path;

use serde_json::json;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Format, Table, note};
use terminal::text::quoted;

use crate::args::LogsArgs;
use crate::file::{Host, names};
use crate::session::Session;
use crate::ssh::{self, Event, OutputStream};
use crate::step::Step;
use crate::step_result::check_results;

const LINES_DEFAULT: u32 = 20;

pub(crate) fn status(session: &mut Session<'_>) -> Outcome {
    let hosts = session.selected.clone();
    let results = session.run_step(&hosts, &Step::Status, |_| false)?;

    let mut table = Table::new(&["HOST", "MACHINE", "STATE", "RELEASE", "PID", "NOTE"]);
    let mut unready = Vec::new();
    for result in &results {
        let host = result.host;
        let summary = result.summary();
        let mut fields = summary.split('\t');
        let [state, release, pid, why] = match (result.code, summary.split_once(": ")) {
            (0, _) => std::array::from_fn(|_| fields.next().unwrap_or_default()),
            (_, Some((state, why))) => [state, "", "", why],
            (_, None) => ["failed", "", "", &summary],
        };

        let is_ready = state == "ready";
        unready.extend((!is_ready).then_some(host));
        table.row([&host.name, &host.destination, state, release, pid, why]);
        session.rows.push(json!({
            "host": host.name,
            "ok": is_ready,
            "state": state,
            "release": Some(release).filter(|it| !it.is_empty()),
            "pid": pid.parse::<u32>().ok(),
            "message": why,
        }));
    }

    if session.out.format == Format::Table && !session.is_dry {
        session.out.line(&table.text())?;
    }

    check_results(&results)?;
    if !unready.is_empty() {
        return Err(Failure::failed(format!(
            "not ready: {}; `hark fleet logs` may show why",
            names(unready)
        )));
    }
    Ok(())
}

pub(crate) fn logs(session: &mut Session<'_>, args: &LogsArgs) -> Outcome {
    let step = Step::Logs {
        lines: args
            .lines
            .or_else(|| args.to.is_none().then_some(LINES_DEFAULT)),
        follow: args.follow,
    };
    if args.follow {
        if session.out.format == Format::Json {
            return Err(Failure::usage(
                "--follow never ends, so it cannot print JSON; leave out one of them",
            ));
        }
        // With `--follow` the SSH sessions never end, so all must run in parallel.
        session.parallelism = session.selected.len();
    }
    match &args.to {
        _ if session.is_dry => session.run_on_selected(&step),
        Some(dir) => save(session, &step, dir),
        None => show(session, &step, args.follow),
    }
}

pub(crate) fn run(
    session: &mut Session<'_>,
    text: Option<&str>,
    words: &[String],
    input: Option<&Path>,
) -> Outcome {
    if let Some(input) = input.filter(|input| !input.is_file()) {
        let why = format!(
            "--input: {} is no file that each machine can be given",
            input.display()
        );
        return Err(Failure::usage(why));
    }
    let command = match text {
        Some(text) => text.to_owned(),
        None => Vec::from_iter(words.iter().map(|word| quoted(word))).join(" "),
    };
    let input = input.map(Path::to_owned);
    let step = Step::Run { command, input };
    if session.is_dry {
        session.run_on_selected(&step)
    } else {
        show(session, &step, true)
    }
}

/// Prints each output line after its host's name: immediately if `is_live`, otherwise grouped by host.
fn show(session: &mut Session<'_>, step: &Step, is_live: bool) -> Outcome {
    let hosts = session.selected.clone();
    let is_json = session.out.format == Format::Json;

    let results = ssh::run_step(&hosts, step, session.parallelism, |event| {
        match event {
            Event::Line(host, OutputStream::Out, line) if is_live && !is_json => {
                print(session, host, &take(line))?;
            }
            Event::Line(host, OutputStream::Err, line) if !is_json => {
                let label = session.label(host);
                let line = take(line);
                note(&(label + String::from_utf8_lossy(&line).trim_end()));
            }
            Event::Line(..) => {}
            Event::Ended(result) if is_json => session.rows.push(json!({
                "host": result.host.name,
                "ok": result.is_ok(),
                "exit_code": result.code,
                "stdout": result.out,
                "stderr": result.err,
            })),
            Event::Ended(result) => {
                for line in result.out.lines() {
                    print(session, result.host, line.as_bytes())?;
                }
                if !result.is_ok() {
                    note(&(session.label(result.host) + &result.summary()));
                }
            }
        }
        Ok(())
    })?;
    check_results(&results)
}

fn print(session: &mut Session<'_>, host: &Host, line: &[u8]) -> Outcome {
    let label = session.label(host);
    session.out.bytes(label.as_bytes())?;
    session
        .out
        .content(line.strip_suffix(b"\n").unwrap_or(line))?;
    session.out.bytes(b"\n")?;
    session.out.flush()
}

/// Saves the output of each host. An existing file is kept if its host prints nothing.
fn save(session: &mut Session<'_>, step: &Step, dir: &Path) -> Outcome {
    fs::create_dir_all(dir).while_doing(format!("create {}", dir.display()))?;

    let hosts = session.selected.clone();
    let path = |host: &Host| dir.join(format!("{}.log", host.name));
    let doing = |host: &Host| format!("write {}", path(host).display());
    let mut files = BTreeMap::<String, BufWriter<File>>::new();

    let results = ssh::run_step(&hosts, step, session.parallelism, |event| match event {
        Event::Line(host, OutputStream::Out, line) => {
            let file = match files.entry(host.name.clone()) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(new) => {
                    let file = File::create(path(host)).while_doing(doing(host))?;
                    new.insert(BufWriter::new(file))
                }
            };
            file.write_all(&take(line)).while_doing(doing(host))
        }
        Event::Line(_, OutputStream::Err, _) => Ok(()),
        Event::Ended(result) => {
            let host = result.host;
            let saved = files.remove(&host.name).map(|mut file| file.flush());
            let summary = match (saved.transpose().while_doing(doing(host))?, result.code) {
                (Some(()), 0) => format!("saved {}", path(host).display()),
                (None, 0) => "the log is empty".to_owned(),
                _ => result.summary(),
            };
            session.line(host, result.is_ok(), &summary)
        }
    })?;
    check_results(&results)
}

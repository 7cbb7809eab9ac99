//! The commands that show what machines say: `status`, `logs` and `run`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::mem::take;
use std::path::Path;

use serde_json::json;
use terminal::exit::{Failure, Outcome, While as _};
use terminal::output::{Format, Table, note};
use terminal::text::quoted;

use crate::answer::judge;
use crate::args::LogsArgs;
use crate::file::{Host, names};
use crate::session::Session;
use crate::ssh::{self, Event, Stream};
use crate::step::Step;

const LINES_DEFAULT: u32 = 20;

/// Fails unless all nodes are ready.
pub(crate) fn status(session: &mut Session<'_>) -> Outcome {
    let hosts = session.chosen.clone();
    let answers = session.visit(&hosts, &Step::Status, |_| false)?;
    let mut table = Table::new(&["HOST", "MACHINE", "STATE", "RELEASE", "PID", "NOTE"]);
    let mut unready = Vec::new();
    for answer in &answers {
        let (host, said) = (answer.host, answer.summary());
        let mut fields = said.split('\t');
        let [state, release, pid, why] = match (answer.code, said.split_once(": ")) {
            (0, _) => std::array::from_fn(|_| fields.next().unwrap_or_default()),
            (_, Some((state, why))) => [state, "", "", why],
            (_, None) => ["failed", "", "", &said],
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
    judge(&answers)?;
    match unready.is_empty() {
        true => Ok(()),
        false => Err(Failure::failed(format!("not ready: {}", names(unready)))),
    }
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
            return Err(Failure::usage("--follow has no end, and so no JSON"));
        }
        // None of them makes room for the next.
        session.at_once = session.chosen.len();
    }
    match &args.to {
        _ if session.is_dry => session.tell_chosen(&step),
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
    match session.is_dry {
        true => session.tell_chosen(&step),
        false => show(session, &step, true),
    }
}

/// Prints each line behind the name of its host: as it comes, or else all of a host together.
fn show(session: &mut Session<'_>, step: &Step, is_live: bool) -> Outcome {
    let hosts = session.chosen.clone();
    let is_json = session.out.format == Format::Json;
    let answers = ssh::visit(&hosts, step, session.at_once, |event| {
        match event {
            Event::Line(host, Stream::Out, line) if is_live && !is_json => {
                print(session, host, &take(line))?;
            }
            Event::Line(host, Stream::Err, line) if !is_json => {
                let (label, line) = (session.label(host), take(line));
                note(&(label + String::from_utf8_lossy(&line).trim_end()));
            }
            Event::Line(..) => {}
            Event::Ended(answer) if is_json => session.rows.push(json!({
                "host": answer.host.name,
                "ok": answer.is_ok(),
                "exit_code": answer.code,
                "stdout": answer.out,
                "stderr": answer.err,
            })),
            Event::Ended(answer) => {
                for line in answer.out.lines() {
                    print(session, answer.host, line.as_bytes())?;
                }
                if !answer.is_ok() {
                    note(&(session.label(answer.host) + &answer.summary()));
                }
            }
        }
        Ok(())
    })?;
    judge(&answers)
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

/// Saves the output of each host. An existing file stays as it is if its machine prints nothing.
fn save(session: &mut Session<'_>, step: &Step, dir: &Path) -> Outcome {
    fs::create_dir_all(dir).while_doing(format!("create {}", dir.display()))?;
    let hosts = session.chosen.clone();
    let path = |host: &Host| dir.join(format!("{}.log", host.name));
    let doing = |host: &Host| format!("write {}", path(host).display());
    let mut files = BTreeMap::<String, BufWriter<File>>::new();
    let answers = ssh::visit(&hosts, step, session.at_once, |event| match event {
        Event::Line(host, Stream::Out, line) => {
            let file = match files.entry(host.name.clone()) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(new) => {
                    let file = File::create(path(host)).while_doing(doing(host))?;
                    new.insert(BufWriter::new(file))
                }
            };
            file.write_all(&take(line)).while_doing(doing(host))
        }
        Event::Line(_, Stream::Err, _) => Ok(()),
        Event::Ended(answer) => {
            let host = answer.host;
            let saved = files.remove(&host.name).map(|mut file| file.flush());
            let said = match (saved.transpose().while_doing(doing(host))?, answer.code) {
                (Some(()), 0) => format!("saved {}", path(host).display()),
                (None, 0) => "the log is empty".to_owned(),
                _ => answer.summary(),
            };
            session.line(host, answer.is_ok(), &said)
        }
    })?;
    judge(&answers)
}

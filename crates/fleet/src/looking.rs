//! The commands that show what machines say: `status`, `logs` and `run`.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;

use serde_json::json;
use terminal::exit::{Failure, Outcome, While as _};
use terminal::output::{Format, Table, note};
use terminal::text::quoted;

use crate::args::LogsArgs;
use crate::session::{Answer, Session, judge, names};
use crate::ssh::{self, News, UNREACHABLE};
use crate::step::Step;

const LINES_DEFAULT: u32 = 20;

/// Fails unless all nodes are ready.
pub(crate) fn status(session: &mut Session<'_>) -> Outcome {
    let hosts = session.chosen.clone();
    let answers = session.visit(&hosts, &Step::Status, |_| false)?;
    let mut table = Table::new(&["HOST", "MACHINE", "STATE", "RELEASE", "PID", "NOTE"]);
    let mut unready = Vec::new();
    for (host, answer) in hosts.iter().zip(&answers) {
        let said = answer.said();
        let mut fields = said.split('\t');
        let [state, release, pid, why] = match (answer.code, said.split_once(": ")) {
            (0, _) => std::array::from_fn(|_| fields.next().unwrap_or_default()),
            (_, Some((state, why))) => [state, "", "", why],
            (_, None) => ["failed", "", "", &said],
        };
        let is_ready = state == "ready";
        unready.extend((!is_ready).then_some(*host));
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
    judge(&hosts, &answers)?;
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
    let mut answers = vec![Answer::default(); hosts.len()];
    ssh::visit(&hosts, step, session.at_once, |at, news| {
        let (Some(host), Some(answer)) = (hosts.get(at), answers.get_mut(at)) else {
            return Ok(());
        };
        let label = session.label(host);
        match &news {
            News::Out(line) if is_live && !is_json => return print(session, &label, line),
            News::Err(line) if !is_json => note(&format!(
                "{label}{}",
                String::from_utf8_lossy(line).trim_end()
            )),
            _ if !answer.hear(&news) => {}
            _ if is_json => session.rows.push(json!({
                "host": host.name,
                "ok": answer.code == 0,
                "exit_code": answer.code,
                "stdout": answer.out,
                "stderr": answer.err,
            })),
            _ => {
                answer
                    .out
                    .lines()
                    .try_for_each(|line| print(session, &label, line.as_bytes()))?;
                if !matches!(answer.code, 0 | UNREACHABLE) {
                    note(&format!("{label}{}", answer.said()));
                }
            }
        }
        Ok(())
    })?;
    judge(&hosts, &answers)
}

fn print(session: &mut Session<'_>, label: &str, line: &[u8]) -> Outcome {
    session.out.bytes(label.as_bytes())?;
    session
        .out
        .content(line.strip_suffix(b"\n").unwrap_or(line))?;
    session.out.bytes(b"\n")?;
    session.out.flush()
}

/// A file from before stays as it is if its machine says nothing.
fn save(session: &mut Session<'_>, step: &Step, dir: &Path) -> Outcome {
    fs::create_dir_all(dir).while_doing(format!("create {}", dir.display()))?;
    let hosts = session.chosen.clone();
    let mut answers = vec![Answer::default(); hosts.len()];
    let mut files = Vec::from_iter(hosts.iter().map(|_| None::<BufWriter<File>>));
    ssh::visit(&hosts, step, session.at_once, |at, news| {
        let (Some(host), Some(answer), Some(file)) =
            (hosts.get(at), answers.get_mut(at), files.get_mut(at))
        else {
            return Ok(());
        };
        let path = dir.join(format!("{}.log", host.name));
        let doing = || format!("write {}", path.display());
        match (&news, file) {
            (News::Out(line), Some(file)) => file.write_all(line).while_doing(doing()),
            (News::Out(line), none) => {
                let file = none.insert(BufWriter::new(File::create(&path).while_doing(doing())?));
                file.write_all(line).while_doing(doing())
            }
            _ if !answer.hear(&news) => Ok(()),
            (_, file) => {
                let saved = file.take().map(|mut file| file.flush()).transpose();
                let said = match (saved.while_doing(doing())?, answer.code) {
                    (Some(()), 0) => format!("saved {}", path.display()),
                    (None, 0) => "the log is empty".to_owned(),
                    _ => answer.said(),
                };
                session.line(host, answer.code == 0, &said)
            }
        }
    })?;
    judge(&hosts, &answers)
}

//! One command on a fleet: which hosts it is for, and what is said of each.

use serde_json::{Value, json};
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::units::Span;

use crate::FleetArgs;
use crate::file::Host;
use crate::ssh::{self, News, UNREACHABLE};
use crate::step::Step;

/// Of what a machine prints, this much is kept.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// The hosts, and the output.
#[derive(Debug)]
pub(crate) struct Session<'a> {
    pub all: Vec<&'a Host>,
    /// Those that the command is for.
    pub chosen: Vec<&'a Host>,
    pub is_dry: bool,
    pub timeout: Span,
    pub at_once: usize,
    pub out: Out,
    /// For JSON, which is printed at the end.
    pub rows: Vec<Value>,
}

/// What became of a step on one machine.
#[derive(Debug, Clone, Default)]
pub(crate) struct Answer {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl<'a> Session<'a> {
    pub(crate) fn new(args: &FleetArgs, hosts: &'a [Host], format: Format) -> Outcome<Self> {
        let is_known = |name: &&String| hosts.iter().any(|host| host.name == **name);
        if let Some(unknown) = args.only.iter().find(|name| !is_known(name)) {
            let why = format!(
                "--only: there is no host '{unknown}'; the fleet has {}",
                names(hosts)
            );
            return Err(Failure::usage(why));
        }
        let is_chosen = |host: &&Host| args.only.is_empty() || args.only.contains(&host.name);
        Ok(Self {
            all: hosts.iter().collect(),
            chosen: hosts.iter().filter(is_chosen).collect(),
            is_dry: args.dry_run,
            timeout: args.timeout,
            at_once: args.parallel.into(),
            out: Out::new(format)?,
            rows: Vec::new(),
        })
    }

    /// Runs a step on the chosen hosts, with a line for each.
    pub(crate) fn tell_chosen(&mut self, step: &Step) -> Outcome {
        self.tell(&self.chosen.clone(), step)
    }

    /// Runs a step, and prints a line for each host when it is done.
    pub(crate) fn tell(&mut self, hosts: &[&'a Host], step: &Step) -> Outcome {
        let answers = self.visit(hosts, step, |_| true)?;
        judge(hosts, &answers)
    }

    /// Runs a step, and prints a line only for hosts where it fails.
    pub(crate) fn require(&mut self, hosts: &[&'a Host], step: &Step) -> Outcome<Vec<Answer>> {
        let answers = self.visit(hosts, step, |answer| answer.code != 0)?;
        judge(hosts, &answers).map(|()| answers)
    }

    /// Runs a step, and prints the answers that `is_news` chooses. A dry run prints the step, and has no answers.
    pub(crate) fn visit(
        &mut self,
        hosts: &[&'a Host],
        step: &Step,
        is_news: fn(&Answer) -> bool,
    ) -> Outcome<Vec<Answer>> {
        if self.is_dry {
            for host in hosts {
                self.line(
                    host,
                    true,
                    &format!("{}: {}", host.destination, step.described(host)),
                )?;
            }
            return Ok(Vec::new());
        }
        let mut answers = vec![Answer::default(); hosts.len()];
        ssh::visit(hosts, step, self.at_once, |at, news| {
            let (Some(host), Some(answer)) = (hosts.get(at), answers.get_mut(at)) else {
                return Ok(());
            };
            if answer.hear(&news) && is_news(answer) {
                // A change goes on when nobody reads its output any more.
                let _ = self.line(host, answer.code == 0, &answer.said());
            }
            Ok(())
        })?;
        Ok(answers)
    }

    /// Says something of a host.
    pub(crate) fn line(&mut self, host: &Host, is_ok: bool, text: &str) -> Outcome {
        if self.out.format == Format::Json {
            self.rows
                .push(json!({ "host": host.name, "ok": is_ok, "message": text }));
            return Ok(());
        }
        self.out.line(&format!("{}{text}", self.label(host)))?;
        self.out.flush()
    }

    /// What stands before each line of a host.
    pub(crate) fn label(&self, host: &Host) -> String {
        let width = self
            .all
            .iter()
            .map(|host| host.name.len())
            .max()
            .unwrap_or(0);
        format!("{:width$}  ", host.name)
    }

    pub(crate) fn finish(mut self) -> Outcome {
        if self.out.format == Format::Json {
            self.out.json(&json!({ "hosts": self.rows }))?;
        }
        self.out.flush()
    }
}

impl Answer {
    /// Whether that was the last news.
    pub(crate) fn hear(&mut self, news: &News) -> bool {
        let (text, line) = match news {
            News::Out(line) => (&mut self.out, line),
            News::Err(line) => (&mut self.err, line),
            News::Ended(code) => {
                self.code = *code;
                return true;
            }
        };
        if text.len() < KEPT_BYTES_MAX {
            text.push_str(&String::from_utf8_lossy(line));
        }
        false
    }

    /// The line of a step.
    pub(crate) fn result(&self) -> &str {
        self.out.trim_end()
    }

    /// In one line.
    pub(crate) fn said(&self) -> String {
        let why = Vec::from_iter(self.err.split_whitespace()).join(" ");
        match self.code {
            0 => self.result().to_owned(),
            UNREACHABLE if why.contains("Host key verification failed") => {
                format!(
                    "unreachable: {why} For new machines, add -o StrictHostKeyChecking=accept-new"
                )
            }
            UNREACHABLE if why.is_empty() => "unreachable: its login runs no commands".to_owned(),
            UNREACHABLE => format!("unreachable: {why}"),
            code if why.is_empty() => format!("failed with exit code {code}"),
            _ => format!("failed: {why}"),
        }
    }
}

/// Fails if the step has failed anywhere.
pub(crate) fn judge(hosts: &[&Host], answers: &[Answer]) -> Outcome {
    let failed = hosts
        .iter()
        .zip(answers)
        .filter(|(_, answer)| answer.code != 0);
    let (failed, codes): (Vec<&Host>, Vec<i32>) = failed.map(|(host, it)| (*host, it.code)).unzip();
    let exit = match codes.iter().all(|code| *code == UNREACHABLE) {
        _ if failed.is_empty() => return Ok(()),
        true => Exit::Unreachable,
        false => Exit::Failed,
    };
    Err(Failure::new(exit, format!("failed on {}", names(failed))))
}

pub(crate) fn names<'a>(hosts: impl IntoIterator<Item = &'a Host>) -> String {
    Vec::from_iter(hosts.into_iter().map(|host| host.name.as_str())).join(", ")
}

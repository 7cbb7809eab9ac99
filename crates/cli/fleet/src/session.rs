//! One command on a fleet: which hosts it is for, and what is said of each.

use serde_json::{Value, json};
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::units::Span;

use crate::FleetArgs;
use crate::answer::{Answer, judge};
use crate::file::{Host, names};
use crate::ssh::{self, Event};
use crate::step::Step;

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
        judge(&self.visit(hosts, step, |_| true)?)
    }

    /// Runs a step, and prints a line only for hosts where it fails.
    pub(crate) fn require(&mut self, hosts: &[&'a Host], step: &Step) -> Outcome<Vec<Answer<'a>>> {
        let answers = self.visit(hosts, step, |answer| !answer.is_ok())?;
        judge(&answers).map(|()| answers)
    }

    /// Runs a step, and prints the answers that `is_shown` chooses. A dry run prints the step, and has no answers.
    pub(crate) fn visit(
        &mut self,
        hosts: &[&'a Host],
        step: &Step,
        is_shown: impl Fn(&Answer<'_>) -> bool,
    ) -> Outcome<Vec<Answer<'a>>> {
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
        ssh::visit(hosts, step, self.at_once, |event| {
            if let Event::Ended(answer) = event
                && is_shown(answer)
            {
                // A change continues when its output is closed.
                let _ = self.line(answer.host, answer.is_ok(), &answer.summary());
            }
            Ok(())
        })
    }

    /// Prints the outcome of a step on a host, with secrets masked.
    pub(crate) fn line(&mut self, host: &Host, is_ok: bool, text: &str) -> Outcome {
        let text = redact::redacted(text);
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

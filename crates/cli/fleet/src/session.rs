//! Runs the steps of one fleet command, and prints the result for each host.

use serde_json::{Value, json};
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::units::Span;
use user_input::peers_file::spelling;

use crate::FleetArgs;
use crate::file::{Host, names};
use crate::ssh::{self, Event};
use crate::step::Step;
use crate::step_result::{StepResult, check_results};

#[derive(Debug)]
pub(crate) struct Session<'a> {
    pub all: Vec<&'a Host>,
    pub selected: Vec<&'a Host>,
    pub is_dry: bool,
    pub timeout: Span,
    pub parallelism: usize,
    pub out: Out,
    /// Results collected for JSON output, which is printed at the end.
    pub rows: Vec<Value>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(args: &FleetArgs, hosts: &'a [Host], format: Format) -> Outcome<Self> {
        let known = || hosts.iter().map(|host| host.name.as_str());
        let only = Vec::from_iter(args.only.iter().map(|name| spelling(name, known())));
        let is_known = |name: &&&str| known().any(|it| it == **name);
        if let Some(unknown) = only.iter().find(|name| !is_known(name)) {
            let why = format!(
                "--only: there is no host '{unknown}'; the fleet has {}",
                names(hosts)
            );
            return Err(Failure::usage(why));
        }
        let is_selected = |host: &&Host| only.is_empty() || only.contains(&host.name.as_str());
        Ok(Self {
            all: hosts.iter().collect(),
            selected: hosts.iter().filter(is_selected).collect(),
            is_dry: args.dry_run,
            timeout: args.timeout,
            parallelism: args.parallel.into(),
            out: Out::new(format)?,
            rows: Vec::new(),
        })
    }

    pub(crate) fn run_on_selected(&mut self, step: &Step) -> Outcome {
        self.run_and_print(&self.selected.clone(), step)
    }

    pub(crate) fn run_and_print(&mut self, hosts: &[&'a Host], step: &Step) -> Outcome {
        check_results(&self.run_step(hosts, step, |_| true)?)
    }

    /// Runs a step, and prints a line only for hosts where it fails.
    pub(crate) fn require(
        &mut self,
        hosts: &[&'a Host],
        step: &Step,
    ) -> Outcome<Vec<StepResult<'a>>> {
        let results = self.run_step(hosts, step, |result| !result.is_ok())?;
        check_results(&results).map(|()| results)
    }

    /// Runs a step, and prints the results for which `is_shown` is true. A dry run only describes the step, and returns
    /// no results.
    pub(crate) fn run_step(
        &mut self,
        hosts: &[&'a Host],
        step: &Step,
        is_shown: impl Fn(&StepResult<'_>) -> bool,
    ) -> Outcome<Vec<StepResult<'a>>> {
        if self.is_dry {
            for host in hosts {
                let plan = format!("{}: {}", host.destination, step.described(host));
                self.line(host, true, &plan)?;
            }
            return Ok(Vec::new());
        }
        ssh::run_step(hosts, step, self.parallelism, |event| {
            if let Event::Ended(result) = event
                && is_shown(result)
            {
                // Ignore write errors: a closed standard output must not abort a change.
                let _ = self.line(result.host, result.is_ok(), &result.summary());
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

    pub(crate) fn label(&self, host: &Host) -> String {
        let widths = self.all.iter().map(|host| host.name.len());
        let width = widths.max().unwrap_or(0);
        format!("{:width$}  ", host.name)
    }

    pub(crate) fn finish(mut self) -> Outcome {
        if self.out.format == Format::Json {
            self.out.json(&json!({ "hosts": self.rows }))?;
        }
        self.out.flush()
    }
}

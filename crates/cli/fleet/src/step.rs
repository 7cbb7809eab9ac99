//! The steps that run on a host, as shell scripts and as descriptions for `--dry-run`.
//!
//! A script consists of variables, the functions of `scripts/service.sh` or `scripts/process.sh`, the functions of
//! `scripts/steps.sh`, and one call. Text from the user is always quoted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use terminal::text::quoted;
use terminal::units::{Size, Span};
use user_input::invitation::Invitation;

use crate::file::Host;

/// The exit code of [`Step::Install`] when another process holds the lock of dpkg (`EX_TEMPFAIL`). Nothing has changed.
pub(crate) const DPKG_LOCKED: i32 = 75;

const SERVICE: &str = include_str!("scripts/service.sh");
const PROCESS: &str = include_str!("scripts/process.sh");
const STEPS: &str = include_str!("scripts/steps.sh");

/// One action on a host, run in a single SSH session.
#[derive(Debug)]
pub(crate) enum Step {
    Status,
    /// Prints `new` if the machine has no node yet. Otherwise prints that it has keys, or that it has data.
    Survey,
    /// Installs the invitations, by the names of their hosts.
    Invite(BTreeMap<String, Invitation>),
    Start,
    Wait(Span),
    Stop,
    Restart,
    /// Copies a program to the host, and checks that it runs.
    Upload(Upload),
    /// Installs the uploaded program, and restarts the node if it is running. If the node exits before it is ready,
    /// rolls back to the previous program.
    Install {
        lock_wait: Span,
        timeout: Span,
    },
    Discard,
    Logs {
        lines: Option<u32>,
        follow: bool,
    },
    Clean,
    Run {
        command: String,
        input: Option<PathBuf>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Upload {
    pub file: PathBuf,
    pub bytes: u64,
    pub is_package: bool,
}

impl Step {
    pub(crate) fn script(&self, host: &Host) -> String {
        let mut script = String::new();
        // A systemd service does not get the variables in the host's `env`. The commands that inspect the service must
        // not get them either, or they would use other settings than the node.
        let has_env = host.dir.is_some() || matches!(self, Self::Run { .. });
        for (name, value) in host.env.iter().filter(|_| has_env) {
            script += &format!("export {name}={}\n", quoted(value));
        }
        script += &format!("export HARK_HOST={}\n", quoted(&host.name));
        script += &match &host.dir {
            Some(dir) => {
                let starts = matches!(self, Self::Start | Self::Restart | Self::Install { .. });
                let peers = host.peers.as_deref().filter(|_| starts).unwrap_or("");
                format!("dir={}\npeers={}\n{PROCESS}", quoted(dir), quoted(peers))
            }
            None => SERVICE.to_owned(),
        };
        // The braces ensure that the shell runs nothing if a lost connection truncates the script.
        format!("{{\n{script}{STEPS}{}\n}}", self.call(host))
    }

    pub(crate) fn input(&self) -> Option<&Path> {
        match self {
            Self::Upload(upload) => Some(&upload.file),
            Self::Run { input, .. } => input.as_deref(),
            _ => None,
        }
    }

    fn call(&self, host: &Host) -> String {
        match self {
            Self::Status => "step_status".to_owned(),
            Self::Survey => "step_survey".to_owned(),
            Self::Invite(all) => all
                .get(&host.name)
                .and_then(|it| Some(format!("step_invite {} {}", it.id?, quoted(&it.text()))))
                .unwrap_or_default(),
            Self::Start => "step_start".to_owned(),
            Self::Wait(time) => format!("step_wait {}", time.0.as_secs()),
            Self::Stop => "step_stop".to_owned(),
            Self::Restart => "step_restart".to_owned(),
            Self::Upload(it) if it.is_package => format!("step_upload package {}", it.bytes),
            Self::Upload(it) => format!("step_upload program {}", it.bytes),
            Self::Install { lock_wait, timeout } => {
                format!(
                    "step_install {} {}",
                    lock_wait.0.as_secs(),
                    timeout.0.as_secs()
                )
            }
            Self::Logs { lines, follow } => {
                let lines = lines.map_or_else(|| "all".to_owned(), |lines| lines.to_string());
                format!("show_log {lines}{}", if *follow { " follow" } else { "" })
            }
            Self::Discard => "step_discard".to_owned(),
            Self::Clean => "step_clean".to_owned(),
            Self::Run { command, .. } => format!("step_run {}", quoted(command)),
        }
    }

    pub(crate) fn described(&self, host: &Host) -> String {
        let node = match &host.dir {
            Some(dir) => format!("the node in {dir}"),
            None => "the service hark".to_owned(),
        };
        match self {
            Self::Status | Self::Survey => format!("look at {node}"),
            Self::Invite(_) => format!("give {node} an invitation, unless it is set up"),
            Self::Start => format!("start {node}"),
            Self::Wait(time) => format!("wait up to {time} until {node} is ready and in sync"),
            Self::Stop => format!("stop {node}"),
            Self::Restart => format!("restart {node}"),
            Self::Upload(Upload { file, bytes, .. }) => {
                format!("upload {} ({})", file.display(), Size(*bytes))
            }
            Self::Install { .. } => format!("install it, and restart {node} if it runs"),
            Self::Discard => "remove the upload".to_owned(),
            Self::Logs { .. } => format!("read the log of {node}"),
            Self::Clean => format!("stop {node}, and delete its data"),
            Self::Run { command, .. } => format!("run {command}"),
        }
    }
}

//! Exit codes, and the error type that all commands return.

use std::process::ExitCode;
use std::{fmt, io};

use hark_client::producer::DeliveryError;
use hark_client::{CallError, InvalidServer, ProxyError, ProxyErrorKind};

/// The exit codes of all commands. The meaning of a code never changes; `hark --help` and the README list the codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Ok = 0,
    /// A failure without a more specific code.
    Failed = 1,
    Usage = 2,
    /// No server answered.
    Unreachable = 3,
    /// The topic, partition, group, node or user does not exist.
    NotFound = 4,
    /// The request conflicts with existing state, or is invalid. Retrying does not help.
    Refused = 5,
    /// A temporary failure. The same command may succeed later.
    Busy = 6,
    Timeout = 7,
    /// `hark status`: the node reaches no majority of the voters.
    NoMajority = 8,
    /// For `hark backup` and `hark restore --check`: the backup is usable, but lacks a part of the cluster or is not
    /// consistent. For `hark mqtt import`: some lines were not imported.
    Incomplete = 9,
    /// The login failed, a permission is missing, or the connection is not trusted.
    Denied = 77,
    /// A file, key or setting is invalid.
    Config = 78,
    /// Ctrl-C stopped the command before it finished.
    Interrupted = 130,
}

pub const CODES_HELP: &str = "\
Exit codes:
    0  done
    1  failed
    2  the command line is invalid
    3  no server answered
    4  the topic, partition, group, node or user does not exist
    5  refused: a conflict, or an invalid request
    6  the server cannot do this now (disk full, limit reached); try again later
    7  the time given with --timeout ran out
    8  no majority of the voters answers (hark status)
    9  usable, but incomplete or inconsistent (hark backup, restore --check, mqtt import)
   77  the login has failed, a right is lacking, or TLS is refused or missing
   78  the configuration is invalid
  130  interrupted with Ctrl-C";

pub(crate) const LOST_ADVICE: &str = "\nIf the node runs, check that this is its client port (7070 by default), and not the one for Kafka, MQTT or peers.";
const LOGIN_ADVICE: &str = "\nLog in with HARK_USER and HARK_PASSWORD, or with HARK_TOKEN. On a node's machine, \
    --token-file with admin.token from its data directory gives all rights.";
/// Advice for the errors `ENOENT`, `EACCES` and `ENOSPC`, whose numbers are the same on all supported systems.
const SYSTEM_ADVICE: [(i32, &str); 3] = [
    (2, "check the path"),
    (
        13,
        "check its owner and permissions, or run this as its owner",
    ),
    (28, "free some space, and try again"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub exit: Exit,
    /// Empty if nothing should be printed, for example after a broken pipe.
    pub message: String,
}

pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
        }
    }

    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Creates a failure for a mistake on the command line that clap cannot detect.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    pub fn config(message: impl Into<String>) -> Self {
        Self::new(Exit::Config, message)
    }

    pub fn refused(message: impl Into<String>) -> Self {
        Self::new(Exit::Refused, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Exit::NotFound, message)
    }

    pub fn timeout(message: impl Into<String>) -> Self {
        Self::new(Exit::Timeout, message)
    }

    pub fn interrupted() -> Self {
        Self::new(Exit::Interrupted, "interrupted")
    }

    /// Appends advice on what to do next to each line of the message that ends with a common operating system error.
    #[must_use]
    pub fn with_system_advice(mut self) -> Self {
        for (error, advice) in SYSTEM_ADVICE {
            let cause = io::Error::from_raw_os_error(error).to_string();
            let lines = self.message.split('\n').map(|line| {
                if line.ends_with(&cause) {
                    format!("{line}; {advice}")
                } else {
                    line.to_owned()
                }
            });
            self.message = Vec::from_iter(lines).join("\n");
        }
        self
    }

    /// Builds the failure of an attempted action. It takes trait objects, so that all monomorphized copies of
    /// [`FailureContext::while_doing`] share this code.
    fn cannot(what: &dyn fmt::Display, error: &dyn fmt::Display) -> Self {
        Self::failed(format!("cannot {what}: {error}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// Converts an error into a [`Failure`] that names the attempted action.
pub trait FailureContext<T> {
    /// Converts an error into a failure that names the action. `what` is a verb phrase, such as `"read the config
    /// file"`.
    fn while_doing(self, what: impl fmt::Display) -> Outcome<T>;
}

impl<T, E: fmt::Display> FailureContext<T> for Result<T, E> {
    fn while_doing(self, what: impl fmt::Display) -> Outcome<T> {
        self.map_err(|error| Failure::cannot(&what, &error))
    }
}

/// Converts a failed write to standard output. A closed pipe (`hark … | head`) exits with 0.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::new(Exit::Ok, ""),
            _ => Self::failed(format!("cannot write the output: {error}")),
        }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let exit = match &error {
            CallError::Unreachable(_) => Exit::Unreachable,
            CallError::Insecure(_) => Exit::Denied,
            CallError::Proxy(error) => exit_of_proxy(error),
            _ if error.is_about_login() || error.code() == Some(model::ErrorCode::TlsRequired) => {
                Exit::Denied
            }
            CallError::Refused { status, .. } if *status == 404 => Exit::NotFound,
            CallError::Refused { .. } if error.is_transient() => Exit::Busy,
            CallError::Refused { status, .. } if status.is_client_error() => Exit::Refused,
            _ => Exit::Failed,
        };
        let advice = next_step(&error);
        Self::new(exit, format!("{error}{advice}"))
    }
}

/// Returns advice to append to an error message that does not say what to do next. The server cannot give most of this
/// advice, because it does not know that its client is the command line.
fn next_step(error: &CallError) -> &'static str {
    use model::ErrorCode as Code;
    let message = match error {
        CallError::Refused { message, .. } => message,
        CallError::Lost(_) => return LOST_ADVICE,
        _ => return "",
    };
    match error.code() {
        Some(Code::NotAuthenticated) => LOGIN_ADVICE,
        // Suggest an ACL rule only if a permission is missing. The messages of all other `NotAuthorized` errors already
        // include advice.
        Some(Code::NotAuthorized) if message.contains(" lacks ") => {
            "\nAsk an administrator for a rule that allows it. `hark acl list` shows your rules."
        }
        // A missing session, retained message or transaction has the same error code as an unknown path, so check the
        // message to distinguish them.
        Some(Code::NotFound) if message.contains("retained") => {
            "\nList the names with `hark mqtt retained`."
        }
        Some(Code::NotFound) if message.contains("MQTT") || message.contains("transaction") => "",
        Some(Code::NotFound) => {
            ". Check the path in --server, or whether the server runs an earlier release"
        }
        Some(Code::WebsocketRequired) => LOST_ADVICE,
        Some(Code::UnknownGroup) => "\nList the groups with `hark group list`.",
        Some(Code::UnknownPartition) => "\nList the partitions with `hark topic describe TOPIC`.",
        Some(Code::OffsetOutOfRange) => "\nName an offset in that range.",
        Some(Code::ReservedName) => "\nChoose another name.",
        Some(Code::UserExists) => {
            "\nChoose another name, or change its password with `hark user password NAME`."
        }
        // A restore whose topic was deleted fails with this code too, but this advice does not apply to a restore.
        Some(Code::TopicReplaced) if !message.contains("restore") => {
            "\nTo use the new topic, run the command again."
        }
        Some(Code::CommitFailed) => "\nTry again, and check the node's disk.",
        Some(Code::ReadFailed) => "\nCheck the node's log and its disk.",
        Some(Code::StoreStopped) => "\nCheck the node's log and its disk, then restart the node.",
        Some(Code::InternalError) => "\nPlease report this bug, with the node's log.",
        _ => "",
    }
}

/// Maps a proxy's error to an exit code. A proxy's 404 does not map to [`Exit::NotFound`], because scripts would then
/// conclude that the topic does not exist.
const fn exit_of_proxy(error: &ProxyError) -> Exit {
    use ProxyErrorKind::*;
    match error.kind {
        _ if error.is_outcome_unknown() => Exit::Failed,
        NoUpstream | UpstreamFailed | UpstreamTimeout => Exit::Unreachable,
        RateLimited | RequestTimeout => Exit::Busy,
        Denied | NeedsTls => Exit::Denied,
        BodyTooLarge => Exit::Refused,
        Other => Exit::Failed,
    }
}

impl From<DeliveryError> for Failure {
    fn from(undelivered: DeliveryError) -> Self {
        let mut failure = Self::from(undelivered.error);
        if undelivered.is_outcome_unknown {
            failure.message += "\nThe message may have been published nevertheless.";
        }
        failure
    }
}

impl From<InvalidServer> for Failure {
    fn from(error: InvalidServer) -> Self {
        Self::config(error.0)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

#[cfg(test)]
mod tests {
    use http_api::ErrorBody;

    use super::*;

    #[test]
    fn stream_errors_map_to_retries_and_exit_codes() {
        let ended = |code: &'static str| {
            CallError::ended(ErrorBody {
                code: code.into(),
                ..ErrorBody::default()
            })
        };
        let cases = [
            ("leader_unavailable", true, Exit::Busy),
            ("shutting_down", true, Exit::Busy),
            ("unknown_topic", false, Exit::NotFound),
            ("damaged", false, Exit::Failed),
        ];
        for (code, passes, exit) in cases {
            assert_eq!(ended(code).is_transient(), passes, "{code}");
            assert_eq!(Failure::from(ended(code)).exit, exit, "{code}");
        }
    }

    #[test]
    fn a_server_error_gets_a_next_step_only_if_it_fits_the_cause() {
        let cases = [
            ("unknown_group", "no such group", "`hark group list`."),
            ("not_authorized", "user 'a' lacks it", "shows your rules."),
            ("not_authorized", "ask a hub", "[not_authorized]"),
            ("not_found", "this path does not exist", "earlier release"),
            ("not_found", "no MQTT session", "[not_found]"),
            ("not_found", "no open transaction", "[not_found]"),
        ];
        for (code, message, end) in cases {
            let error = CallError::ended(ErrorBody {
                code: code.into(),
                message: message.into(),
                ..ErrorBody::default()
            });
            let printed = Failure::from(error).message;
            assert!(printed.starts_with(message), "{printed}");
            assert!(printed.ends_with(end), "{printed}");
        }
    }
}

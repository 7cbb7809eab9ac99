//! How a command ends: one code per kind of failure, stable, and a message for a person.

use std::process::ExitCode;
use std::{fmt, io};

use hark_client::producer::DeliveryError;
use hark_client::{CallError, InvalidServer, ProxyError, ProxyErrorKind};

/// Exit codes. They never change their meaning; `hark --help` and the README list them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Done.
    Ok = 0,
    /// Failed for a reason that has no code of its own.
    Failed = 1,
    /// The command line cannot be understood.
    Usage = 2,
    /// No server answered.
    Unreachable = 3,
    /// The topic, partition, group, node or user does not exist.
    NotFound = 4,
    /// Refused: it clashes with what is there, or it can never be taken as it is.
    Refused = 5,
    /// The server cannot now; the same command may succeed later.
    Busy = 6,
    /// The time given ran out first.
    Timeout = 7,
    /// `hark status`: no majority of the voters answers the node.
    NoMajority = 8,
    /// The login has failed, a right is lacking, or the connection cannot be trusted.
    Denied = 77,
    /// The configuration is wrong: file, key or setting.
    Config = 78,
    /// Ended by Ctrl-C before the work was done.
    Interrupted = 130,
}

/// The last lines of `hark --help`.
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
   77  the login has failed, a right is lacking, or TLS is refused or missing
   78  the configuration is invalid
  130  interrupted with Ctrl-C";

const LOGIN_ADVICE: &str = "\nLog in with HARK_USER and HARK_PASSWORD, or with HARK_TOKEN. On a node's machine, \
    --token-file with admin.token from its data directory gives all rights.";

/// Why a command failed: what its process answers, and what it tells the person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The code.
    pub exit: Exit,
    /// The message; empty when there is nobody left to tell.
    pub message: String,
}

/// What every command returns.
pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    /// A failure of this kind.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
        }
    }

    /// A failure without a code of its own.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// A wrong command line that the parser could not see.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// A wrong configuration.
    pub fn config(message: impl Into<String>) -> Self {
        Self::new(Exit::Config, message)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// Adds what was tried to an error of the system.
pub trait While<T> {
    /// `what` is a verb phrase: `"read the config file"`.
    fn while_doing(self, what: impl fmt::Display) -> Outcome<T>;
}

impl<T, E: fmt::Display> While<T> for Result<T, E> {
    fn while_doing(self, what: impl fmt::Display) -> Outcome<T> {
        self.map_err(|error| Failure::failed(format!("cannot {what}: {error}")))
    }
}

/// A failed write of our own output. A closed pipe (`hark … | head`) is no failure.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::new(Exit::Ok, ""),
            _ => Self::failed(format!("cannot write the output: {error}")),
        }
    }
}

/// The exit code follows from whose fault it is.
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
        let advice = match error.code() {
            Some(model::ErrorCode::NotAuthenticated) => LOGIN_ADVICE,
            _ => "",
        };
        Self::new(exit, format!("{error}{advice}"))
    }
}

/// A proxy's 404 is not [`Exit::NotFound`]: scripts would conclude that the topic does not exist.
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
    fn a_stream_that_ends_for_now_is_taken_up_again() {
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
}

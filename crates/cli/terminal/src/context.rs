//! The settings, client and output of a command that connects to a node.

use futures_util::future::LocalBoxFuture;
use hark_client::Client;
use hark_client::url::UrlText;

use crate::access::AccessOptions;
use crate::advice;
use crate::exit::{FailureContext as _, Outcome};
use crate::output::{Format, Out};

pub const SERVER_DEFAULT: &str = "http://127.0.0.1:7070";
/// The default server when `--ca` or `--client-cert` is given.
pub const SERVER_DEFAULT_WITH_TLS: &str = "https://127.0.0.1:7070";

#[derive(Debug, Default)]
pub struct Settings {
    pub server: UrlText,
    /// Set only if `--server` was on the command line. Dangerous commands use this, so that they never hit a default
    /// from the environment or settings file.
    pub server_on_command_line: Option<UrlText>,
    /// The keys in `[serve]` of the settings file. Commands that start nodes without that file warn about them.
    pub serve_keys: Vec<String>,
    pub access: AccessOptions,
    pub format: Format,
}

#[derive(Debug)]
pub struct Context {
    pub client: Client,
    pub out: Out,
    /// `hark` and its connection options, for suggested commands.
    pub program: String,
}

impl Settings {
    /// Creates a client for the servers. May prompt for a password.
    pub fn client(&self) -> Outcome<Client> {
        Ok(Client::with_access(&self.server, self.access.resolve()?)?)
    }

    pub fn context(&self) -> Outcome<Context> {
        Ok(Context {
            client: self.client()?,
            out: Out::new(self.format)?,
            program: advice::program().to_owned(),
        })
    }
}

pub fn with_client<F: Future<Output = Outcome>>(
    settings: &Settings,
    command: impl FnOnce(Context) -> F,
) -> Outcome {
    block_on(Box::pin(command(settings.context()?)))
}

/// Returns the command that deletes a topic without confirmation, even if its name begins with `-`.
pub fn delete_command(name: &str) -> String {
    format!("topic delete {}", advice::arguments(&[name], "--yes"))
}

/// Runs a command on the calling thread. It is boxed so that the runtime is compiled once.
pub fn block_on(command: LocalBoxFuture<'_, Outcome>) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .while_doing("start the runtime")?;
    let outcome = runtime.block_on(command);
    // Do not wait for a thread that is blocked on keyboard input.
    runtime.shutdown_background();
    outcome
}

//! What a command that talks to a node runs with.

use futures_util::future::LocalBoxFuture;
use hark_client::Client;
use hark_client::url::UrlText;

use crate::access::AccessOptions;
use crate::advice;
use crate::exit::{Outcome, While as _};
use crate::output::{Format, Out};

/// The server that commands talk to when nobody names one.
pub const SERVER_DEFAULT: &str = "http://127.0.0.1:7070";
/// The same for a command that was given certificates.
pub const SERVER_DEFAULT_WITH_TLS: &str = "https://127.0.0.1:7070";

/// What the options, the environment and the file say together.
#[derive(Debug, Default)]
pub struct Settings {
    /// The servers to talk to, as one text.
    pub server: UrlText,
    /// The same, if they stand on the command line itself: for what must not be done to the server
    /// that somebody named once for all commands.
    pub server_on_command_line: Option<UrlText>,
    /// The keys in `[serve]` of the settings file, so that commands that start nodes without it can name them.
    pub serve_keys: Vec<String>,
    /// How to log in.
    pub access: AccessOptions,
    /// How to show.
    pub format: Format,
}

/// What a command that talks to a node works with.
#[derive(Debug)]
pub struct Context {
    /// The node, or the nodes.
    pub client: Client,
    /// Standard output.
    pub out: Out,
    /// How this program is called for the same servers, as it is typed.
    pub program: String,
}

impl Settings {
    /// A client of the servers. It may ask for a password.
    pub fn client(&self) -> Outcome<Client> {
        Ok(Client::with_access(&self.server, self.access.resolve()?)?)
    }

    /// A client of the servers, and standard output.
    pub fn context(&self) -> Outcome<Context> {
        Ok(Context {
            client: self.client()?,
            out: Out::new(self.format)?,
            program: advice::program().to_owned(),
        })
    }
}

/// Runs a command that talks to a node.
pub fn with_client<F: Future<Output = Outcome>>(
    settings: &Settings,
    command: impl FnOnce(Context) -> F,
) -> Outcome {
    block_on(Box::pin(command(settings.context()?)))
}

/// The command that deletes a topic without asking. Names may begin like options.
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
    // A thread that still waits for the keyboard must not hold the process.
    runtime.shutdown_background();
    outcome
}

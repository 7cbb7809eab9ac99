//! The client, output and runtime of a command that connects to a node.

use futures_util::future::LocalBoxFuture;
use hark_client::Client;

use crate::advice;
use crate::exit::{FailureContext as _, Outcome};
use crate::output::Out;

pub const SERVER_DEFAULT: &str = "http://127.0.0.1:7070";
/// The default server when `--ca` or `--client-cert` is given.
pub const SERVER_DEFAULT_WITH_TLS: &str = "https://127.0.0.1:7070";

#[derive(Debug)]
pub struct Context {
    pub client: Client,
    pub out: Out,
    /// `hark` and its connection options, for suggested commands.
    pub program: String,
}

/// Returns the arguments of `hark` that delete a topic without confirmation, even if its name begins with `-`.
pub fn delete_command(name: &str) -> String {
    format!("topic delete {}", advice::arguments(&[name], "--yes"))
}

/// Runs a command on the calling thread. The future is boxed, so that the runtime code is compiled only once.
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

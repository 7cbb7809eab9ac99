//! What a command that talks to a node runs with.

use client::Client;
use client::url::UrlText;
use futures_util::future::LocalBoxFuture;

use crate::exit::{Outcome, While as _};
use crate::output::Out;
use crate::text::quoted;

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

/// A command that a person is to type must go where this one went.
pub fn program(server: Option<&UrlText>) -> String {
    server.map_or_else(
        || "hark".to_owned(),
        |server| format!("hark --server {}", quoted(&server.to_string())),
    )
}

/// The command that deletes a topic without asking. Names may begin like options.
pub fn delete_command(name: &str) -> String {
    match name.starts_with('-') {
        true => format!("topic delete --yes -- {name}"),
        false => format!("topic delete {name} --yes"),
    }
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

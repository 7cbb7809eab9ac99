//! Lets a running single node accept an invitation for itself, which gives it the certificates that it needs before
//! other nodes can join it.
//!
//! `hark node invite` puts the invitation into the data directory. Every node polls for that file, but only a node
//! without peers ever receives one. An API request would not be safe: a node without users accepts requests from
//! everyone, and only its owner may give it a certificate authority and open its peer port.

use std::fs;
use std::path::Path;
use std::time::Duration;

use control::Member;
use node::NodeAddresses;
use node::preflight::PreviousProcess;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use user_input::invitation::{Invitation, OWN_INVITATION, OWN_REFUSAL};

use super::{PendingInvitation, check_member};
use crate::ServeOptions;

const TARGET: &str = "node::serve";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the node has accepted an invitation. The node must then restart.
pub(crate) async fn until_accepted(given: &ServeOptions, member: Member, own: NodeAddresses) {
    let data = given.data_directory();
    loop {
        sleep(POLL_INTERVAL).await;
        let path = data.join(OWN_INVITATION);
        let Ok(Some(path)) = spawn_blocking(move || path.exists().then_some(path)).await else {
            continue;
        };
        match accept(given, &path, member, &own).await {
            Ok(()) => {
                tracing::info!(target: TARGET, "restarting with certificates, so that other nodes can join");
                return;
            }
            Err(failure) => {
                tracing::warn!(target: TARGET, %failure, "refused an invitation for this node");
                // Ignore errors, because `hark node invite` reports a failure anyway if it gets no answer from the
                // node.
                let reason = failure.message.as_bytes();
                let _ = files::durable::replace(&data.join(OWN_REFUSAL), reason, 0o600);
                let _ = fs::remove_file(&path);
            }
        }
    }
}

async fn accept(given: &ServeOptions, path: &Path, member: Member, own: &NodeAddresses) -> Outcome {
    let data = given.data_directory();
    let invitation = Invitation::read(path).map_err(Failure::config)?;
    check_member(&invitation, member, &data)?;
    let draft = PendingInvitation::new(&data, path, &invitation, given)?;
    let has_port = |port| [own.http.port(), own.peer_bind.port()].contains(&port);
    let running = PreviousProcess {
        has_port: &has_port,
    };
    draft.check(given, Some(running)).await?;
    fs::remove_file(path).while_doing(format_args!("delete {}", path.display()))?;
    draft.accept(&data)
}

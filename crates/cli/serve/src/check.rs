//! `hark serve --check`: validates new settings, even while the node still runs with the old ones.

use std::path::Path;

use node::preflight::{self, PreviousProcess};
use rustix::fs::{Access, access};
use serde_json::json;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Out, note};

use crate::exit_code::failure;
use crate::invitation::{self, PendingInvitation};
use crate::plan::{KeyVariables, plan};
use crate::{ListeningPorts, ServeOptions, logging};

/// Checks the settings, the data directory, the cluster's keys and the addresses. `running` is the process id of the
/// node that is to be replaced.
pub(crate) async fn check(given: &ServeOptions, running: Option<u32>, format: Format) -> Outcome {
    let draft = invitation::unaccepted(given)?
        .map(|(path, invitation)| {
            PendingInvitation::new(&std::env::temp_dir(), &path, &invitation, given)
        })
        .transpose()?;

    let options = given.clone().with_invitation()?;
    options.warn_of_unclear_units();
    logging::parse_level(options.log_level.as_deref().unwrap_or("info"))?;
    let mut plan = match &draft {
        Some(draft) => draft.plan(given)?,
        None => plan(options, KeyVariables::in_environment())?,
    };

    check_writable(&plan.data, &plan.data)?;
    check_writable(&plan.data, &plan.data.join(logging::DIRECTORY))?;

    let ports = running.map(ListeningPorts::of);
    // If the process cannot be inspected, assume that it owns any port that is in use.
    let has_port = |port| match &ports {
        Some(Ok(ports)) => ports.has_port(port),
        _ => true,
    };
    let predecessor = running.map(|_| PreviousProcess {
        has_port: &has_port,
    });

    let warnings = preflight::check(&mut plan, predecessor).await;
    for warning in warnings.map_err(failure)? {
        note(&format!("warning: {warning}"));
    }
    Out::new(format)?.show_line(&json!({ "valid": true }), "The settings are valid.")
}

/// Checks that a directory under `data` is writable or can be created, without creating it.
fn check_writable(data: &Path, directory: &Path) -> Outcome {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let data = absolute(data);
    let directory = absolute(directory);
    let mut paths = directory.ancestors();
    let Some(existing) = paths.find(|path| path.symlink_metadata().is_ok()) else {
        return Ok(());
    };
    access(existing.join("."), Access::WRITE_OK).map_err(|error| {
        let data = data.display();
        let existing = existing.display();
        Failure::config(format!(
            "--data {data}: cannot write to {existing}: {error}"
        ))
    })
}

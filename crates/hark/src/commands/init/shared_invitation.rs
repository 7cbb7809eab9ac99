//! `hark init` without further options: writes one invitation for all nodes of a cluster.

use std::path::Path;

use peer::SecurityError;
use peer::pki::{self, Authority, CertHolder};
use serde_json::json;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::output::{Out, note};
use user_input::invitation::Invitation;
use user_input::settings::Settings;

use super::{InitArgs, refused};

const FILE_NAME: &str = "cluster.invite";

pub(super) fn write(args: &InitArgs, settings: &Settings) -> Outcome {
    let file = args.dir.join(FILE_NAME);
    if file.exists() && !args.if_missing {
        return Err(refused(SecurityError::Exists(file)));
    }

    let made = pki::make(&args.dir, &[]).map_err(refused)?;
    if let Some(open) = made.is_open {
        note(&format!("warning: {}: {open}", args.dir.display()));
    }
    if !file.exists() {
        let invitation = issue(&args.dir).map_err(refused)?;
        files::durable::create(&file, invitation.text().as_bytes(), 0o600)
            .while_doing(format_args!("write {}", file.display()))?;
    }

    let answer = json!({
        "dir": args.dir.to_string_lossy(),
        "authority_is_new": made.authority_is_new,
        "file": file.to_string_lossy(),
    });
    Out::new(settings.format)?.show_text(&answer, || text(&file))
}

fn issue(dir: &Path) -> Result<Invitation, SecurityError> {
    let issued = Authority::load(dir)?.node_files(dir, CertHolder::Any)?;
    let files = issued.into_iter().map(|it| (it.name, it.text.to_string()));
    Ok(Invitation {
        files: files.collect(),
        ..Invitation::default()
    })
}

fn text(file: &Path) -> String {
    format!(
        "\
{} has the secret keys of all nodes. Copy it to each machine, and add it to the node's options:
  hark serve --join {FILE_NAME} --host 0.0.0.0 --peers HOST,…

The firewall must open each node's peer port to the other nodes, for TCP and UDP. That is 7946, or --port plus 876.
Until the cluster has a user, everyone who reaches a node's client port can read and delete everything.
Keep ca.key offline: anyone who has it can issue certificates for users.",
        file.display()
    )
}

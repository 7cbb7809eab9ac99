//! `hark node invite`: writes one file with which another machine joins this cluster.
//!
//! Certificates are signed on this machine, so no secret passes through a node.

pub(crate) mod fleet;
mod issuer;
mod lone_node;
mod settings;

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::{Client, Request};
use http_api::{PEER_PORT_DEFAULT, PeerAddress, StatusAnswer};
use model::NodeId;
use serde_json::json;
use terminal::context::Context;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::list::{self, List};
use terminal::text::quoted;
use user_input::invitation::Invitation;
use user_input::peers_file::{check_name, without_brackets};

pub(super) use self::issuer::{AUTHORITY_DIR, find_authority};
use self::issuer::{CertificateIssuer, Invitee};

#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// Host name or address of the new node. Further ones are only for its clients [default: the address
    /// from which it first connects].
    #[arg(long, env = "HARK_NODE_INVITE_HOST", value_name = "HOST", value_delimiter = ',', num_args = 1..)]
    host: Vec<List<String>>,
    /// Invite an edge node, which needs no open port and may often be away.
    #[arg(long, env = "HARK_NODE_INVITE_EDGE", value_parser = BoolishValueParser::new())]
    edge: bool,
    /// Name of the new node.
    #[arg(
        long,
        alias = "node-name",
        env = "HARK_NODE_INVITE_NAME",
        value_name = "NAME"
    )]
    name: Option<String>,
    /// Failure domain of the new node, such as its rack.
    #[arg(long, env = "HARK_NODE_INVITE_RACK", value_name = "NAME")]
    rack: Option<String>,
    /// Id of the new node, or of a node to invite again [default: the lowest that is free and not invited].
    #[arg(long, env = "HARK_NODE_INVITE_ID", value_name = "ID")]
    id: Option<NodeId>,
    /// Addresses at which the new node reaches the hubs [default: those that they advertise].
    #[arg(long, env = "HARK_NODE_INVITE_PEERS", value_name = "HOST:PORT", value_delimiter = ',', num_args = 1..)]
    peers: Vec<List<PeerAddress>>,
    /// If the first node has run alone, the host name or address under which other machines reach it
    /// [default: this machine's address].
    #[arg(long, env = "HARK_NODE_INVITE_ADVERTISE", value_name = "HOST")]
    advertise: Option<String>,
    /// Directory of the cluster's certificate authority; created for a first node without one [default:
    /// ./hark-cluster].
    #[arg(long, env = "HARK_NODE_INVITE_DIR", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The file to write [default: node-ID.invite].
    #[arg(long, env = "HARK_NODE_INVITE_TO", value_name = "FILE")]
    to: Option<PathBuf>,
}

pub(super) async fn run(args: &InviteArgs, mut context: Context) -> Outcome {
    let invitee = args.invitee()?;
    let advertise = args.advertise.as_deref().map(|it| host("advertise", it));
    let advertise = advertise.transpose()?;
    args.to.as_deref().map(check_target).transpose()?;
    let status = hub_status(&context.client).await?;
    settings::check(&invitee, &status)?;
    let mut must_open = lone_node::must_open(&status, &invitee, advertise.as_ref())?;
    let issuer = CertificateIssuer::of_cluster(args.dir.as_deref(), &status)?;
    // Fetch the status again: another command may have changed the cluster while this one waited for the issuer's lock.
    let mut status = hub_status(&context.client).await?;
    must_open = must_open && lone_node::must_open(&status, &invitee, advertise.as_ref())?;
    let id = issuer.choose_id(&invitee, Some(&status.cluster))?;
    let file = args.to.clone();
    let file = file.unwrap_or_else(|| issuer::file_name(id).into());
    check_replaceable(&file, id, &issuer)?;
    if must_open {
        status = lone_node::open(&context.client, &status, &issuer, &invitee, advertise).await?;
    }

    let mut peers = list::elements(&args.peers);
    if peers.is_empty() {
        peers = settings::hubs(&status.cluster, id);
    }
    let (invitation, mut notes) = issuer.invite(id, &invitee, &peers, Some(&status))?;
    notes.extend(settings::advice(id, &invitee, &status.cluster));
    files::durable::replace(&file, invitation.text().as_bytes(), 0o600)
        .while_doing(format_args!("write {}", file.display()))?;
    let answer = json!({
        "id": id.0,
        "file": file.to_string_lossy(),
        "dir": issuer.dir.to_string_lossy(),
        "peers": Vec::from_iter(peers.iter().map(ToString::to_string)),
        "notes": notes,
    });
    let is_member = status.cluster.node(id.0).is_some();
    let text = text(id, is_member, &invitee, &file, &peers, &notes);
    context.out.show_text(&answer, || text)
}

impl InviteArgs {
    fn invitee(&self) -> Outcome<Invitee> {
        if let Some(name) = &self.name {
            check_name(name).map_err(|why| Failure::usage(format!("--name: {why}")))?;
        }
        let hosts = list::elements(&self.host);
        let hosts: Outcome<_> = hosts.iter().map(|it| host("host", it)).collect();
        Ok(Invitee {
            id: self.id,
            name: self.name.clone(),
            hosts: hosts?,
            is_edge: self.edge,
            rack: self.rack.clone(),
        })
    }
}

/// Parses a host without a port.
fn host(option: &str, text: &str) -> Outcome<PeerAddress> {
    let is_any = |it: &PeerAddress| it.literal().is_some_and(|it| it.ip().is_unspecified());
    let host = PeerAddress::new(without_brackets(text), PEER_PORT_DEFAULT);
    host.filter(|it| !is_any(it)).ok_or_else(|| {
        Failure::usage(format!(
            "--{option} '{text}' is not one machine; write its name or IP address, without a scheme or a port"
        ))
    })
}

async fn hub_status(client: &Client) -> Outcome<StatusAnswer> {
    let status: StatusAnswer = client.call(&Request::get(&["status"])).await?;
    match status.cluster.node(status.cluster.id) {
        Some(node) if node.edge.is_some() => Err(Failure::refused(
            "this server is an edge node, whose settings are not those of its cluster; name a hub with --server",
        )),
        _ => Ok(status),
    }
}

/// Checks the path of `--to`, so that the command fails before it reserves an id.
fn check_target(file: &Path) -> Outcome {
    let is_missing = |dir: &Path| !dir.as_os_str().is_empty() && !dir.is_dir();
    let why = match file.parent() {
        _ if file == "-" => "is standard output, where no secret belongs",
        Some(dir) if is_missing(dir) => "is in no existing directory",
        _ => return Ok(()),
    };
    Err(Failure::usage(format!(
        "--to {} {why}; name another file",
        file.display()
    )))
}

/// Fails if overwriting `file` could lose data.
///
/// An existing file may be replaced only if it is an earlier invitation of the same node, and the new invitation will
/// contain the same encryption key.
fn check_replaceable(file: &Path, id: NodeId, issuer: &CertificateIssuer) -> Outcome {
    let kept_key = issuer.recorded_key(id)?;
    let why = match Invitation::read(file).ok().filter(|it| it.id == Some(id.0)) {
        None if file.exists() => format!("exists, and is not an invitation of node {id}"),
        Some(earlier) if earlier.storage_key.is_some() && earlier.storage_key != kept_key => {
            "may hold the only copy of an encryption key".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Failure::refused(format!(
        "{} {why}; name another file with --to",
        file.display()
    )))
}

fn text(
    id: NodeId,
    is_member: bool,
    invitee: &Invitee,
    file: &Path,
    peers: &[PeerAddress],
    notes: &[String],
) -> String {
    let (role, ports) = if invitee.is_edge {
        ("edge node", "needs no open port")
    } else {
        (
            "node",
            "must be open to the other nodes on port 7946, TCP and UDP",
        )
    };
    let step = if is_member {
        "Copy it to that node's machine, stop the node"
    } else {
        "Copy it to the new machine"
    };

    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let mut text = format!(
        "Wrote {}, with the secret keys of {role} {id}. {step}, and run there:\n  \
         hark serve --join {}\n\nThat machine connects to {}, and {ports}.",
        file.display(),
        quoted(&name),
        terminal::text::joined(peers, ", "),
    );
    text.extend(notes.iter().map(|note| format!("\n{note}")));
    text
}

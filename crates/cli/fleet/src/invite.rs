//! `hark fleet invite`: installs an invitation on each machine that has no node yet.
//!
//! An [`Invitation`] is the file with a new node's keys and settings. The caller creates the invitations through
//! [`Issue`], because that needs the server's crates.

use std::path::{Path, PathBuf};

use http_api::PeerAddress;
use model::NodeId;
use terminal::exit::{Failure, Outcome};
use user_input::invitation::Invitation;

use crate::file::Host;
use crate::session::Session;
use crate::step::Step;

/// The result of [`Step::Survey`] on a machine without data, keys or an invitation.
const NEW: &str = "new";

#[derive(Debug)]
pub struct InvitationRequest {
    /// The directory of the certificate authority, if `--authority` was given.
    pub authority: Option<PathBuf>,
    /// True if other machines of the fleet are already set up. A newly created certificate authority would not match theirs.
    pub has_members: bool,
    /// The addresses of all hubs of the fleet, that is, of the nodes that are not edge nodes.
    pub hubs: Vec<PeerAddress>,
    pub nodes: Vec<NewNode>,
}

/// A node as the fleet's file describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewNode {
    pub name: String,
    pub address: PeerAddress,
    /// The node id that follows from the node's name in the peers file. `None` if the fleet was read from a fleet file.
    pub id: Option<NodeId>,
    pub is_edge: bool,
    pub rack: Option<String>,
}

/// A function that creates one invitation for each node of the request, in the same order.
pub type Issue<'a> = &'a dyn Fn(&InvitationRequest) -> Outcome<Vec<Invitation>>;

pub(crate) fn run(
    session: &mut Session<'_>,
    authority: Option<&Path>,
    issue: Issue<'_>,
) -> Outcome {
    let nodes = |hosts: &[&Host]| hosts.iter().map(|it| node(it)).collect::<Outcome<Vec<_>>>();
    let hubs = Vec::from_iter(session.all.iter().copied().filter(|it| !it.is_edge));
    let hubs = Vec::from_iter(nodes(&hubs)?.into_iter().map(|it| it.address));
    let selected = session.selected.clone();
    if session.is_dry {
        return session.run_and_print(&selected, &Step::Invite(Default::default()));
    }

    // A machine that is not selected is allowed to be unreachable. It then counts as already set up.
    let is_selected = |host: &Host| selected.contains(&host);
    let states = session.run_step(&session.all.clone(), &Step::Survey, |it| {
        is_selected(it.host) && it.summary() != NEW
    })?;
    let has_members = states.iter().any(|it| it.summary() != NEW);
    let states = Vec::from_iter(states.into_iter().filter(|it| is_selected(it.host)));
    crate::step_result::check_results(&states)?;

    let new = Vec::from_iter(
        states
            .iter()
            .filter(|it| it.summary() == NEW)
            .map(|it| it.host),
    );
    if new.is_empty() {
        return Ok(());
    }

    let invitations = issue(&InvitationRequest {
        authority: authority.map(Path::to_owned),
        has_members,
        hubs,
        nodes: nodes(&new)?,
    })?;
    let names = new.iter().map(|host| host.name.clone());
    session.run_and_print(&new, &Step::Invite(names.zip(invitations).collect()))
}

fn node(host: &Host) -> Outcome<NewNode> {
    let name = &host.name;
    let address = host.address.clone().ok_or_else(|| {
        Failure::config(format!(
            "host '{name}' has no address for other nodes; add address = \"HOST\" to it"
        ))
    })?;
    Ok(NewNode {
        name: name.clone(),
        address,
        id: host.id,
        is_edge: host.is_edge,
        rack: host.rack.clone(),
    })
}

//! Issues the invitations of `hark fleet invite`.

use fleet::{InvitationRequest, NewNode};
use http_api::{PeerAddress, StatusAnswer};
use model::NodeId;
use terminal::context::block_on;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use user_input::invitation::Invitation;
use user_input::settings::Settings;

use super::issuer::{AUTHORITY_DIR, CertificateIssuer, Invitee, has_authority};
use super::{hub_status, lone_node, settings};

/// Returns an invitation for each node. If `--server` is given, the invitations copy the settings of that hub.
pub(crate) fn issue(request: &InvitationRequest, settings: &Settings) -> Outcome<Vec<Invitation>> {
    let mut status = None;
    if settings.server_on_command_line.is_some() {
        let client = settings.client()?;
        block_on(Box::pin(async {
            status = Some(hub_status(&client).await?);
            Ok(())
        }))?;
    }
    let status = status.as_ref();
    let issuer = issuer(request, status)?;

    let mut notes = Vec::new();
    let mut invite = |node: &NewNode| {
        let invitee = invitee(node, &issuer, status);
        let id = issuer.choose_id(&invitee, status.map(|it| &it.cluster))?;

        let mut peers = request.hubs.clone();
        if let Some(status) = status {
            settings::check(&invitee, status)?;
            let members = settings::hubs(&status.cluster, id).into_iter();
            peers.extend(members.filter(|it| !request.hubs.contains(it)));
        }

        let (invitation, node_notes) = issuer.invite(id, &invitee, &peers, status)?;
        notes.extend(node_notes);
        Ok(invitation)
    };
    let invitations = request.nodes.iter().map(&mut invite).collect();

    notes.sort();
    notes.dedup();
    for text in &notes {
        note(&format!("hark: for each new node: {text}"));
    }
    invitations
}

fn issuer(
    request: &InvitationRequest,
    status: Option<&StatusAnswer>,
) -> Outcome<CertificateIssuer> {
    let dir = request.authority.as_deref();
    if let Some(status) = status {
        let hosts = request.nodes.iter().map(|it| it.address.clone());
        let invitee = Invitee {
            hosts: hosts.filter(PeerAddress::is_loopback).collect(),
            ..Invitee::default()
        };
        if lone_node::must_open(status, &invitee, None)? {
            return Err(Failure::refused(
                "the first node has run alone, and has no certificates; invite one node with `hark node invite` first",
            ));
        }
        return CertificateIssuer::of_cluster(dir, status);
    }

    let dir = dir.unwrap_or_else(|| AUTHORITY_DIR.as_ref());
    if request.has_members && !has_authority(dir) {
        return Err(Failure::not_found(format!(
            "some machines are set up already, and {} lacks their certificate authority; name its directory with \
             --authority. A machine that has run alone has none until you run `hark node invite` there",
            dir.display()
        )));
    }

    if request.has_members {
        note(
            "hark: the new nodes get no settings of the others; to copy those of a hub, name it with --server",
        );
    }
    CertificateIssuer::open(dir)
}

/// Builds the invitee for a machine.
///
/// Its id is that of the member with the machine's name, or else that of a pending invitation with that name, or else
/// the requested id if it is free.
fn invitee(node: &NewNode, issuer: &CertificateIssuer, status: Option<&StatusAnswer>) -> Invitee {
    let cluster = status.map(|it| &it.cluster);
    let mut members = cluster.into_iter().flat_map(|it| &it.nodes);
    let member = members.find(|it| it.name.as_ref() == Some(&node.name));
    let known = member.map(|it| NodeId(it.id));
    let known = known.or_else(|| issuer.pending(&node.name, cluster));
    Invitee {
        id: known.or_else(|| node.id.filter(|id| issuer.is_free(*id, cluster))),
        name: Some(node.name.clone()),
        hosts: vec![node.address.clone()],
        is_edge: node.is_edge,
        rack: node.rack.clone(),
    }
}

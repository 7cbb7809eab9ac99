//! Makes a standalone node reachable from other machines, by giving it an invitation of its own.
//!
//! The node finds the invitation file in its data directory, and restarts with it; see `serve::invitation`.

use std::fs;
use std::io;
use std::net::UdpSocket;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::time::Duration;

use files::data_directory::{ADMIN_TOKEN, is_data_directory};
use hark_client::{Client, Login, Request};
use http_api::{PeerAddress, StatusAnswer};
use model::NodeId;
use peer::pki::CertHolder;
use serve::invitation::{FOLDER, address_towards};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use tokio::time::{Instant, sleep, timeout};
use toml::Table;
use user_input::access::read_secret;
use user_input::invitation::{OWN_INVITATION, OWN_REFUSAL};

use super::issuer::{CertificateIssuer, Invitee};
use super::settings::has_host;

const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);
const NOTICE_INTERVAL: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns true if the responding node needs certificates or another address before the invitee can reach it.
///
/// Fails if this command cannot provide them, for example because it runs on another machine.
pub(super) fn must_open(
    status: &StatusAnswer,
    invitee: &Invitee,
    advertise: Option<&PeerAddress>,
) -> Outcome<bool> {
    let is_loopback = |peer: &str| peer.parse().is_ok_and(|it: PeerAddress| it.is_loopback());
    let mut hubs = status.cluster.nodes.iter().filter(|it| it.edge.is_none());
    let is_local = invitee.hosts.first().is_some_and(PeerAddress::is_loopback);
    let is_reached = is_local || !hubs.all(|it| is_loopback(&it.peer));
    if !is_local && advertise.is_some_and(PeerAddress::is_loopback) {
        return Err(Failure::usage(
            "--advertise is a loopback address, which other machines cannot reach; name this machine's address on the network",
        ));
    }

    let is_known = |host| (status.cluster.nodes.iter()).any(|it| has_host(&it.peer, host));
    let is_new_address = advertise.is_some_and(|it| !is_known(it));
    let is_open = is_reached && status.cluster_dir.is_some();
    if is_open && !(is_new_address && can_reopen(status)) {
        if is_new_address {
            note(
                "hark: warning: --advertise is ignored, because the cluster has its addresses; --host names the new node",
            );
        }
        return Ok(false);
    }

    let why = match status.data_dir.as_deref().map(Path::new) {
        _ if status.cluster.nodes.len() > 1 => {
            "the nodes of this cluster can be reached only from their own machine; `hark node add --host HOST` shows how \
             to open them"
        }
        None => "the first node runs a release that cannot be opened to other machines; upgrade it",
        Some(data) if is_data_directory(data) => return Ok(true),
        Some(_) => {
            "the first node has run alone, and needs certificates in its data directory; run this command on its machine \
             or in its container, as its user or as root"
        }
    };
    Err(Failure::refused(why))
}

/// Returns true if a new invitation can change the node's address: the node is the cluster's only member, and got its
/// address from an invitation.
fn can_reopen(status: &StatusAnswer) -> bool {
    let dirs = status.data_dir.as_ref().zip(status.cluster_dir.as_ref());
    let is_invited = dirs.is_some_and(|(data, own)| Path::new(data).join(FOLDER) == Path::new(own));
    is_invited && status.cluster.nodes.len() == 1
}

/// Writes an invitation into the standalone node's data directory, and returns the node's status after its restart.
pub(super) async fn open(
    client: &Client,
    status: &StatusAnswer,
    issuer: &CertificateIssuer,
    invitee: &Invitee,
    advertise: Option<PeerAddress>,
) -> Outcome<StatusAnswer> {
    let id = NodeId(status.cluster.id);
    if can_reopen(status) {
        note("hark: warning: earlier invitations have the old address; issue them again with --id");
    }

    let host = advertise.map(|it| it.host().to_owned());
    if let Some(host) = host
        .as_deref()
        .filter(|it| UdpSocket::bind((*it, 0)).is_err())
    {
        note(&format!(
            "hark: warning: {host} is no address of this machine; unless it leads here, repeat this with another --advertise"
        ));
    }

    // Without an advertised host, the node detects its own address.
    let host = host.or_else(|| client_host(status));
    let is_address_found = host.is_none();
    let host = host.or_else(|| Some(address_towards(invitee.hosts.first()?)?.to_string()));
    let serve = Table::from_iter(host.map(|it| ("advertise".to_owned(), it.into())));
    let mut invitation = issuer.certify(CertHolder::Node(id), id, serve, Some(status))?;
    invitation.is_address_found = is_address_found;

    let data = Path::new(status.data_dir.as_deref().unwrap_or_default());
    let old_token = admin_token(data);
    note(&format!(
        "hark: waiting for node {id} to restart with certificates"
    ));
    deliver(data, &invitation.text()).while_doing(format_args!("write to {}", data.display()))?;
    await_acceptance(data).await?;

    // The node writes a new admin token when it starts. Use it only in place of the old one, so that the command neither
    // gains rights nor sends a secret that the server has merely named.
    let renew_login = || {
        let tokens = old_token.as_ref().zip(admin_token(data));
        tokens.is_some_and(|(old, new)| client.replace_login(old, new))
    };
    let status = await_restart(client, status.started, renew_login).await?;

    let peer = status.cluster.node(id.0).map_or("", |it| &it.peer);
    note(&format!(
        "hark: node {id} has restarted with certificates. Other nodes must reach it at {peer}, TCP and UDP. If that is wrong, \
         repeat this with --advertise"
    ));
    Ok(status)
}

/// Returns the host of the node's client port, unless that is on loopback.
fn client_host(status: &StatusAnswer) -> Option<String> {
    let http: PeerAddress = status.cluster.node(status.cluster.id)?.http.parse().ok()?;
    (!http.is_loopback()).then(|| http.host().to_owned())
}

/// Writes the invitation into the data directory. If this command runs as root, it transfers the file to the
/// directory's owner, so that the node can read it.
fn deliver(data: &Path, text: &str) -> io::Result<()> {
    let _ = fs::remove_file(data.join(OWN_REFUSAL));
    let part = data.join(OWN_INVITATION).with_added_extension("part");
    files::durable::replace(&part, text.as_bytes(), 0o600)?;
    let owner = fs::metadata(data)?.uid();
    if fs::metadata(&part)?.uid() == 0 {
        chown(&part, Some(owner), None)?;
    }
    fs::rename(part, data.join(OWN_INVITATION))
}

async fn await_acceptance(data: &Path) -> Outcome {
    let [file, refusal] = [OWN_INVITATION, OWN_REFUSAL].map(|name| data.join(name));
    let taken = async {
        while file.exists() {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(ACCEPT_TIMEOUT, taken).await.is_err() {
        let _ = fs::remove_file(file);
        return Err(Failure::timeout(format!(
            "no node has accepted certificates in {}; run this command on the first node's machine, or in its container",
            data.display()
        )));
    }
    let Ok(why) = fs::read_to_string(&refusal) else {
        return Ok(());
    };
    let _ = fs::remove_file(refusal);
    Err(Failure::refused(format!(
        "the first node cannot be opened to other machines, and runs on as before: {why}"
    )))
}

fn admin_token(data: &Path) -> Option<Login> {
    read_secret(&data.join(ADMIN_TOKEN)).ok().map(Login::Token)
}

/// Returns the status of the node's next process. After a refused login, continues only if `renew_login` returns true.
async fn await_restart(
    client: &Client,
    started: i64,
    renew_login: impl Fn() -> bool,
) -> Outcome<StatusAnswer> {
    let request = Request::get(&["status"]);
    let until = Instant::now() + RESTART_TIMEOUT;
    let mut next_notice = Instant::now() + NOTICE_INTERVAL;
    loop {
        let obstacle = match client.call::<StatusAnswer>(&request).await {
            Ok(status) if status.started == started => "it has not stopped yet".to_owned(),
            Ok(status) if status.waits_for.is_some() => "it is still starting".to_owned(),
            Ok(status) => return Ok(status),
            Err(error) if error.is_about_login() && !renew_login() => {
                note(
                    "hark: the first node has restarted, and refuses the login; run this again with a valid one",
                );
                return Err(error.into());
            }
            Err(error) => error.to_string(),
        };

        if Instant::now() >= until {
            return Err(Failure::timeout(format!(
                "the first node has not come back with its certificates: {obstacle}; read its log, and then run this again"
            )));
        }
        if Instant::now() >= next_notice {
            note(&format!(
                "hark: still waiting for the first node: {obstacle}"
            ));
            next_notice = Instant::now() + NOTICE_INTERVAL;
        }
        sleep(POLL_INTERVAL).await;
    }
}

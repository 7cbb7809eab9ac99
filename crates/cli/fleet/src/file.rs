//! The hosts of a fleet, from a fleet file or from a peers file.

use std::collections::BTreeMap;

use http_api::{PEER_PORT_DEFAULT, PeerAddress};
use model::NodeId;
use serde::Deserialize;
use terminal::exit::{Failure, Outcome};
use user_input::hand_written;
use user_input::peers_file::{self, PeersFile, without_brackets};

use crate::FleetArgs;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Host {
    pub name: String,
    pub destination: String,
    /// Options as `NAME=VALUE`. For a repeated name, `ssh` uses the first.
    pub ssh_options: Vec<String>,
    /// The directory in which the node runs as a plain process. `None` for a systemd service.
    pub dir: Option<String>,
    /// The environment variables of a node that runs as a plain process, and of the commands of `hark fleet run`.
    pub env: BTreeMap<String, String>,
    /// The text of the peers file, if the fleet was read from one. A node that runs as a plain process is started with
    /// it.
    pub peers: Option<String>,
    /// The address at which other nodes reach this node. This field and the following ones are used only for the node's
    /// invitation.
    pub address: Option<PeerAddress>,
    pub id: Option<NodeId>,
    pub is_edge: bool,
    pub rack: Option<String>,
}

/// A fleet file. Top-level keys are defaults for all hosts.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
struct FleetFile {
    ssh_options: Vec<String>,
    dir: Option<String>,
    env: BTreeMap<String, EnvValue>,
    hosts: BTreeMap<String, HostEntry>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
struct HostEntry {
    ssh: Option<String>,
    ssh_options: Vec<String>,
    dir: Option<String>,
    env: BTreeMap<String, EnvValue>,
    address: Option<PeerAddress>,
    #[serde(skip)]
    id: Option<NodeId>,
    edge: bool,
    rack: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "write a text, a whole number, true or false")]
enum EnvValue {
    Words(String),
    Number(i64),
    Switch(bool),
}

pub(crate) fn read(args: &FleetArgs) -> Outcome<Vec<Host>> {
    let wrong = |why| Failure::config(format!("fleet file {}: {why}", args.file.display()));
    if args.file.try_exists().is_ok_and(|exists| !exists) {
        let why = "it does not exist; name a file that lists the machines, as in -f peers.json";
        return Err(wrong(why.to_owned()));
    }

    let (file, peers) = hand_written::read(&args.file, parse).map_err(wrong)?;
    let hosts = file.hosts.iter().map(|(name, entry)| Host {
        peers: peers.clone(),
        ..file.host(name, entry, args)
    });
    let hosts = Vec::from_iter(hosts);
    check(&hosts).map_err(wrong)?;
    Ok(hosts)
}

pub(crate) fn names<'a>(hosts: impl IntoIterator<Item = &'a Host>) -> String {
    Vec::from_iter(hosts.into_iter().map(|host| host.name.as_str())).join(", ")
}

/// Parses a fleet file or a peers file. For a peers file, also returns its text with the comments removed, because
/// earlier releases reject comments.
fn parse(text: &str) -> Result<(FleetFile, Option<String>), String> {
    let mut lines = text.split(['\n', '\r']).map(str::trim_start);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    if !first.is_some_and(|line| line.starts_with(['{', '/'])) {
        return Ok((hand_written::parse_toml(text)?.0, None));
    }
    let peers = PeersFile::parse(text).map_err(|why| format!("as a peers file: {why}"))?;
    Ok((of_peers(&peers), Some(hand_written::plain_json(text)?)))
}

fn of_peers(peers: &PeersFile) -> FleetFile {
    let entries = peers.entries().map(|(name, address)| {
        let entry = HostEntry {
            ssh: Some(address.host().to_owned()),
            address: Some(address.clone()),
            id: peers.node(name).map(|(id, _)| id),
            ..HostEntry::default()
        };
        (name.to_owned(), entry)
    });
    FleetFile {
        hosts: entries.collect(),
        ..FleetFile::default()
    }
}

impl FleetFile {
    fn host(&self, name: &str, entry: &HostEntry, args: &FleetArgs) -> Host {
        let filled = |text: &String| text.replace("{name}", name);
        let dir = args
            .dir
            .as_ref()
            .or(entry.dir.as_ref())
            .or(self.dir.as_ref());
        let options = [&args.ssh_option, &entry.ssh_options, &self.ssh_options];
        let variable = |(name, value): (&String, &EnvValue)| {
            let value = match value {
                EnvValue::Words(words) => filled(words),
                EnvValue::Number(number) => number.to_string(),
                EnvValue::Switch(switch) => switch.to_string(),
            };
            (name.clone(), value)
        };
        let destination = entry.ssh.clone().unwrap_or_else(|| name.to_owned());

        Host {
            name: name.to_owned(),
            address: entry.address.clone().or_else(|| address_of(&destination)),
            id: entry.id,
            is_edge: entry.edge,
            rack: entry.rack.clone(),
            destination,
            ssh_options: options.into_iter().flatten().cloned().collect(),
            // Remote commands start in the home directory, so `~` becomes `.`.
            dir: dir.map(filled).map(|dir| match dir.strip_prefix('~') {
                Some(rest) if rest.is_empty() || rest.starts_with('/') => format!(".{rest}"),
                _ => dir,
            }),
            env: self.env.iter().chain(&entry.env).map(variable).collect(),
            peers: None,
        }
    }
}

/// Derives a node's peer address from its SSH destination: the same host, with the default peer port.
fn address_of(destination: &str) -> Option<PeerAddress> {
    let host = destination
        .trim_start_matches("ssh://")
        .rsplit('@')
        .next()?;
    let with_ssh_port = host.parse::<PeerAddress>().ok();
    let host = with_ssh_port
        .as_ref()
        .map_or_else(|| without_brackets(host), PeerAddress::host);
    PeerAddress::new(host, PEER_PORT_DEFAULT)
}

fn check(hosts: &[Host]) -> Result<(), String> {
    if hosts.is_empty() {
        return Err(
            "it names no machine: write [hosts.NAME], and below it ssh = \"user@host\"".to_owned(),
        );
    }
    let mut places = BTreeMap::new();
    for host in hosts {
        let name = &host.name;
        host.check()
            .map_err(|why| format!("host '{name}': {why}"))?;
        if let Some(other) = places.insert((&host.destination, &host.ssh_options, &host.dir), name)
        {
            return Err(format!(
                "'{other}' and '{name}' are the same node: give each on a machine its own dir, as in --dir 'hark-{{name}}'"
            ));
        }
    }
    Ok(())
}

impl Host {
    fn check(&self) -> Result<(), String> {
        let is_word = |text: &str, others: &[u8]| {
            let allowed = |byte: u8| byte.is_ascii_alphanumeric() || others.contains(&byte);
            !text.is_empty() && text.bytes().all(allowed)
        };
        let is_variable =
            |name: &&String| is_word(name, b"_") && !name.starts_with(char::is_numeric);
        let mut texts = self.env.values().chain(&self.dir);
        let is_option = |it: &&String| {
            it.split_once(['=', ' '])
                .is_some_and(|(name, _)| is_word(name, b""))
        };

        peers_file::check_name(&self.name)?;
        let has_password = |destination: &str| {
            let login = destination.trim_start_matches("ssh://").rsplit_once('@');
            login.is_some_and(|(login, _)| login.contains(':'))
        };

        if !is_word(&self.destination, b"._-@:/[]%+") || self.destination.starts_with('-') {
            Err("write ssh = \"HOST\", \"USER@HOST\" or \"ssh://USER@HOST:PORT\"".to_owned())
        } else if has_password(&self.destination) {
            Err("ssh takes no password in its destination: log in with a key".to_owned())
        } else if let Some(name) = self.env.keys().find(|name| !is_variable(name)) {
            Err(format!("'{name}' is no name of a variable"))
        } else if let Some(option) = self.ssh_options.iter().find(|it| !is_option(it)) {
            Err(format!(
                "ssh option '{option}': write NAME=VALUE, as in IdentityFile=key.pem"
            ))
        } else if texts.any(|it| it.contains('\0')) {
            Err("env and dir cannot hold a zero byte".to_owned())
        } else if self.dir.as_ref().is_some_and(String::is_empty) {
            Err("dir is empty".to_owned())
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_expected_at_the_host_of_its_destination() {
        for (destination, address) in [
            ("a", "a:7946"),
            ("me@10.0.0.1", "10.0.0.1:7946"),
            ("ssh://me@a:2222", "a:7946"),
            ("ssh://[fd00::1]:22", "[fd00::1]:7946"),
            ("ssh://[fd00::1]", "[fd00::1]:7946"),
            ("fd00::1", "[fd00::1]:7946"),
        ] {
            assert_eq!(address_of(destination), address.parse().ok());
        }
    }
}

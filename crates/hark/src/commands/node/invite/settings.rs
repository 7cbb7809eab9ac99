//! Derives a new node's settings from those of a hub.

use std::path::Path;

use http_api::{ClusterAnswer, PeerAddress, StatusAnswer};
use model::NodeId;
use terminal::exit::{Failure, Outcome};
use toml::{Table, Value};

use super::issuer::Invitee;

/// The shared settings that describe the network of the hubs (the nodes that are not edge nodes). They do not apply to
/// an edge node, which is outside that network.
const HUBS_ONLY: [&str; 3] = ["discovery", "proxy-protocol", "trusted-proxy"];
const CLIENT_CA_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct NodeSettings {
    /// The table `[serve]`.
    pub serve: Table,
    pub has_tls: bool,
    pub encrypts: bool,
    /// The CA certificates that verify client certificates, in PEM format.
    pub client_ca: Option<String>,
    pub notes: Vec<String>,
}

impl NodeSettings {
    /// Derives the settings of node `id`. `status` is that of a hub, or `None` for a new cluster.
    pub(super) fn new(
        id: NodeId,
        invitee: &Invitee,
        peers: &[PeerAddress],
        status: Option<&StatusAnswer>,
    ) -> Self {
        let mut settings = Self::default();
        let member = status.and_then(|it| it.cluster.node(id.0));
        if let Some(status) = status {
            for shared in &status.shared_settings {
                settings.share(shared, invitee.is_edge);
            }
            settings.serve_clients_like(status);
            let mut nodes = status.cluster.nodes.iter();
            // Encryption cannot be turned on or off for the data directory of an existing member.
            settings.encrypts = member.is_none() && nodes.any(|it| it.encrypted == Some(true));
        }

        let name = invitee.name.as_ref().or_else(|| member?.name.as_ref());
        let rack = invitee.rack.as_ref().or_else(|| member?.rack.as_ref());
        let mut hosts = invitee.hosts.iter().map(PeerAddress::host);
        let own = [
            ("node-name", name.map(String::as_str)),
            ("rack", rack.map(String::as_str)),
            ("advertise", hosts.next()),
        ];
        for (key, value) in own {
            value.into_iter().for_each(|it| settings.add(key, it));
        }
        hosts.for_each(|host| settings.add("allow-host", host));

        for peer in peers {
            settings.add("peers", peer.to_string());
        }
        if invitee.is_edge {
            settings.add("edge", true);
        }
        settings
    }

    /// Copies one entry of the hub's `shared_settings`, which has the form `NAME=VALUE`, or `NAME` for a switch.
    fn share(&mut self, shared: &str, is_edge: bool) {
        let Some((key, value)) = shared.split_once('=') else {
            return self.add(shared, true);
        };

        match key {
            _ if is_edge && HUBS_ONLY.contains(&key) => {}
            // No node gets the private keys of another.
            "encryption-key-file" => {}
            "tls-key" => self.add(key, "server.key"),
            "tls-cert" => {
                self.add(key, "server.crt");
                self.has_tls = true;
                self.notes.push(
                    "Its clients must trust the authority's ca.crt, unless you give it another --tls-cert.".to_owned(),
                );
            }
            "tls-client-ca" => {
                self.client_ca = certificates(Path::new(value));
                if self.client_ca.is_some() {
                    return self.add(key, "client-ca.crt");
                }
                self.add(key, value);
                let note =
                    format!("It needs a copy of {value}, which is no PEM file on this machine.");
                self.notes.push(note);
            }
            _ => match value.parse::<i64>() {
                Ok(number) if key != "allow-host" => self.add(key, number),
                _ => self.add(key, value),
            },
        }
    }

    /// Copies the settings of the hub's client ports. Each port is reachable from the network only if the hub's
    /// corresponding port is.
    fn serve_clients_like(&mut self, hub: &StatusAnswer) {
        let http = hub.cluster.node(hub.cluster.id).map(|it| it.http.parse());
        let http: Option<PeerAddress> = http.and_then(Result::ok);
        let Some(http) = http.filter(|it| !it.is_loopback()) else {
            return;
        };
        let any = match http.literal() {
            Some(address) if address.is_ipv6() => "[::]",
            _ => "0.0.0.0",
        };
        self.add("http", format!("{any}:{}", http.port()));
        for (key, extra) in [("kafka", &hub.kafka), ("mqtt", &hub.mqtt)] {
            let extra: Option<PeerAddress> = extra.as_ref().and_then(|it| it.parse().ok());
            if let Some(extra) = extra.filter(|it| !it.is_loopback() && it.port() != http.port()) {
                self.add(key, format!("{any}:{}", extra.port()));
            }
        }
        if hub.login.as_deref() == Some("off") {
            self.notes.push(format!(
                "The cluster has no user, so everyone who reaches its port {} can read and delete everything.",
                http.port()
            ));
        }
    }

    /// Sets a key of the settings. If the key is set more than once, its values become a list.
    fn add(&mut self, key: &str, value: impl Into<Value>) {
        let value = match self.serve.remove(key) {
            None => value.into(),
            Some(Value::Array(earlier)) => [earlier, vec![value.into()]].concat().into(),
            Some(earlier) => vec![earlier, value.into()].into(),
        };
        self.serve.insert(key.to_owned(), value);
    }
}

/// Checks that the invitee can join. Fails, for example, if the hub could not reach it, or if it could not serve
/// clients over TLS as the hub does.
pub(super) fn check(invitee: &Invitee, hub: &StatusAnswer) -> Outcome {
    let own = hub.cluster.node(hub.cluster.id);
    let is_on_network = own.is_some_and(|it| {
        it.peer
            .parse()
            .is_ok_and(|it: PeerAddress| !it.is_loopback())
    });
    let has_loopback_host = invitee.hosts.first().is_some_and(PeerAddress::is_loopback);
    let is_unreachable = is_on_network && !invitee.is_edge && has_loopback_host;
    if is_unreachable {
        return Err(Failure::usage(
            "--host begins with a loopback address, which the other machines cannot reach; name the new machine's address first",
        ));
    }

    let mut nodes = hub.cluster.nodes.iter();
    let outdated = nodes.find(|it| it.edge.is_none() && it.version.as_deref() == Some("0.3.0"));
    if let Some(outdated) = outdated.filter(|_| invitee.is_edge) {
        return Err(Failure::refused(format!(
            "node {} runs release 0.3.0, which does not accept the certificates of edge nodes; upgrade the hubs first",
            outdated.id
        )));
    }

    let has_tls = hub.tls.as_deref().is_some_and(|it| it != "off");
    if has_tls && invitee.hosts.is_empty() {
        return Err(Failure::usage(
            "this cluster serves clients over TLS, so the node needs a certificate for its hosts; name them with --host",
        ));
    }

    let Some(name) = invitee.name.as_deref() else {
        return Ok(());
    };
    let mut others = (hub.cluster.nodes.iter()).filter(|it| Some(NodeId(it.id)) != invitee.id);
    match others.find(|it| it.name.as_deref() == Some(name)) {
        Some(other) => Err(Failure::refused(format!(
            "node {} has the name '{name}'; choose another --name, or invite that node again with --id {}",
            other.id,
            NodeId(other.id).argument()
        ))),
        None => Ok(()),
    }
}

/// Returns advice on options of `hark node invite` that are probably missing or wrong.
pub(super) fn advice(id: NodeId, invitee: &Invitee, cluster: &ClusterAnswer) -> Vec<String> {
    let mut advice = Vec::new();
    if invitee.is_edge || cluster.node(id.0).is_some() {
        return advice;
    }
    if invitee.rack.is_none() && cluster.nodes.iter().any(|it| it.rack.is_some()) {
        advice.push(format!(
            "Other nodes have a rack; to give it one, repeat this with --id {} --rack NAME.",
            id.argument()
        ));
    }
    let mut hubs = cluster.nodes.iter().filter(|it| it.edge.is_none());
    let host = invitee.hosts.first();
    if let Some(other) = hubs.find(|it| host.is_some_and(|host| has_host(&it.peer, host))) {
        advice.push(format!(
            "Node {} has the same host; start the new one with another --port, or correct --host.",
            other.id
        ));
    }
    advice
}

pub(super) fn has_host(peer: &str, host: &PeerAddress) -> bool {
    peer.parse()
        .is_ok_and(|it: PeerAddress| it.host() == host.host())
}

/// Returns the peer addresses of all hubs other than `id`. If `id` is the only hub, returns its own address.
pub(super) fn hubs(cluster: &ClusterAnswer, id: NodeId) -> Vec<PeerAddress> {
    let hubs = || cluster.nodes.iter().filter(|it| it.edge.is_none());
    let others = hubs().filter(|it| it.id != id.0 || hubs().count() == 1);
    others.filter_map(|it| it.peer.parse().ok()).collect()
}

/// Reads a PEM file, and returns only its certificates. The path comes from the server, so the file may contain
/// anything.
fn certificates(path: &Path) -> Option<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let text = files::text::read(path, CLIENT_CA_BYTES_MAX).ok()?;
    let bodies = text
        .split(BEGIN)
        .skip(1)
        .filter_map(|it| it.split_once(END));
    let blocks = String::from_iter(bodies.map(|(body, _)| format!("{BEGIN}{body}{END}\n")));
    (!blocks.is_empty()).then_some(blocks)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serve::ServeOptions;
    use user_input::invitation::settings_text;

    use super::*;

    fn shared(is_edge: bool) -> String {
        let mut settings = NodeSettings::default();
        let given = "store=sqlite encryption-key-file=/k tls-cert=/c tls-key=/p tls-client-ca=/missing tls-only \
            allow-host=1 allow-host=b allow-host=c trusted-proxy=10.0.0.0/24 default-partitions=4 retention=7d scrub-rate=0";
        given.split(' ').for_each(|it| settings.share(it, is_edge));
        let _: ServeOptions = settings.serve.clone().try_into().unwrap();
        settings_text(&settings.serve)
    }

    #[test]
    fn shared_settings_become_a_table_without_the_hubs_keys() {
        expect![[r#"
            [serve]
            allow-host = ["1", "b", "c"]
            default-partitions = 4
            retention = "7d"
            scrub-rate = 0
            store = "sqlite"
            tls-cert = "server.crt"
            tls-client-ca = "/missing"
            tls-key = "server.key"
            tls-only = true
            trusted-proxy = "10.0.0.0/24"
        "#]]
        .assert_eq(&shared(false));
        assert!(!shared(true).contains("proxy"));
    }

    #[test]
    fn only_certificates_are_copied_from_a_file_that_the_server_names() {
        let block = |kind| format!("-----BEGIN {kind}-----\nAA\n-----END {kind}-----\n");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, block("PRIVATE KEY")).unwrap();
        assert_eq!(certificates(file.path()), None);
        std::fs::write(&file, block("CERTIFICATE") + &block("PRIVATE KEY")).unwrap();
        assert_eq!(certificates(file.path()), Some(block("CERTIFICATE")));
    }
}

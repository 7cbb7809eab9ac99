//! The banner that `hark serve` prints once the node is registered in the cluster's catalog.

use std::net::SocketAddr;
use std::path::PathBuf;

use files::data_directory::ADMIN_TOKEN;
use http_api::PeerAddress;
use listener::Tls;
use model::{Mode, NodeId};
use node::{Event, JoinOutcome, Node, NodeAddresses, NodePlan, PortProtocol, local_url};
use serde::Serialize;
use terminal::advice;
use terminal::exit::{Exit, Outcome};
use terminal::output::{self, Format, Out};
use terminal::text::{ID_DIGITS_MIN, quoted};

use crate::plan::NODE_NAME_DEFAULT;

const CLUSTER_DIGITS: usize = 8;
const PAIR_WARNING: &str = "in a cluster of two nodes, only one votes. If that one fails, topics in leader mode accept \
    nothing until it returns";

/// The node's addresses and state. The field names are the keys of the JSON output.
#[derive(Debug, Serialize)]
pub(crate) struct Banner {
    node: String,
    version: String,
    address: SocketAddr,
    /// The URL for clients on this machine.
    http: String,
    /// The URL for other clients, if `--advertise-http` gives one.
    advertised_http: Option<String>,
    /// The URL of the web console, unless it is turned off.
    console: Option<String>,
    /// The address to give to Kafka clients.
    kafka: String,
    /// The extra ports for Kafka clients that are open.
    kafka_ports: Vec<SocketAddr>,
    /// The address to give to MQTT clients.
    mqtt: String,
    /// The extra ports for MQTT clients that are open.
    mqtt_ports: Vec<SocketAddr>,
    /// `off`, `optional` or `required`.
    tls: String,
    /// `off`, `optional` or `required`.
    login: String,
    data: PathBuf,
    /// `log` or `sqlite`.
    store: String,
    encrypted: bool,
    id: u16,
    cluster: String,
    entry: JoinOutcome,
    /// The number of nodes in the local catalog.
    nodes: usize,
    /// The advertised peer address. An edge node has none.
    peer: Option<String>,
    /// True if peer connections use TLS and the cluster key.
    protected: bool,
    /// The CA file with which clients can verify the node's certificate, if it is known.
    #[serde(skip)]
    authority: Option<PathBuf>,
    /// True if new topics are in leader mode, and this node is no edge node.
    #[serde(skip)]
    needs_majority: bool,
    /// The number of other nodes in the configured peers, which may not have joined yet.
    #[serde(skip)]
    other_peers: usize,
}

impl Banner {
    /// Creates the banner. `entry`, `nodes` and `login` are placeholders until the node is registered.
    pub(crate) fn new(plan: &NodePlan, node: &Node) -> Self {
        let own = &node.own;
        let member = node.member;
        // With TLS, keep the configured host name, if there is one, because the certificate must match it. Without TLS,
        // use an IP address, because clients send credentials unencrypted only to a local address.
        let http = match plan.access.tls {
            Some(_) => plan.http.with_port(own.http.port()).local_url(true),
            None => local_url(own.http, false),
        };
        let scheme = plan.access.tls.as_ref().map_or("http", |_| "https");
        let advertised = plan.advertised_http.as_ref();

        Self {
            advertised_http: advertised.map(|it| format!("{scheme}://{it}")),
            node: plan.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            address: own.http,
            console: plan.serves_console.then(|| format!("{http}/ui/")),
            http,
            kafka: node.address_for(PortProtocol::Kafka),
            kafka_ports: node.extra_ports(PortProtocol::Kafka),
            mqtt: node.address_for(PortProtocol::Mqtt),
            mqtt_ports: node.extra_ports(PortProtocol::Mqtt),
            tls: Tls::mode(plan.access.tls.as_ref()).to_owned(),
            login: String::new(),
            data: std::path::absolute(&plan.data).unwrap_or_else(|_| plan.data.clone()),
            store: plan.engine.name().to_owned(),
            encrypted: plan.sealer.is_some(),
            id: member.raft_id.node().0,
            cluster: member.cluster.to_string(),
            entry: JoinOutcome::Resumed,
            nodes: 1,
            peer: (!plan.cluster.is_edge).then(|| own.addresses.peer.clone()),
            protected: plan.cluster.directory.is_some(),
            authority: plan.access.authority.clone(),
            needs_majority: plan.broker.default_mode == Mode::Leader && !plan.cluster.is_edge,
            other_peers: other_peers(plan, own),
        }
    }

    /// Prints what the node is waiting for, or the banner once it is registered.
    pub(crate) fn report(&mut self, event: Event, format: Format) -> Outcome {
        match event {
            Event::Waiting(what) => {
                let http = self.url();
                output::note(&format!(
                    "waiting for {what}; until then {http} only reads, and accepts messages for gossip topics"
                ));
                Ok(())
            }
            Event::Registered {
                entry,
                nodes,
                hubs,
                login,
                mut warnings,
            } => {
                let expected_hubs = hubs.max(self.other_peers + 1);
                if self.needs_majority && expected_hubs == 2 {
                    warnings.push(format!("{PAIR_WARNING}. {}", node::majority::PAIR_ADVICE));
                }
                self.entry = entry;
                self.nodes = nodes;
                self.login = login;
                self.show(format, &warnings)
            }
        }
    }

    fn show(&self, format: Format, warnings: &[String]) -> Outcome {
        let mut out = Out::new(format)?;
        match out.format {
            Format::Json => out.json(self)?,
            Format::Table => out.line(&self.text())?,
        }
        for warning in warnings {
            let warning = advice::adapt(warning, &self.program(self.url()));
            output::note(&format!("warning: {warning}"));
        }
        match out.flush() {
            // Standard output may be a file on a full disk, which must not stop the node.
            Err(failure) if failure.exit != Exit::Ok => {
                tracing::warn!(target: "node::banner", "{}", failure.message);
                Ok(())
            }
            written => written,
        }
    }

    fn text(&self) -> String {
        let encrypted = if self.encrypted {
            "encrypted"
        } else {
            "not encrypted"
        };
        let name = match self.node.as_str() {
            NODE_NAME_DEFAULT => String::new(),
            name => format!(", node {name}"),
        };
        let url = self.url();
        let everywhere = if self.address.ip().is_unspecified() {
            "every address, from here "
        } else {
            ""
        };
        format!(
            "\
Hark {version}{name}
  listens on  {everywhere}{http}{advertised}{console}
  Kafka at    {kafka}
  MQTT at     {mqtt}
  clients     HTTP, gRPC, Kafka and MQTT, TLS {tls}, login {login}
  data in     {data} ({store}, {encrypted})
  node        {id} ({binary}) of cluster {cluster}, {entry}
  peers       {peer} ({protected})

{advice}Try it from another terminal:
  publish     {curl} {publish} -d '{{\"topic\":\"hello\",\"message\":\"world\"}}'
  follow      {curl} -N '{url}/topics/hello/stream?from=earliest'
  look        {curl} {status}",
            advertised = (self.advertised_http.as_ref())
                .map_or_else(String::new, |url| format!("\n  reached at  {url}")),
            console = (self.console.as_ref())
                .map_or_else(String::new, |_| format!("\n  console     {url}/ui/")),
            kafka = self.or_client_port(&self.kafka),
            mqtt = self.or_client_port(&self.mqtt),
            tls = self.tls,
            login = self.login,
            advice = self.advice(),
            curl = self.curl(),
            publish = quoted(&format!("{url}/publish")),
            status = quoted(&format!("{url}/status")),
            version = self.version,
            http = self.http,
            data = self.data.display(),
            store = self.store,
            id = self.id,
            binary = NodeId(self.id).binary(ID_DIGITS_MIN),
            cluster = self.cluster.get(..CLUSTER_DIGITS).unwrap_or(&self.cluster),
            entry = self.entry_text(),
            peer = self
                .peer
                .as_deref()
                .unwrap_or("edge node, outgoing connections only"),
            protected = if self.protected {
                "TLS and cluster key"
            } else {
                "not protected: this machine only"
            },
        )
    }

    /// Returns the URL to give to clients.
    fn url(&self) -> &str {
        self.advertised_http.as_ref().unwrap_or(&self.http)
    }

    /// Returns the addresses to give to Kafka or MQTT clients: `address`, and also the address of `--advertise-http` if
    /// that differs. The main client port serves all protocols.
    fn or_client_port(&self, address: &str) -> String {
        let advertised = self.advertised_http.as_ref();
        match advertised.and_then(|url| url.split_once("://")) {
            Some((_, main)) if main != address => format!("{address} or {main}"),
            _ => address.to_owned(),
        }
    }

    /// Explains how to add a user, if login is required. An edge node cannot add users, so it prints no advice.
    fn advice(&self) -> String {
        if self.login != "required" || self.peer.is_none() {
            return String::new();
        }
        let token = quoted(&self.data.join(ADMIN_TOKEN).to_string_lossy());
        format!(
            "On this machine you can always add a user:\n  {} user add NAME --admin --token-file {token}\n\n",
            // The token file is on this machine, where the advertised address may not work.
            self.program(&self.http)
        )
    }

    /// Returns the prefix of a suggested command: `hark` with the options that connect to this node.
    fn program(&self, url: &str) -> String {
        let server = advice::option("server", url);
        format!("hark{server}{}", self.authority_option("ca"))
    }

    fn authority_option(&self, name: &str) -> String {
        match &self.authority {
            _ if self.tls == "off" => String::new(),
            Some(path) => advice::option(name, &path.to_string_lossy()),
            None => advice::option(name, "FILE"),
        }
    }

    fn curl(&self) -> String {
        let ca = self.authority_option("cacert");
        match self.login.as_str() {
            "required" => format!("curl{ca} -u NAME"),
            _ => format!("curl{ca}"),
        }
    }

    fn entry_text(&self) -> String {
        let nodes = match self.nodes {
            0 | 1 => "alone".to_owned(),
            nodes => format!("{nodes} nodes"),
        };
        let entry = match self.entry {
            JoinOutcome::Founded => "founded now",
            JoinOutcome::Joined => "joined now",
            JoinOutcome::Resumed => "as before",
        };
        format!("{entry}, {nodes}")
    }
}

/// Counts the configured peers, without the node's own addresses.
fn other_peers(plan: &NodePlan, own: &NodeAddresses) -> usize {
    let is_own = |peer: &PeerAddress| {
        let is_here = peer.is_loopback() || peer.host() == own.peer.host();
        is_here && [own.http.port(), own.peer.port()].contains(&peer.port())
    };
    plan.cluster.peers.iter().filter(|it| !is_own(it)).count()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn banner(node: &str, address: &str) -> Banner {
        let address = address.parse().unwrap();
        Banner {
            node: node.to_owned(),
            version: "1.2.3".to_owned(),
            address,
            http: local_url(address, false),
            advertised_http: None,
            console: Some(format!("{}/ui/", local_url(address, false))),
            kafka: "localhost:9092".to_owned(),
            kafka_ports: Vec::new(),
            mqtt: "localhost:1883".to_owned(),
            mqtt_ports: Vec::new(),
            tls: "off".to_owned(),
            login: "off".to_owned(),
            data: "/data".into(),
            store: "log".to_owned(),
            encrypted: false,
            id: 3,
            cluster: "0123456789abcdef0123456789abcdef".to_owned(),
            entry: JoinOutcome::Founded,
            nodes: 1,
            peer: Some("127.0.0.1:7946".to_owned()),
            protected: false,
            authority: None,
            needs_majority: false,
            other_peers: 0,
        }
    }

    #[test]
    fn commands_use_the_advertised_address() {
        let banner = Banner {
            advertised_http: Some("http://hark.example:8000".to_owned()),
            ..banner(NODE_NAME_DEFAULT, "0.0.0.0:7070")
        };
        let text = banner.text();
        let lines = text
            .lines()
            .filter(|line| line.contains(":7070") || line.contains(":8000"));
        expect![[r#"
            listens on  every address, from here http://127.0.0.1:7070
            reached at  http://hark.example:8000
            console     http://hark.example:8000/ui/
            Kafka at    localhost:9092 or hark.example:8000
            MQTT at     localhost:1883 or hark.example:8000
            publish     curl http://hark.example:8000/publish -d '{"topic":"hello","message":"world"}'
            follow      curl -N 'http://hark.example:8000/topics/hello/stream?from=earliest'
            look        curl http://hark.example:8000/status"#]]
        .assert_eq(&Vec::from_iter(lines.map(str::trim)).join("\n"));
    }

    #[test]
    fn the_text_shows_addresses_and_next_steps() {
        expect![[r#"
            Hark 1.2.3
              listens on  http://127.0.0.1:7070
              console     http://127.0.0.1:7070/ui/
              Kafka at    localhost:9092
              MQTT at     localhost:1883
              clients     HTTP, gRPC, Kafka and MQTT, TLS off, login off
              data in     /data (log, not encrypted)
              node        3 (011) of cluster 01234567, founded now, alone
              peers       127.0.0.1:7946 (not protected: this machine only)

            Try it from another terminal:
              publish     curl http://127.0.0.1:7070/publish -d '{"topic":"hello","message":"world"}'
              follow      curl -N 'http://127.0.0.1:7070/topics/hello/stream?from=earliest'
              look        curl http://127.0.0.1:7070/status"#]]
        .assert_eq(&banner(NODE_NAME_DEFAULT, "127.0.0.1:7070").text());
        let named = banner("north", "0.0.0.0:80").text();
        let head: Vec<&str> = named.lines().take(2).collect();
        assert_eq!(
            head,
            [
                "Hark 1.2.3, node north",
                "  listens on  every address, from here http://127.0.0.1:80"
            ]
        );
    }
}

//! The options and variables of the systems that Hark replaces, translated to Hark's own. See `docs/five-systems.md`.

pub(crate) mod usual_discovery;

use std::net::SocketAddr;

use clap::Args;
use http_api::PeerAddress;
use model::NodeId;
use node::{ListenAddress, peer_port_for};
use reqwest::Url;
use terminal::exit::{Failure, Outcome};
use terminal::list::elements;
use terminal::output::note;
use user_input::peers_file::without_brackets;

use crate::ServeOptions;
use crate::plan::{DATA_DEFAULT, HTTP_DEFAULT};

/// The number of binary digits in a `--node_id` that implies a local cluster of the eight nodes 000 to 111.
const DIMENSIONS: usize = 3;

/// The two parts of an address to listen on.
///
/// These options have no environment variables, because Kubernetes sets `HARK_PORT` in every pod that runs beside a
/// service named `hark`.
#[derive(Debug, Clone, Default, Args)]
pub struct HostAndPort {
    /// Host to listen on; 0.0.0.0 means every address [default: 127.0.0.1].
    #[arg(long, value_name = "HOST")]
    pub host: Option<String>,
    /// Port to listen on. With --host, a short way to give the whole address.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,
}

impl HostAndPort {
    /// Replaces the given parts of an address.
    pub(crate) fn apply(&self, address: &ListenAddress) -> Outcome<ListenAddress> {
        let port = self.port.unwrap_or_else(|| address.port());
        let Some(host) = &self.host else {
            return Ok(address.with_port(port));
        };
        match without_brackets(host).parse() {
            Ok(ip) => Ok(ListenAddress::Ip(SocketAddr::new(ip, port))),
            Err(_) => format!("{host}:{port}").parse().map_err(|_| {
                Failure::usage(format!(
                    "--host '{host}' is no host name or IP address; write it without a scheme, and give the port with --port"
                ))
            }),
        }
    }
}

impl ServeOptions {
    /// Fills in the settings that the shorthands stand for. `variable` reads the environment.
    pub(crate) fn expand_shorthands(
        &mut self,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Outcome {
        self.id = self.node_id.clone().or_else(|| self.id.take());
        self.adopt_variables(variable)?;
        if let Some(port) = self.address.port.filter(|it| *it != HTTP_DEFAULT.port()) {
            // The default data directory and peer port derive from the client port, so that two nodes that are started
            // in the same directory do not collide.
            self.data
                .get_or_insert_with(|| format!("{DATA_DEFAULT}-{port}").into());
            self.peer_port.get_or_insert_with(|| peer_port_for(port));
        }
        self.imply_hypercube();
        self.warn_of_hidden_port();
        Ok(())
    }

    /// Warns if the other machines' nodes are named by the same client port that this node opens only on loopback. They
    /// then name this node likewise, and cannot reach it.
    fn warn_of_hidden_port(&self) {
        let is_alike = |it: &PeerAddress| Some(it.port()) == self.address.port && !it.is_loopback();
        let is_hidden = self.address.host.is_none() && self.http.is_none();
        if is_hidden && elements(&self.peers).iter().any(is_alike) {
            note(
                "hark: warning: other machines cannot reach this node's --port; add --host 0.0.0.0",
            );
        }
    }

    /// Applies `--host` and `--port` to the client address, which may come from `--http`, a variable, a file or the
    /// default.
    ///
    /// With `--cluster-dir` and no peers file, `--host` is also the default for `--advertise`.
    pub(crate) fn apply_host_and_port(&mut self) -> Outcome {
        if self.address.host.is_none() && self.address.port.is_none() {
            return Ok(());
        }
        let http = self.http.as_ref().unwrap_or(&HTTP_DEFAULT);
        self.http = Some(self.address.apply(http)?);
        if self.cluster_dir.is_some() && self.peers_file.is_none() {
            self.advertise = self.advertise.take().or_else(|| self.named_host());
        }
        Ok(())
    }

    /// Returns `--host`, if other machines can use it as this node's address.
    pub(crate) fn named_host(&self) -> Option<String> {
        let host = PeerAddress::new(self.address.host.as_deref()?, 1)?;
        let is_any = host.literal().is_some_and(|it| it.ip().is_unspecified());
        (!is_any && !host.is_loopback()).then(|| host.host().to_owned())
    }

    /// Applies each environment variable of a replaced system, unless its setting is given in another way.
    fn adopt_variables(&mut self, variable: &dyn Fn(&str) -> Option<String>) -> Outcome {
        let adopt = |name: &str, is_unset: bool, meaning: &str| {
            let value = variable(name).filter(|it| is_unset && !it.trim().is_empty())?;
            note(&format!("hark: using {name} as {meaning}"));
            Some(value.trim().to_owned())
        };
        let adopt_port = |name: &str, is_unset: bool, meaning: &str| {
            let parse = |text: String| {
                text.parse().map_err(|_| {
                    Failure::config(format!(
                        "{name} '{text}' is no port; write a number up to 65535"
                    ))
                })
            };
            adopt(name, is_unset, meaning).map(parse).transpose()
        };

        let has_port = self.http.is_some() || self.address.port.is_some();
        let port = adopt_port("BROKER_HTTP_PORT", !has_port, "--port")?;
        self.address.port = self.address.port.or(port);
        self.peer_port = adopt_port(
            "ELECTION_PORT",
            self.peer_address.is_none(),
            "the peer port",
        )?;

        let is_unnamed = self.id.is_none() && self.node_name.is_none();
        if let Some(id) = adopt("BROKER_ID", is_unnamed, "the node's id or name") {
            match id.parse() {
                Ok(number) => self.id = Some(NodeId(number).argument().to_string()),
                Err(_) => self.node_name = Some(id),
            }
        }

        if let Some(url) = adopt(
            "BROKER_API_BASE",
            self.advertise_http.is_none(),
            "--advertise-http",
        ) {
            self.advertise_http = Some(host_and_port(&url).unwrap_or(url));
        }
        Ok(())
    }

    /// Derives the peers from a three-digit binary `--node_id` and `--port`, if no peers are given.
    ///
    /// For example, `--node_id 011 --port 5558` implies the nodes 000 to 111 on the ports 5555 to 5562 of this machine.
    fn imply_hypercube(&mut self) {
        let digits = self
            .node_id
            .as_ref()
            .filter(|it| it.len() == DIMENSIONS && !self.names_peers());
        let position = digits.and_then(|it| u16::from_str_radix(it, 2).ok());
        let Some(first) = position.and_then(|it| self.address.port?.checked_sub(it)) else {
            return;
        };
        let last = first.saturating_add((1 << DIMENSIONS) - 1);
        note(&format!(
            "hark: looking for the nodes 000 to 111 on the ports {first} to {last}; node 000 founds their cluster"
        ));
        let peers = (first..=last).filter_map(|port| format!("127.0.0.1:{port}").parse().ok());
        self.peers = peers.collect();
        self.bootstrap |= position == Some(0);
    }
}

fn host_and_port(url: &str) -> Option<String> {
    let url = Url::parse(url).ok()?;
    Some(format!(
        "{}:{}",
        url.host_str()?,
        url.port_or_known_default()?
    ))
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches as _};
    use expect_test::expect;

    use super::*;

    /// Describes the plan for a line of variables and options.
    fn planned(line: &str) -> Outcome<String> {
        let (variables, words): (Vec<_>, Vec<_>) = line.split(' ').partition(|it| it.contains('='));
        let command = ServeOptions::augment_args(Command::new("serve").no_binary_name(true));
        let matches = command.try_get_matches_from(words).unwrap();
        let mut options = ServeOptions::from_arg_matches(&matches).unwrap();
        let variable = |name: &str| {
            let value = variables
                .iter()
                .find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
            value.map(str::to_owned)
        };
        options.expand_shorthands(&variable)?;
        let peers = elements(&options.peers);
        let plan = crate::plan::plan(options, Default::default())?;
        let cluster = &plan.cluster;
        let mut words = vec![plan.name.clone(), plan.data.display().to_string()];
        words.extend([&plan.http, &cluster.bind].map(ToString::to_string));
        words.extend(cluster.wanted.map(|it| format!("id {it}")));
        words.extend(plan.advertised_http.as_ref().map(|it| format!("as {it}")));
        words.extend(
            peers
                .first()
                .zip(peers.last())
                .map(|(a, b)| format!("peers {a}..{b}")),
        );
        words.extend(cluster.bootstrap.then(|| "founder".to_owned()));
        Ok(words.join(", "))
    }

    #[test]
    fn shorthands_become_settings() {
        let lines = [
            "--port 7070",
            "--host localhost --port 3000",
            "--host ::1 --data d",
            "--http 0.0.0.0:1 --port 2",
            "--host http://a",
            "--host 192.0.2.1 --port 80 --peers b:80 --cluster-dir c",
            "--host 192.0.2.1 --cluster-dir c",
            "--peers 7070",
            "--node_id 000 --port 5555",
            "--node_id 111 --port 5562",
            "--node_id 111 --port 5562 --peers a:1",
            "--id 111 --port 5562",
            "BROKER_ID=100 BROKER_HTTP_PORT=8001 ELECTION_PORT=9001 BROKER_API_BASE=http://b:81/",
            "BROKER_ID=b1 BROKER_HTTP_PORT=",
            "BROKER_ID=1 BROKER_HTTP_PORT=x --id 2 --port 3",
            "BROKER_HTTP_PORT=x",
        ];
        let results = lines.map(|it| planned(it).unwrap_or_else(|failure| failure.message));
        expect![[r#"
            node, hark-data, 127.0.0.1:7070, 127.0.0.1:7946
            node, hark-data-3000, localhost:3000, 127.0.0.1:3876
            node, d, [::1]:7070, 127.0.0.1:7946
            node, hark-data-2, 0.0.0.0:2, 127.0.0.1:878
            --host 'http://a' is no host name or IP address; write it without a scheme, and give the port with --port
            node, hark-data-80, 192.0.2.1:80, 192.0.2.1:956, peers b:80..b:80
            node, hark-data, 192.0.2.1:7070, 192.0.2.1:7946
            peers: '7070' is a port without a host; write localhost:7070
            000, hark-data-5555, 127.0.0.1:5555, 127.0.0.1:6431, id 0, peers 127.0.0.1:5555..127.0.0.1:5562, founder
            111, hark-data-5562, 127.0.0.1:5562, 127.0.0.1:6438, id 7, peers 127.0.0.1:5555..127.0.0.1:5562
            111, hark-data-5562, 127.0.0.1:5562, 127.0.0.1:6438, id 7, peers a:1..a:1
            111, hark-data-5562, 127.0.0.1:5562, 127.0.0.1:6438, id 7
            100, hark-data-8001, 127.0.0.1:8001, 127.0.0.1:9001, id 100, as b:81
            b1, hark-data, 127.0.0.1:7070, 127.0.0.1:7946
            2, hark-data-3, 127.0.0.1:3, 127.0.0.1:879, id 2
            BROKER_HTTP_PORT 'x' is no port; write a number up to 65535"#]].assert_eq(&results.join("\n"));
    }
}

//! What a node prints when it has started.

use std::net::SocketAddr;
use std::path::PathBuf;

use files::data_directory::ADMIN_TOKEN;
use listener::Tls;
use model::NodeId;
use node::{Entry, Event, Node, NodePlan, local_url};
use serde::Serialize;
use terminal::advice;
use terminal::exit::{Exit, Outcome};
use terminal::output::{self, Format, Out};
use terminal::text::{ID_DIGITS_MIN, quoted};

use crate::plan::NODE_NAME_DEFAULT;

/// Enough of a cluster's identity to tell two apart.
const CLUSTER_DIGITS: usize = 8;

/// Where a node is, and what to type next.
#[derive(Debug, Serialize)]
pub(crate) struct Banner {
    /// Its name.
    node: String,
    /// The version it runs.
    version: String,
    /// The address it listens on.
    address: SocketAddr,
    /// Where a program on this machine finds it.
    http: String,
    /// Whether clients have to use TLS: `off`, `optional` or `required`.
    tls: String,
    /// Whether they have to log in, in the same words.
    login: String,
    /// Where its data is.
    data: PathBuf,
    /// `log` or `sqlite`.
    store: String,
    /// Whether its records are encrypted at rest.
    encrypted: bool,
    /// Its number among the nodes.
    id: u16,
    /// The cluster that it belongs to.
    cluster: String,
    /// How it came to its cluster.
    entry: Entry,
    /// How many nodes the cluster has, as far as this one knows yet.
    nodes: usize,
    /// Where other nodes reach it.
    peer: String,
    /// Whether connections between nodes are protected.
    protected: bool,
    /// The file with which clients can verify the node's certificate, if it is known.
    #[serde(skip)]
    authority: Option<PathBuf>,
}

impl Banner {
    /// The banner of a node whose start may not be registered yet: `entry`, `nodes` and `login` are only known afterwards.
    pub(crate) fn new(plan: &NodePlan, node: &Node) -> Self {
        let (own, member) = (&node.own, node.member);
        Self {
            node: plan.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            address: own.http,
            // A certificate is valid for the name. Without TLS, logins are sent only to an IP address of this machine.
            http: match plan.access.tls {
                Some(_) => plan.http.with_port(own.http.port()).local_url(true),
                None => local_url(own.http, false),
            },
            tls: Tls::mode(plan.access.tls.as_ref()).to_owned(),
            login: String::new(),
            data: std::path::absolute(&plan.data).unwrap_or_else(|_| plan.data.clone()),
            store: plan.engine.name().to_owned(),
            encrypted: plan.sealer.is_some(),
            id: member.raft_id.node().0,
            cluster: member.cluster.to_string(),
            entry: Entry::Resumed,
            nodes: 1,
            peer: own.addresses.peer.clone(),
            protected: plan.cluster.directory.is_some(),
            authority: plan.access.authority.clone(),
        }
    }

    /// Prints what the node is waiting for, or the banner once it is registered.
    pub(crate) fn report(&mut self, event: Event, format: Format) -> Outcome {
        match event {
            Event::Waiting(what) => {
                let http = &self.http;
                output::note(&format!(
                    "waiting for {what}; until then {http} only reads, and accepts messages for gossiped topics"
                ));
                Ok(())
            }
            Event::Registered {
                entry,
                nodes,
                login,
                warnings,
            } => {
                (self.entry, self.nodes, self.login) = (entry, nodes, login);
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
            let warning = advice::adapt(warning, &self.program());
            output::note(&format!("warning: {warning}"));
        }
        match out.flush() {
            // Standard output may be a file on the full disk on which the node is to serve.
            Err(failure) if failure.exit != Exit::Ok => {
                tracing::warn!(target: "node::banner", "{}", failure.message);
                Ok(())
            }
            written => written,
        }
    }

    /// For a person.
    fn text(&self) -> String {
        let encrypted = if self.encrypted {
            "encrypted"
        } else {
            "not encrypted"
        };
        // A name that nobody gave says nothing.
        let name = match self.node.as_str() {
            NODE_NAME_DEFAULT => String::new(),
            name => format!(", node {name}"),
        };
        let everywhere = if self.address.ip().is_unspecified() {
            "every address, from here "
        } else {
            ""
        };
        format!(
            "\
Hark {version}{name}
  listens on  {everywhere}{http}
  clients     HTTP and gRPC, TLS {tls}, login {login}
  data in     {data} ({store}, {encrypted})
  node        {id} ({binary}) of cluster {cluster}, {entry}
  peers       {peer} ({protected})

{advice}Try it from another terminal:
  publish     {curl} {publish} -d '{{\"topic\":\"hello\",\"message\":\"world\"}}'
  follow      {curl} -N '{http}/topics/hello/stream?from=earliest'
  look        {curl} {status}",
            tls = self.tls,
            login = self.login,
            advice = self.advice(),
            curl = self.curl(),
            publish = quoted(&format!("{}/publish", self.http)),
            status = quoted(&format!("{}/status", self.http)),
            version = self.version,
            http = self.http,
            data = self.data.display(),
            store = self.store,
            id = self.id,
            binary = NodeId(self.id).binary(ID_DIGITS_MIN),
            cluster = self.cluster.get(..CLUSTER_DIGITS).unwrap_or(&self.cluster),
            entry = self.entry_text(),
            peer = self.peer,
            protected = if self.protected {
                "TLS and cluster key"
            } else {
                "not protected: this machine only"
            },
        )
    }

    /// How to get in, where that takes a login.
    fn advice(&self) -> String {
        if self.login != "required" {
            return String::new();
        }
        let token = quoted(&self.data.join(ADMIN_TOKEN).to_string_lossy());
        format!(
            "On this machine you can always add a user:\n  {} user add NAME --admin --token-file {token}\n\n",
            self.program()
        )
    }

    /// Returns the beginning of a command that reaches this node.
    fn program(&self) -> String {
        let server = advice::option("server", &self.http);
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
        let user = if self.login == "required" {
            " -u NAME"
        } else {
            ""
        };
        format!("curl{ca}{user}")
    }

    fn entry_text(&self) -> String {
        let nodes = match self.nodes {
            0 | 1 => "alone".to_owned(),
            nodes => format!("{nodes} nodes"),
        };
        let entry = match self.entry {
            Entry::Founded => "founded now",
            Entry::Joined => "joined now",
            Entry::Resumed => "as before",
        };
        format!("{entry}, {nodes}")
    }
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
            tls: "off".to_owned(),
            login: "off".to_owned(),
            data: "/data".into(),
            store: "log".to_owned(),
            encrypted: false,
            id: 3,
            cluster: "0123456789abcdef0123456789abcdef".to_owned(),
            entry: Entry::Founded,
            nodes: 1,
            peer: "127.0.0.1:7946".to_owned(),
            protected: false,
            authority: None,
        }
    }

    #[test]
    fn it_reads_well() {
        expect![[r#"
            Hark 1.2.3
              listens on  http://127.0.0.1:7070
              clients     HTTP and gRPC, TLS off, login off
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

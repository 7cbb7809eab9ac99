//! `hark node add`: prints the commands that start another node of this cluster.
//!
//! The cluster is not changed. A node registers when it starts, so the suggested id is free now but not reserved.

mod settings;

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::Args;
use hark_client::Request;
use http_api::{ClusterAnswer, PeerAddress, StatusAnswer};
use model::{NodeId, Site};
use peer::pki::CertHolder;
use serde::Serialize;
use terminal::advice::option;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::text::joined;

use self::settings::SharedSettings;
use super::invite::{AUTHORITY_DIR, find_authority};

const HOST: &str = "HOST";
/// Maximum number of addresses in `--peers`. One reachable peer is enough to join.
const PEERS_MAX: usize = 5;

#[derive(Debug, Default, Args)]
pub(crate) struct AddArgs {
    /// Let the cluster choose an id that begins with these binary digits, as in 01xx [default: the
    /// lowest free id].
    #[arg(long, env = "HARK_NODE_ADD_SITE", value_name = "PREFIX")]
    site: Option<Site>,
    /// Host name or address of the new node [default: HOST, to be filled in].
    #[arg(long, env = "HARK_NODE_ADD_HOST", value_name = "HOST")]
    host: Option<String>,
    /// Failure domain of the new node, such as its rack.
    #[arg(long, env = "HARK_NODE_ADD_RACK", value_name = "NAME")]
    rack: Option<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Plan {
    /// The suggested id, or `None` if the cluster chooses one within a site.
    id: Option<u16>,
    /// Always false: this command does not change the cluster.
    changed: bool,
    /// The `hark init` command, if the new node needs a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    init: Option<String>,
    serve: String,
    /// Instructions to reconfigure the existing nodes before the new node can join.
    #[serde(skip_serializing_if = "Option::is_none")]
    first: Option<&'static str>,
    /// The directory that `init` creates, if it must be copied to another machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    copy: Option<PathBuf>,
    /// Whether `init` must run on another machine, because this one lacks the key of the certificate authority.
    #[serde(skip)]
    needs_authority: bool,
    /// Options for client TLS that only the operator can fill in.
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<&'static str>,
    /// Files and settings that the operator must provide.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// The configuration of the responding node, which the new one copies.
#[derive(Debug, Default)]
struct ConfigTemplate {
    has_certificates: bool,
    /// The directory on this machine that holds the private key of the cluster's certificate authority.
    authority: Option<PathBuf>,
    /// The options with which the answering node serves TLS to clients.
    client_tls: Option<&'static str>,
    shared: SharedSettings,
}

impl ConfigTemplate {
    fn of(status: &StatusAnswer) -> Self {
        Self {
            has_certificates: status.cluster_dir.is_some(),
            authority: find_authority(None, status),
            client_tls: match status.tls.as_deref() {
                Some("required") => Some("--tls-cert FILE --tls-key FILE --tls-only"),
                Some("optional") => Some("--tls-cert FILE --tls-key FILE"),
                _ => None,
            },
            shared: SharedSettings(status.shared_settings.clone()),
        }
    }
}

/// Instructions for a loopback-only cluster without certificates that gets a node on another machine.
const OPEN_FIRST: &str = "The nodes that run now can be reached from their own machine only. Give them certificates first, \
     and\nstart them again with --cluster-dir, --peer-address 0.0.0.0:7946 and --advertise.";

/// Like [`OPEN_FIRST`], for a cluster that already has certificates.
const OPEN_PORTS_FIRST: &str = "The nodes that run now can be reached from their own machine only. Start them again with\n\
     --peer-address 0.0.0.0:7946 and --advertise.";

pub(super) async fn run(args: &AddArgs, mut context: Context) -> Outcome {
    let status: StatusAnswer = context.client.call(&Request::get(&["status"])).await?;
    let plan = plan(args, &status.cluster, &ConfigTemplate::of(&status))?;
    context.out.show_text(&plan, || plan.text())
}

fn plan(args: &AddArgs, cluster: &ClusterAnswer, template: &ConfigTemplate) -> Outcome<Plan> {
    let full = || {
        Failure::refused(
            "the cluster has no free id left; `hark node replace` frees that of a lost node",
        )
    };
    let id = match args.site {
        Some(_) => None,
        None => Some(NodeId(cluster.free_id.ok_or_else(full)?)),
    };

    let all_here = cluster.nodes.iter().all(|node| is_loopback(&node.peer));
    let is_local = all_here && args.host.as_deref().is_none_or(is_loopback);
    let authority = template.authority.as_deref();
    let dir = authority.unwrap_or_else(|| Path::new(AUTHORITY_DIR));
    let init = (template.has_certificates || !is_local).then(|| {
        let whom = id.map_or_else(
            || "--any".to_owned(),
            |id| format!("--ids {}", id.argument()),
        );
        let dir = option("dir", &dir.to_string_lossy());
        format!("hark init{dir} {whom} --if-missing")
    });

    let name = id.map_or(CertHolder::Any, CertHolder::Node).dir_name();
    let made = dir.join(&name);
    let cluster_dir = if is_local { &made } else { Path::new(&name) };
    let cluster_dir = init.is_some().then_some(cluster_dir);

    Ok(Plan {
        id: id.map(|id| id.0),
        changed: false,
        serve: serve(args, cluster, id, is_local, cluster_dir) + &template.shared.options(),
        first: (all_here && !is_local).then_some(if template.has_certificates {
            OPEN_PORTS_FIRST
        } else {
            OPEN_FIRST
        }),
        copy: (!is_local).then_some(made),
        needs_authority: init.is_some() && authority.is_none(),
        tls: template.client_tls,
        notes: template.shared.notes(args, cluster, is_local),
        init,
    })
}

fn serve(
    args: &AddArgs,
    cluster: &ClusterAnswer,
    id: Option<NodeId>,
    is_local: bool,
    cluster_dir: Option<&Path>,
) -> String {
    let mut line = "hark serve".to_owned();
    line.extend(id.map(|id| format!(" --id {}", id.argument())));
    line.extend(args.site.map(|site| format!(" --site {site}")));
    let name = id.map_or_else(|| "new".to_owned(), |id| id.to_string());
    line += &format!(" --data hark-data-{name}");
    if is_local {
        let any_port = PeerAddress::new(args.host.as_deref().unwrap_or("127.0.0.1"), 0);
        let any_port = any_port.map_or_else(|| "127.0.0.1:0".to_owned(), |it| it.to_string());
        line += &(option("http", &any_port) + &option("peer-address", &any_port));
    } else {
        line += " --http 0.0.0.0:7070 --peer-address 0.0.0.0:7946";
        line += &option("advertise", args.host.as_deref().unwrap_or(HOST));
    }
    line.extend(cluster_dir.map(|dir| option("cluster-dir", &dir.to_string_lossy())));
    line += &option("peers", &peers(cluster));
    line.extend(args.rack.as_ref().map(|rack| option("rack", rack)));
    line
}

fn peers(cluster: &ClusterAnswer) -> String {
    let known = || {
        cluster
            .nodes
            .iter()
            .filter(|node| !node.peer.is_empty() && node.edge.is_none())
    };
    let has_alive = known().any(|node| node.liveness == "alive");
    let best = known().filter(|node| !has_alive || node.liveness == "alive");
    joined(best.map(|node| &node.peer).take(PEERS_MAX), ",")
}

fn is_loopback(peer: &str) -> bool {
    let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
    let ip = peer.parse().map(|address: SocketAddr| address.ip());
    match ip.or_else(|_| peer.parse()) {
        Ok(ip) => is_loopback(ip),
        Err(_) => peer.is_empty() || peer == "localhost" || peer.starts_with("localhost:"),
    }
}

impl Plan {
    fn text(&self) -> String {
        let who = match self.id {
            Some(id) => format!("Node {id} is free. "),
            None => String::new(),
        };
        let mut text = format!("{who}Nothing has changed yet: the node joins when it starts.\n");
        text.extend(self.first.map(|first| format!("\n{first}\n")));

        if let Some(init) = &self.init {
            text += if self.needs_authority {
                "\nCreate its certificate on the machine that has the cluster's ca.key, and pass that directory as --dir:"
            } else {
                "\nCreate its certificate:"
            };
            text += &format!("\n  {init}\n");
        }

        text += &match &self.copy {
            Some(dir) => format!(
                "\nCopy {} to the new machine, and start the node beside it:",
                dir.display()
            ),
            None => "\nStart it with:".to_owned(),
        };
        text += &format!("\n  {}\n", self.serve);

        // The TLS options normally come from the shared settings. Earlier releases report none, so print a hint if the
        // command lacks them.
        let tls = self.tls.filter(|_| !self.serve.contains(" --tls-cert"));
        text.extend(
            tls.map(|tls| format!("To serve clients over TLS like this cluster, add {tls}.\n")),
        );

        text.extend(self.notes.iter().map(|note| format!("{note}\n")));
        text + "\nReplicas move to the new node automatically."
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http_api::NodeAnswer;
    use terminal::exit::Exit;

    use super::*;
    use crate::cli::printed::{assert_works, commands};
    use crate::commands::node::testing;

    fn node(id: u16, peer: &str, liveness: &'static str) -> NodeAnswer {
        NodeAnswer {
            peer: peer.to_owned(),
            liveness: liveness.into(),
            ..testing::node(id)
        }
    }

    fn plan(args: &AddArgs, free_id: Option<u16>, nodes: Vec<NodeAnswer>) -> Outcome<Plan> {
        let mut cluster = testing::cluster(nodes);
        cluster.free_id = free_id;
        super::plan(args, &cluster, &ConfigTemplate::default())
    }

    #[test]
    fn a_node_added_to_a_loopback_cluster_is_started_on_free_ports() {
        let nodes = vec![
            node(0, "127.0.0.1:1", "alive"),
            node(1, "127.0.0.1:2", "down"),
            node(2, "[::1]:3", "alive"),
        ];
        let plan = plan(&AddArgs::default(), Some(3), nodes).unwrap();
        expect![[r#"
            Node 3 is free. Nothing has changed yet: the node joins when it starts.

            Start it with:
              hark serve --id 3 --data hark-data-3 --http 127.0.0.1:0 --peer-address 127.0.0.1:0 --peers '127.0.0.1:1,[::1]:3'

            Replicas move to the new node automatically."#]]
        .assert_eq(&plan.text());
        commands(&plan.text()).into_iter().for_each(assert_works);
    }

    #[test]
    fn a_node_added_on_another_machine_needs_a_certificate_and_a_host_name() {
        let nodes = vec![node(0, "a.example:7946", "down")];
        let args = AddArgs {
            rack: Some("it's b".to_owned()),
            ..AddArgs::default()
        };
        let plan = plan(&args, Some(100), nodes).unwrap();
        expect![[r#"
            Node 100 is free. Nothing has changed yet: the node joins when it starts.

            Create its certificate on the machine that has the cluster's ca.key, and pass that directory as --dir:
              hark init --dir hark-cluster --ids 0d100 --if-missing

            Copy hark-cluster/node-100 to the new machine, and start the node beside it:
              hark serve --id 0d100 --data hark-data-100 --http 0.0.0.0:7070 --peer-address 0.0.0.0:7946 --advertise HOST --cluster-dir node-100 --peers a.example:7946 --rack 'it'\''s b'

            Replicas move to the new node automatically."#]]
        .assert_eq(&plan.text());
        commands(&plan.text()).into_iter().for_each(assert_works);
    }

    #[test]
    fn a_loopback_cluster_must_become_reachable_before_another_host_joins() {
        let nodes = || vec![node(0, "127.0.0.1:7946", "alive")];
        let elsewhere = |host: &str| AddArgs {
            host: Some(host.to_owned()),
            ..AddArgs::default()
        };
        let there = plan(&elsewhere("10.0.0.9"), Some(1), nodes()).unwrap();
        assert!(there.serve.contains("--advertise 10.0.0.9"), "{there:?}");
        assert_eq!(there.first, Some(OPEN_FIRST));
        let here = plan(&elsewhere("127.0.0.4"), Some(1), nodes()).unwrap();
        assert!(here.serve.contains("--http 127.0.0.4:0"), "{here:?}");
        assert_eq!((here.first, here.init), (None, None));
    }

    #[test]
    fn with_a_site_the_cluster_chooses_the_node_id() {
        let args = AddArgs {
            site: "01xx".parse().ok(),
            host: Some("b.example".to_owned()),
            ..AddArgs::default()
        };
        let nodes = vec![node(4, "a.example:7946", "alive")];
        let plan = plan(&args, None, nodes).unwrap();
        assert_eq!(plan.id, None);
        assert_eq!(
            plan.init.as_deref(),
            Some("hark init --dir hark-cluster --any --if-missing")
        );
        assert!(plan.serve.contains("--site 1xx"), "{plan:?}");
        assert!(plan.serve.contains("--advertise b.example"), "{plan:?}");
    }

    #[test]
    fn adding_a_node_is_refused_if_no_id_is_free() {
        let failure = plan(&AddArgs::default(), None, Vec::new()).unwrap_err();
        assert_eq!(failure.exit, Exit::Refused);
    }
}

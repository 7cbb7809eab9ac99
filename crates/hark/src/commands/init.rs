//! `hark init`: creates the certificate authority, the cluster key and certificates for nodes, servers and users.

mod shared_invitation;

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;
use model::NodeId;
use peer::SecurityError;
use peer::pki::{self, CertHolder, ClientPortHolder, IssuedCertificates};
use serde_json::json;
use terminal::exit::{Failure, Outcome};
use terminal::list::{self, List};
use terminal::output::{self, Out};
use terminal::text::quoted;
use user_input::settings::Settings;

const NODES_MAX: u16 = 1024;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("whom"))]
pub(crate) struct InitArgs {
    /// Output directory; if it has a certificate authority already, that one signs the new certificates.
    #[arg(
        long,
        env = "HARK_INIT_DIR",
        value_name = "DIR",
        default_value = "hark-cluster"
    )]
    pub dir: PathBuf,
    /// Certificates for the nodes 0 to N-1.
    #[arg(long, env = "HARK_INIT_NODES", value_name = "N", group = "whom",
          value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    pub nodes: Option<u16>,
    /// Certificates for the nodes with these ids, decimal or binary.
    #[arg(
        long,
        env = "HARK_INIT_IDS",
        value_name = "ID,…",
        value_delimiter = ',',
        group = "whom"
    )]
    pub ids: Vec<NodeId>,
    /// One certificate that is valid for every id, for nodes whose id the cluster chooses.
    #[arg(long, env = "HARK_INIT_ANY", group = "whom")]
    pub any: bool,
    /// Make the certificates of --ids valid only for edge nodes, and withhold the cluster key from them.
    #[arg(long, env = "HARK_INIT_EDGE", value_parser = BoolishValueParser::new(),
          requires = "ids", conflicts_with_all = ["nodes", "any"])]
    pub edge: bool,
    /// One certificate for --tls-cert, valid for these host names or addresses and for loopback,
    /// for 790 days.
    #[arg(
        long,
        env = "HARK_INIT_HOSTS",
        value_name = "HOST",
        value_delimiter = ',',
        num_args = 1..
    )]
    pub hosts: Vec<List<String>>,
    /// Client certificates with which these users log in.
    #[arg(
        long,
        env = "HARK_INIT_USERS",
        value_name = "NAME,…",
        value_delimiter = ','
    )]
    pub users: Vec<String>,
    /// Skip certificates that already exist, instead of failing.
    #[arg(long, env = "HARK_INIT_IF_MISSING", value_parser = BoolishValueParser::new())]
    pub if_missing: bool,
    /// Renew the certificate of --hosts. Keeps its key and host names, and adds any new names.
    #[arg(long, env = "HARK_INIT_RENEW", value_parser = BoolishValueParser::new())]
    pub renew: bool,
}

pub(crate) fn run(args: InitArgs, settings: &Settings) -> Outcome {
    if args.renew {
        return renew(&args, settings);
    }

    let mut holders = args.holders()?;
    if holders.is_empty() && args.hosts.is_empty() && args.users.is_empty() {
        return shared_invitation::write(&args, settings);
    }

    let sides = args.sides()?;
    if args.if_missing {
        holders.retain(|holder| !args.dir.join(holder.dir_name()).exists());
    }

    let made = pki::make(&args.dir, &holders).map_err(refused)?;
    if !sides.is_empty() {
        pki::make_for_clients(&args.dir, &sides).map_err(refused)?;
    }
    if let Some(open) = made.is_open {
        output::note(&format!("warning: {}: {open}", args.dir.display()));
    }

    let answer = json!({
        "dir": args.dir.to_string_lossy(),
        "authority_is_new": made.authority_is_new,
        "for_clients": Vec::from_iter(sides.iter().map(|(_, path)| path.to_string_lossy())),
        "nodes": Vec::from_iter(made.nodes.iter().map(|(_, path)| path.to_string_lossy())),
    });
    Out::new(settings.format)?.show_text(&answer, || {
        if holders.is_empty() && sides.is_empty() {
            format!("{} has all these certificates.", args.dir.display())
        } else {
            text(&args.dir, &made, &sides)
        }
    })
}

fn renew(args: &InitArgs, settings: &Settings) -> Outcome {
    let has_others = !args.holders()?.is_empty() || !args.users.is_empty() || args.if_missing;
    if has_others || args.hosts.is_empty() {
        return Err(Failure::usage(
            "--renew takes only --hosts and --dir; certificates of nodes and users are valid for 20 years. To replace one, \
             move its directory away and omit --renew",
        ));
    }
    let certificate =
        pki::renew_server(&args.dir, &list::elements(&args.hosts)).map_err(refused)?;
    let text = format!(
        "Renewed {}.\nCopy it over the --tls-cert of each node. The key is unchanged, and no restart is needed.",
        certificate.display()
    );
    let dir = args.dir.to_string_lossy();
    let renewed = certificate.to_string_lossy();
    let answer = json!({ "dir": dir, "renewed": renewed });
    Out::new(settings.format)?.show_text(&answer, || text)
}

impl InitArgs {
    fn sides(&self) -> Outcome<Vec<(ClientPortHolder, PathBuf)>> {
        let mut sides = Vec::<(ClientPortHolder, PathBuf)>::new();
        let hosts = list::elements(&self.hosts);
        if hosts.is_empty() && !self.hosts.is_empty() {
            return Err(Failure::usage("--hosts names no host; write --hosts HOST"));
        }
        let server = (!hosts.is_empty()).then_some(ClientPortHolder::Server(hosts));
        for name in &self.users {
            login::check_user_name(name).map_err(|why| Failure::usage(why.0))?;
        }
        let users = self.users.iter().cloned().map(ClientPortHolder::User);
        for side in server.into_iter().chain(users) {
            let path = match side.place(&self.dir) {
                Ok(path) => path,
                Err(SecurityError::Exists(_)) if self.if_missing => continue,
                Err(SecurityError::Making(why)) => return Err(Failure::usage(why)),
                Err(error) => return Err(refused(error)),
            };
            if sides.iter().any(|(_, other)| *other == path) {
                return Err(Failure::usage("--users lists a user twice"));
            }
            sides.push((side, path));
        }
        Ok(sides)
    }

    fn holders(&self) -> Outcome<Vec<CertHolder>> {
        if self.any {
            return Ok(vec![CertHolder::Any]);
        }
        let counted = (0..self.nodes.unwrap_or(0)).map(NodeId);
        let mut ids: Vec<NodeId> = counted.chain(self.ids.iter().copied()).collect();
        let asked = ids.len();
        ids.sort_unstable();
        ids.dedup();
        if ids.len() < asked {
            return Err(Failure::usage("--ids lists an id twice"));
        }
        if ids.len() > usize::from(NODES_MAX) {
            let why = format!("--ids takes at most {NODES_MAX} ids");
            return Err(Failure::usage(why));
        }
        let holder = if self.edge {
            CertHolder::Edge
        } else {
            CertHolder::Node
        };
        Ok(ids.into_iter().map(holder).collect())
    }
}

fn refused(error: SecurityError) -> Failure {
    match error {
        error @ SecurityError::Exists(_) => Failure::refused(format!(
            "{error}; add --if-missing to skip it, or move it away to get a new one"
        )),
        error => Failure::failed(error.to_string()),
    }
}

fn text(
    dir: &std::path::Path,
    made: &IssuedCertificates,
    sides: &[(ClientPortHolder, PathBuf)],
) -> String {
    let authority = if made.authority_is_new {
        "A new authority and cluster key are in"
    } else {
        "Signed by the authority in"
    };
    let mut text = format!("{authority} {}.\n", dir.display());

    if !made.nodes.is_empty() {
        text.push_str("\nCopy to each node its own directory, and nothing else:\n");
    }
    for (holder, path) in &made.nodes {
        let (whose, id) = match holder {
            CertHolder::Node(id) | CertHolder::Edge(id) => {
                (format!("node {id}"), format!(" --id {}", id.argument()))
            }
            CertHolder::Any => ("any node".to_owned(), String::new()),
        };
        let role = match holder {
            CertHolder::Edge(_) => "--edge",
            CertHolder::Node(_) | CertHolder::Any => "--peer-address 0.0.0.0:7946",
        };
        text.push_str(&format!(
            "  {:<9} {}\n            hark serve{id} --cluster-dir {} --http 0.0.0.0:7070 \
             {role} --advertise HOST --peers HOST,…\n",
            whose,
            path.display(),
            quoted(&path.to_string_lossy()),
        ));
    }

    if !made.nodes.is_empty() {
        text.push_str(
            "\n--advertise names the node itself, and --peers all nodes. Until the cluster has a user, everyone who \
             reaches\nthe address of --http can read and delete everything.\n",
        );
    }

    for (side, path) in sides {
        text.push_str(&usage(side, path));
    }
    text + "\nKeep ca.key offline: anyone who has it can add nodes to this cluster, and issue certificates for users."
}

fn usage(side: &ClientPortHolder, dir: &std::path::Path) -> String {
    let file = |name: String| quoted(&dir.join(name).to_string_lossy());
    let [certificate, key] = ["crt", "key"].map(|end| file(format!("{}.{end}", side.stem())));
    let ca = file("ca.crt".to_owned());
    match side {
        ClientPortHolder::Server(_) => format!(
            "\nTLS for clients; give them ca.crt:\n  hark serve --tls-cert {certificate} --tls-key {key} \
             --tls-client-ca {ca}\n  hark --ca {ca} status\n\
             The certificate is valid for 790 days; --renew renews it.\n"
        ),
        ClientPortHolder::User(name) => format!(
            "\nUser {name} logs in with:\n  hark --ca {ca} --client-cert {certificate} --client-key {key} user list\n"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::printed::{assert_works, commands};

    #[test]
    fn each_printed_command_starts_the_right_node() {
        let ids = (0..=300).map(NodeId);
        let made = IssuedCertificates {
            authority_is_new: true,
            nodes: ids
                .clone()
                .map(|id| (CertHolder::Node(id), PathBuf::from(format!("my d/{id}"))))
                .collect(),
            is_open: None,
        };
        let text = text(std::path::Path::new("d"), &made, &[]);
        let words: Vec<&str> = text.split_whitespace().collect();
        let typed = words.windows(2).filter(|pair| pair[0] == "--id");
        let typed: Vec<NodeId> = typed.map(|pair| pair[1].parse().unwrap()).collect();
        assert!(typed.into_iter().eq(ids));
        assert!(text.contains("hark serve --id 0d100 "), "{text}");
        let commands = commands(&text);
        assert_eq!(commands.len(), 301);
        commands.into_iter().for_each(assert_works);
        assert!(!text.contains("127.0.0.1"), "others must reach it");
    }
}

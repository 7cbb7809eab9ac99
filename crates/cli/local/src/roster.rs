//! Which nodes a local cluster has, and which processes run them.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use files::data_directory::is_data_directory;
use harness::{Detached, Node, Program, Signal};
use model::NodeId;
use serde::{Deserialize, Serialize};
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output::note;
use terminal::text::{counted, quoted};

use super::{DIR_DEFAULT, variables};

/// The file in the cluster's directory.
const FILE: &str = "local.json";
/// Nodes of a cluster that does not say.
const NODES_DEFAULT: u16 = 3;
/// More would not run well on one machine.
const NODES_MAX: u16 = 64;
/// HTTP port of the first node when nobody says.
const BASE_PORT_DEFAULT: u16 = 7070;
/// From a node's HTTP port to its port for other nodes: 7070 and 7946.
const PEER_PORT_STEP: u16 = 876;

/// The nodes of a local cluster, as its file has them.
#[derive(Debug)]
pub struct Roster {
    dir: PathBuf,
    /// The same directory as it was named on the command line.
    named: PathBuf,
    content: Content,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    nodes: Vec<LocalNode>,
    /// Options for `hark serve` of every node.
    serve: Vec<String>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LocalNode {
    id: u16,
    /// Where clients reach it.
    pub http: SocketAddr,
    /// Where other nodes do.
    pub(crate) peer: SocketAddr,
    /// Its data directory, within that of the cluster.
    pub(crate) data: PathBuf,
    /// Who runs it.
    process: Option<Detached>,
    /// It was removed from the cluster, and only its data is still here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
    /// The names of the variables of its last start. Their values may be secrets, and are not stored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    variables: Vec<String>,
}

impl Roster {
    /// The cluster in this directory.
    pub fn open(dir: &Path) -> Outcome<Self> {
        Self::read(dir)?.ok_or_else(|| {
            Failure::new(
                Exit::NotFound,
                format!(
                    "there is no local cluster in {}; start one with `{}`, or name another --dir",
                    dir.display(),
                    command(dir, "up")
                ),
            )
        })
    }

    /// The cluster in this directory, or a new one. What is there already cannot be given another shape.
    pub fn open_or_make(
        dir: &Path,
        nodes: Option<u16>,
        base_port: Option<u16>,
        serve: Vec<String>,
    ) -> Outcome<Self> {
        if let Some(mut roster) = Self::read(dir)? {
            roster.check_same(nodes, base_port)?;
            if !serve.is_empty() {
                roster.content.serve = serve;
            }
            return Ok(roster);
        }
        check_no_node(dir)?;
        let nodes = nodes.unwrap_or(NODES_DEFAULT);
        let content = Content {
            nodes: layout(nodes, base_port.unwrap_or(BASE_PORT_DEFAULT))?,
            serve,
        };
        let mut nodes = content.nodes.iter();
        nodes.try_for_each(|node| node.check_ports("choose other ports with --base-port"))?;
        fs::create_dir_all(dir).while_doing(format_args!("make {}", dir.display()))?;
        let roster = Self::at(dir, content)?;
        roster.write()?;
        Ok(roster)
    }

    /// All nodes of the cluster, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &LocalNode> {
        self.content.nodes.iter().filter(|node| !node.removed)
    }

    /// One node.
    pub fn node(&self, id: NodeId) -> Outcome<&LocalNode> {
        self.nodes()
            .find(|node| node.id() == id)
            .ok_or_else(|| self.unknown(id))
    }

    /// A command of `hark local` for this cluster, as a person types it.
    pub fn command(&self, what: &str) -> String {
        command(&self.named, what)
    }

    /// What a node has said outside of its log: why it did not start, for example.
    pub(crate) fn says(&self, node: &LocalNode) -> PathBuf {
        self.dir.join(format!("{}.out", node.data.display()))
    }

    /// The directory of a node.
    pub(crate) fn data(&self, node: &LocalNode) -> PathBuf {
        self.dir.join(&node.data)
    }

    /// Starts one node, and remembers its process.
    pub fn start(&mut self, id: NodeId) -> Outcome {
        let node = self.node(id)?;
        let mut program = Program::current()?;
        let inherited = variables::inherited();
        node.warn_of_missing(&inherited);
        program.variables = inherited.iter().map(Into::into).collect();
        let peers: Vec<String> = self.nodes().map(|node| node.peer.to_string()).collect();
        let mut serve = Node::new(program, &self.data(node), node.http, node.peer)?;
        serve.join(node.id.into(), &peers.join(","));
        serve.options(&self.content.serve);
        let process = Detached::start(&mut serve.command(), &self.says(node))?;
        if let Some(node) = self.content.nodes.iter_mut().find(|node| node.id() == id) {
            node.variables = inherited;
        }
        self.set_process(id, Some(process))
    }

    /// A node has ended.
    pub fn forget_process(&mut self, id: NodeId) -> Outcome {
        self.set_process(id, None)
    }

    /// A node was removed from the cluster: it is not started any more.
    pub(crate) fn leave_out(&mut self, id: NodeId) -> Outcome {
        let nodes = self.content.nodes.iter_mut();
        for node in nodes.filter(|node| node.id() == id) {
            (node.removed, node.process) = (true, None);
        }
        self.write()
    }

    /// Removes what the nodes wrote, and the file that names them: nothing else that may lie there.
    pub(crate) fn wipe(self) -> Outcome {
        for node in &self.content.nodes {
            absent_is_fine(fs::remove_dir_all(self.data(node)))?;
            absent_is_fine(fs::remove_file(self.says(node)))?;
        }
        absent_is_fine(fs::remove_file(self.dir.join(FILE)))?;
        // Only if nothing else is in it.
        drop(fs::remove_dir(&self.dir));
        Ok(())
    }

    fn read(dir: &Path) -> Outcome<Option<Self>> {
        let path = dir.join(FILE);
        // A power cut may have emptied the file of an earlier release: then the cluster is made again around its data.
        let text = files::durable::read_unless_empty(&path);
        let Some(text) = text.while_doing(format_args!("read {}", path.display()))? else {
            return Ok(None);
        };
        let content = serde_json::from_slice(&text)
            .map_err(|error| Failure::config(format!("{}: {error}", path.display())))?;
        Self::at(dir, content).map(Some)
    }

    fn at(named: &Path, content: Content) -> Outcome<Self> {
        Ok(Self {
            dir: std::path::absolute(named).while_doing("find the directory")?,
            named: named.to_owned(),
            content,
        })
    }

    /// The file is complete or as it was.
    fn write(&self) -> Outcome {
        let text = serde_json::to_string_pretty(&self.content).while_doing("write JSON")?;
        let path = self.dir.join(FILE);
        files::durable::replace(&path, text.as_bytes(), 0o666)
            .while_doing(format_args!("write {}", path.display()))
    }

    fn set_process(&mut self, id: NodeId, process: Option<Detached>) -> Outcome {
        let unknown = self.unknown(id);
        let node = self.content.nodes.iter_mut().find(|node| node.id() == id);
        node.ok_or(unknown)?.process = process;
        self.write()
    }

    fn unknown(&self, id: NodeId) -> Failure {
        let known: Vec<String> = self.nodes().map(|node| node.id.to_string()).collect();
        Failure::new(
            Exit::NotFound,
            format!(
                "the local cluster has no node {id}; it has {}",
                known.join(", ")
            ),
        )
    }

    fn check_same(&self, nodes: Option<u16>, base_port: Option<u16>) -> Outcome {
        let (count, made) = (self.nodes().count(), self.content.nodes.len());
        let base = self.content.nodes.first().map(|node| node.http.port());
        // The command that made it may be repeated after a node was removed.
        let other_count = nodes.is_some_and(|nodes| ![count, made].contains(&nodes.into()));
        let other_port = base_port.is_some() && base_port != base;
        if other_count || other_port {
            return Err(Failure::new(
                Exit::Refused,
                format!(
                    "{} holds a cluster of {} from port {} on; use another --dir, or remove it with `{}`",
                    self.dir.display(),
                    counted(count as u64, "node"),
                    base.unwrap_or_default(),
                    self.command("down --wipe --yes")
                ),
            ));
        }
        Ok(())
    }
}

impl LocalNode {
    /// Its number.
    pub const fn id(&self) -> NodeId {
        NodeId(self.id)
    }

    /// Names the variables that its last start had and this one lacks.
    fn warn_of_missing(&self, variables: &[String]) {
        let mut missing = self.variables.clone();
        missing.retain(|name| !variables.contains(name));
        if !missing.is_empty() {
            let (id, missing) = (self.id(), missing.join(", "));
            note(&format!(
                "hark: node {id} starts without {missing}, which its last start had"
            ));
        }
    }

    /// Refuses to start it where something else listens.
    pub(crate) fn check_ports(&self, or: &str) -> Outcome {
        let is_used = |address: &&SocketAddr| {
            let bound = TcpListener::bind(**address);
            bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        };
        match [&self.http, &self.peer].into_iter().find(is_used) {
            Some(address) => Err(Failure::new(
                Exit::Refused,
                format!("{address} is in use: stop what listens there, or {or}"),
            )),
            None => Ok(()),
        }
    }

    /// The number of its process, while that runs.
    pub(crate) fn pid(&self) -> Option<i32> {
        let process = self.process.as_ref()?;
        process.is_running().then(|| process.pid())
    }

    /// Whether its process is there.
    pub fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(Detached::is_running)
    }

    /// Tells its process.
    pub fn signal(&self, signal: Signal) -> Outcome {
        self.process.as_ref().map_or(Ok(()), |it| it.signal(signal))
    }

    /// Waits for the end of its process; false when the time was not enough.
    pub fn ended_within(&self, patience: Duration) -> bool {
        self.process
            .as_ref()
            .is_none_or(|process| process.ended_within(patience))
    }
}

/// Nodes with ids from 0 and ports side by side, all on this machine.
fn layout(nodes: u16, base_port: u16) -> Outcome<Vec<LocalNode>> {
    if !(1..=NODES_MAX).contains(&nodes) {
        return Err(Failure::usage(format!(
            "--nodes {nodes}: a local cluster has 1 to {NODES_MAX}"
        )));
    }
    let highest = base_port.checked_add(PEER_PORT_STEP + nodes);
    if base_port == 0 || highest.is_none() || nodes > PEER_PORT_STEP {
        return Err(Failure::usage(format!(
            "--base-port {base_port}: {nodes} nodes need the ports from there on, and those {PEER_PORT_STEP} above"
        )));
    }
    let local = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let node = |id: u16| LocalNode {
        id,
        http: local(base_port + id),
        peer: local(base_port + PEER_PORT_STEP + id),
        data: PathBuf::from(format!("node-{id}")),
        process: None,
        removed: false,
        variables: Vec::new(),
    };
    Ok((0..nodes).map(node).collect())
}

/// A command of `hark local` for the cluster in this directory.
fn command(dir: &Path, what: &str) -> String {
    if dir == Path::new(DIR_DEFAULT) {
        return format!("hark local {what}");
    }
    format!("hark local {what} --dir {}", quoted(&dir.to_string_lossy()))
}

/// The nodes of a cluster lie side by side, and not in the directory of another node.
fn check_no_node(dir: &Path) -> Outcome {
    if !is_data_directory(dir) {
        return Ok(());
    }
    let why = format!(
        "{} is the data directory of a node; name another --dir for the local cluster",
        dir.display()
    );
    Err(Failure::new(Exit::Refused, why))
}

fn absent_is_fine(done: io::Result<()>) -> Outcome {
    match done {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).while_doing("remove the local cluster")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_stand_side_by_side() {
        let nodes = layout(3, 7070).unwrap();
        assert_eq!(nodes[2].http.to_string(), "127.0.0.1:7072");
        assert_eq!(nodes[0].peer.to_string(), "127.0.0.1:7946");
        for (nodes, port) in [(0, 7070), (65, 7070), (3, 0), (3, 65_000)] {
            assert_eq!(layout(nodes, port).unwrap_err().exit, Exit::Usage);
        }
    }

    #[test]
    fn a_cluster_keeps_its_shape() {
        let dir = tempfile::tempdir().unwrap();
        let make = |nodes, port| Roster::open_or_make(dir.path(), nodes, port, Vec::new());
        assert_eq!(Roster::open(dir.path()).unwrap_err().exit, Exit::NotFound);
        let made = make(Some(2), Some(9000)).unwrap();
        let again = make(None, None).unwrap();
        assert_eq!(made.content, again.content);
        fs::write(dir.path().join(FILE), "").unwrap();
        assert_eq!(make(Some(2), Some(9000)).unwrap().content, again.content);
        assert_eq!(make(Some(3), None).unwrap_err().exit, Exit::Refused);
        assert_eq!(make(None, Some(9001)).unwrap_err().exit, Exit::Refused);
        assert_eq!(made.node(NodeId(7)).unwrap_err().exit, Exit::NotFound);
        // A removed node is not started, and its data goes with the rest.
        let mut left = made;
        left.leave_out(NodeId(0)).unwrap();
        fs::create_dir(dir.path().join("node-0")).unwrap();
        let again = make(Some(2), Some(9000)).unwrap();
        assert!(again.nodes().map(LocalNode::id).eq([NodeId(1)]));
        assert_eq!(again.node(NodeId(0)).unwrap_err().exit, Exit::NotFound);
        make(Some(1), None).unwrap().wipe().unwrap();
        assert!(!dir.path().join("node-0").exists());
    }

    #[test]
    fn commands_name_the_directory_unless_it_is_the_usual_one() {
        let cases = [
            (DIR_DEFAULT, "hark local down"),
            ("/tmp/x", "hark local down --dir /tmp/x"),
            ("my dir", "hark local down --dir 'my dir'"),
        ];
        for (dir, expected) in cases {
            assert_eq!(command(Path::new(dir), "down"), expected);
        }
    }

    #[test]
    fn the_directory_of_a_node_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(files::data_directory::NODE_LOCK), "").unwrap();
        let refused = Roster::open_or_make(dir.path(), None, None, Vec::new()).unwrap_err();
        assert_eq!(refused.exit, Exit::Refused);
        assert!(!dir.path().join(FILE).exists());
    }

    #[test]
    fn a_wipe_leaves_what_is_not_the_clusters() {
        let dir = tempfile::tempdir().unwrap();
        let roster = Roster::open_or_make(dir.path(), Some(1), None, Vec::new()).unwrap();
        fs::create_dir(dir.path().join("node-0")).unwrap();
        fs::write(dir.path().join("mine"), "x").unwrap();
        roster.wipe().unwrap();
        let left: Vec<_> = fs::read_dir(dir.path()).unwrap().collect();
        assert_eq!(left.len(), 1);
    }
}

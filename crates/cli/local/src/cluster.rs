//! The state file of a local cluster: its nodes and their processes.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use files::data_directory::is_data_directory;
use harness::{DetachedProcess, Node, Program, Signal};
use model::NodeId;
use serde::{Deserialize, Serialize};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use terminal::text::{counted, joined, quoted};

use super::{DIR_DEFAULT, extra_ports, variables};

const FILE: &str = "local.json";
const NODES_DEFAULT: u16 = 3;
/// The largest local cluster. More nodes would not run well on one machine.
const NODES_MAX: u16 = 64;
const BASE_PORT_DEFAULT: u16 = 7070;
/// The offset from a node's HTTP port to its peer port: 7070 and 7946.
const PEER_PORT_STEP: u16 = 876;

#[derive(Debug)]
pub struct LocalCluster {
    dir: PathBuf,
    /// The directory as given on the command line, for suggested commands.
    named: PathBuf,
    content: StateFile,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StateFile {
    nodes: Vec<LocalNode>,
    serve: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LocalNode {
    id: u16,
    pub http: SocketAddr,
    pub(crate) peer: SocketAddr,
    /// The data directory, relative to the cluster's directory.
    pub(crate) data: PathBuf,
    process: Option<DetachedProcess>,
    /// True if the node was removed from the cluster. The entry stays, so that `--wipe` deletes its data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
    /// The names of the `hark serve` variables that the node inherited at its last start. The values may be secrets,
    /// and are not stored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    variables: Vec<String>,
}

impl LocalCluster {
    pub fn open(dir: &Path) -> Outcome<Self> {
        Self::read(dir)?.ok_or_else(|| {
            Failure::not_found(format!(
                "there is no local cluster in {}; start one with `{}`, or name another --dir",
                dir.display(),
                command(dir, "up")
            ))
        })
    }

    /// Opens the cluster in `dir`, or creates one. Fails if an existing cluster has another size or base port.
    pub fn open_or_create(
        dir: &Path,
        nodes: Option<u16>,
        base_port: Option<u16>,
        serve: Vec<String>,
    ) -> Outcome<Self> {
        if let Some(mut cluster) = Self::read(dir)? {
            cluster.check_same(nodes, base_port)?;
            if !serve.is_empty() {
                cluster.content.serve = serve;
            }
            return Ok(cluster);
        }
        check_no_node(dir)?;
        let nodes = nodes.unwrap_or(NODES_DEFAULT);
        let content = StateFile {
            nodes: layout(nodes, base_port.unwrap_or(BASE_PORT_DEFAULT))?,
            serve,
        };
        let mut nodes = content.nodes.iter();
        nodes.try_for_each(|node| node.check_ports("choose other ports with --base-port"))?;
        fs::create_dir_all(dir).while_doing(format_args!("create {}", dir.display()))?;
        let cluster = Self::at(dir, content)?;
        cluster.write()?;
        Ok(cluster)
    }

    pub fn nodes(&self) -> impl Iterator<Item = &LocalNode> {
        self.content.nodes.iter().filter(|node| !node.removed)
    }

    pub(crate) fn ids(&self, is_wanted: fn(&LocalNode) -> bool) -> Vec<NodeId> {
        let wanted = self.nodes().filter(|node| is_wanted(node));
        wanted.map(LocalNode::id).collect()
    }

    pub fn node(&self, id: NodeId) -> Outcome<&LocalNode> {
        self.nodes()
            .find(|node| node.id() == id)
            .ok_or_else(|| self.unknown(id))
    }

    /// Returns the id of the node with this id or directory name.
    pub(crate) fn resolve(&self, text: &str) -> Outcome<NodeId> {
        let is_meant =
            |node: &&LocalNode| text.parse() == Ok(node.id()) || node.data == Path::new(text);
        let node = self.nodes().find(is_meant);
        node.map(LocalNode::id).ok_or_else(|| self.unknown(text))
    }

    /// Formats a `hark local` command for this cluster, to suggest to the user.
    pub fn command(&self, what: &str) -> String {
        command(&self.named, what)
    }

    /// Returns the file with a node's standard output and error, which explains a failed start.
    pub(crate) fn output_file(&self, node: &LocalNode) -> PathBuf {
        self.dir.join(format!("{}.out", node.data.display()))
    }

    pub(crate) fn data(&self, node: &LocalNode) -> PathBuf {
        self.dir.join(&node.data)
    }

    pub fn start(&mut self, id: NodeId) -> Outcome {
        let node = self.node(id)?;
        let mut program = Program::current()?;
        let is_first = self.nodes().next() == Some(node);
        let mut inherited = variables::inherited();
        inherited.retain(|name| is_first || !extra_ports::is_variable(name));
        node.warn_of_missing(&inherited);
        program.variables = inherited.iter().map(Into::into).collect();
        let peers = joined(self.nodes().map(|node| node.peer), ",");
        let mut serve = Node::new(program, &self.data(node), node.http, node.peer)?;
        serve.join(node.id.into(), &peers);
        serve.options(&self.content.serve);
        if is_first {
            let nodes = &self.content.nodes;
            let options = &self.content.serve;
            serve.options(extra_ports::default_options(nodes, options, &inherited));
        }
        let process = DetachedProcess::start(&mut serve.command(), &self.output_file(node))?;
        self.update(id, |node| {
            node.process = Some(process);
            node.variables = inherited;
        })
    }

    pub(crate) fn forget_process(&mut self, id: NodeId) -> Outcome {
        self.update(id, |node| node.process = None)
    }

    /// Records that a node was removed from the cluster, so that it is not started again.
    pub(crate) fn mark_removed(&mut self, id: NodeId) -> Outcome {
        self.update(id, |node| (node.removed, node.process) = (true, None))
    }

    /// Deletes the nodes' files and the state file. Leaves other files in the directory alone.
    pub(crate) fn wipe(self) -> Outcome {
        for node in &self.content.nodes {
            ignore_not_found(fs::remove_dir_all(self.data(node)))?;
            ignore_not_found(fs::remove_file(self.output_file(node)))?;
        }
        ignore_not_found(fs::remove_file(self.dir.join(FILE)))?;
        // `remove_dir` fails, as intended, if the directory still holds files of the user.
        drop(fs::remove_dir(&self.dir));
        Ok(())
    }

    fn read(dir: &Path) -> Outcome<Option<Self>> {
        let path = dir.join(FILE);
        // An earlier release could leave the state file empty after a power cut. Treat an empty file as missing, so
        // that it is recreated for the existing data.
        let text = files::durable::read_unless_empty(&path);
        let Some(text) = text.while_doing(format_args!("read {}", path.display()))? else {
            return Ok(None);
        };
        let content = serde_json::from_slice(&text)
            .map_err(|error| Failure::config(format!("{} is damaged ({error}); choose another --dir, or stop its nodes and delete that directory", path.display())))?;
        Self::at(dir, content).map(Some)
    }

    fn at(named: &Path, content: StateFile) -> Outcome<Self> {
        Ok(Self {
            dir: std::path::absolute(named).while_doing("find the directory")?,
            named: named.to_owned(),
            content,
        })
    }

    fn write(&self) -> Outcome {
        let text = serde_json::to_string_pretty(&self.content).while_doing("write JSON")?;
        let path = self.dir.join(FILE);
        files::durable::replace(&path, text.as_bytes(), 0o666)
            .while_doing(format_args!("write {}", path.display()))
    }

    fn update(&mut self, id: NodeId, change: impl FnOnce(&mut LocalNode)) -> Outcome {
        let unknown = self.unknown(id);
        let node = self.content.nodes.iter_mut().find(|node| node.id() == id);
        change(node.ok_or(unknown)?);
        self.write()
    }

    fn unknown(&self, id: impl std::fmt::Display) -> Failure {
        let known = joined(self.nodes().map(|node| node.id), ", ");
        Failure::not_found(format!(
            "the local cluster has no node {id}; it has {known}"
        ))
    }

    fn check_same(&self, nodes: Option<u16>, base_port: Option<u16>) -> Outcome {
        let count = self.nodes().count();
        let created = self.content.nodes.len();
        let base = self.content.nodes.first().map(|node| node.http.port());
        // Also accept the original number of nodes, so that the command that created the cluster still works after a
        // node was removed.
        let other_count = nodes.is_some_and(|nodes| ![count, created].contains(&nodes.into()));
        let other_port = base_port.is_some() && base_port != base;
        if other_count || other_port {
            return Err(Failure::refused(format!(
                "{} holds a cluster of {} from port {} on; use another --dir, or remove it with `{}`",
                self.dir.display(),
                counted(count as u64, "node"),
                base.unwrap_or_default(),
                self.command("down --wipe --yes")
            )));
        }
        Ok(())
    }
}

impl LocalNode {
    pub const fn id(&self) -> NodeId {
        NodeId(self.id)
    }

    /// Warns about variables that were set at the node's last start and are unset now.
    fn warn_of_missing(&self, variables: &[String]) {
        let mut missing = self.variables.clone();
        missing.retain(|name| !variables.contains(name));
        if !missing.is_empty() {
            let id = self.id();
            let missing = missing.join(", ");
            note(&format!(
                "hark: node {id} starts without {missing}, which its last start had"
            ));
        }
    }

    /// Fails if one of the node's ports is in use. The parameter `or` is advice to include in the error message.
    pub(crate) fn check_ports(&self, or: &str) -> Outcome {
        let is_used = |address: &&SocketAddr| {
            let bound = TcpListener::bind(**address);
            bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        };
        match [&self.http, &self.peer].into_iter().find(is_used) {
            Some(address) => Err(Failure::refused(format!(
                "{address} is in use: stop what listens there, or {or}"
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn pid(&self) -> Option<i32> {
        let process = self.process.as_ref()?;
        process.is_running().then(|| process.pid())
    }

    pub fn is_running(&self) -> bool {
        self.pid().is_some()
    }

    pub fn signal(&self, signal: Signal) -> Outcome {
        self.process.as_ref().map_or(Ok(()), |it| it.signal(signal))
    }

    /// Waits for the process to exit, and kills it if it is still running after `timeout`.
    pub fn kill_after(&self, timeout: Duration) -> Outcome {
        if !self.wait_for_exit(timeout) {
            self.signal(Signal::KILL)?;
            self.wait_for_exit(timeout);
        }
        Ok(())
    }

    /// Waits for the process to exit. Returns false on timeout.
    pub(crate) fn wait_for_exit(&self, timeout: Duration) -> bool {
        self.process
            .as_ref()
            .is_none_or(|process| process.wait_for_exit(timeout))
    }
}

/// Creates nodes with ids from 0 and consecutive loopback ports.
fn layout(nodes: u16, base_port: u16) -> Outcome<Vec<LocalNode>> {
    if !(1..=NODES_MAX).contains(&nodes) {
        return Err(Failure::usage(format!(
            "--nodes {nodes}: a local cluster has 1 to {NODES_MAX}"
        )));
    }
    let highest = base_port.checked_add(PEER_PORT_STEP + nodes);
    if base_port == 0 || highest.is_none() {
        return Err(Failure::usage(format!(
            "--base-port {base_port}: {nodes} nodes need the ports from there on, and those {PEER_PORT_STEP} above; choose one from 1 to {}",
            u16::MAX - PEER_PORT_STEP - nodes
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

fn command(dir: &Path, what: &str) -> String {
    if dir == Path::new(DIR_DEFAULT) {
        return format!("hark local {what}");
    }
    format!("hark local {what} --dir {}", quoted(&dir.to_string_lossy()))
}

/// Fails if `dir` is itself the data directory of a node.
fn check_no_node(dir: &Path) -> Outcome {
    if !is_data_directory(dir) {
        return Ok(());
    }
    let why = format!(
        "{} is the data directory of a node; name another --dir for the local cluster",
        dir.display()
    );
    Err(Failure::refused(why))
}

fn ignore_not_found(done: io::Result<()>) -> Outcome {
    match done {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).while_doing("remove the local cluster")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use terminal::exit::Exit;

    use super::*;

    #[test]
    fn nodes_get_consecutive_ports() {
        let nodes = layout(3, 7070).unwrap();
        assert_eq!(nodes[2].http.to_string(), "127.0.0.1:7072");
        assert_eq!(nodes[0].peer.to_string(), "127.0.0.1:7946");
        for (nodes, port) in [(0, 7070), (65, 7070), (3, 0), (3, 65_000)] {
            assert_eq!(layout(nodes, port).unwrap_err().exit, Exit::Usage);
        }
    }

    #[test]
    fn an_existing_cluster_keeps_its_size_and_ports() {
        let dir = tempfile::tempdir().unwrap();
        let make = |nodes, port| LocalCluster::open_or_create(dir.path(), nodes, port, Vec::new());
        assert_eq!(
            LocalCluster::open(dir.path()).unwrap_err().exit,
            Exit::NotFound
        );
        let created = make(Some(2), Some(9000)).unwrap();
        let again = make(None, None).unwrap();
        assert_eq!(created.content, again.content);
        fs::write(dir.path().join(FILE), "").unwrap();
        assert_eq!(make(Some(2), Some(9000)).unwrap().content, again.content);
        assert_eq!(make(Some(3), None).unwrap_err().exit, Exit::Refused);
        assert_eq!(make(None, Some(9001)).unwrap_err().exit, Exit::Refused);
        assert_eq!(created.node(NodeId(7)).unwrap_err().exit, Exit::NotFound);
        for text in ["1", "001", "node-1"] {
            assert_eq!(created.resolve(text).unwrap(), NodeId(1));
        }
        let unknown = created.resolve("B").unwrap_err();
        assert_eq!(
            unknown.message,
            "the local cluster has no node B; it has 0, 1"
        );
        // A removed node is not started, but a wipe deletes its data.
        let mut left = created;
        left.mark_removed(NodeId(0)).unwrap();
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
    fn a_local_cluster_is_not_created_in_the_data_directory_of_a_node() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(files::data_directory::NODE_LOCK), "").unwrap();
        let refused = LocalCluster::open_or_create(dir.path(), None, None, Vec::new()).unwrap_err();
        assert_eq!(refused.exit, Exit::Refused);
        assert!(!dir.path().join(FILE).exists());
    }

    #[test]
    fn a_wipe_keeps_unrelated_files() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = LocalCluster::open_or_create(dir.path(), Some(1), None, Vec::new()).unwrap();
        fs::create_dir(dir.path().join("node-0")).unwrap();
        fs::write(dir.path().join("mine"), "x").unwrap();
        cluster.wipe().unwrap();
        let left: Vec<_> = fs::read_dir(dir.path()).unwrap().collect();
        assert_eq!(left.len(), 1);
    }
}

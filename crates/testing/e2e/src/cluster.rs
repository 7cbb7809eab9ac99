//! Nodes and clusters of the binary under test, in temporary directories.

use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use harness::{Node, Program};
use tempfile::TempDir;

use crate::free_port;

/// A cluster whose files are removed after its nodes have ended.
#[derive(Debug)]
pub struct Cluster {
    cluster: harness::Cluster,
    dir: TempDir,
}

impl Cluster {
    /// Nodes that do not run yet, and know nothing but their own addresses.
    pub fn new(nodes: usize) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let nodes = (0..nodes).map(|n| node(&dir.path().join(format!("n{n}"))));
        let nodes = nodes.collect::<Result<_>>()?;
        let cluster = harness::Cluster { nodes };
        Ok(Self { cluster, dir })
    }

    /// Starts nodes that know each other; returns when their cluster has formed.
    pub async fn form(nodes: usize) -> Result<Self> {
        let mut cluster = Self::new(nodes)?;
        cluster.introduce();
        cluster.up().await?;
        Ok(cluster)
    }

    /// A path beside the nodes' directories.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}

impl Deref for Cluster {
    type Target = harness::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.cluster
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.cluster
    }
}

/// A node that does not run yet, with its data in `data`.
pub fn node(data: &Path) -> Result<Node> {
    let address = || free_port().map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    let mut node = Node::new(program(), data, address()?, address()?)?;
    node.output = Some(data.with_extension("out"));
    Ok(node)
}

/// A single node that is ready. `limit` is a shell command that runs first, such as `ulimit -n 96`.
pub async fn single(options: &[&str], limit: Option<&str>) -> Result<(TempDir, Node)> {
    let dir = tempfile::tempdir()?;
    let mut node = node(&dir.path().join("node"))?;
    node.options(options.iter().copied());
    if let Some(limit) = limit {
        let script = format!("{limit}; exec \"$0\" \"$@\"");
        node.program.wrapper = vec!["sh".into(), "-c".into(), script];
    }
    node.up().await?;
    Ok((dir, node))
}

/// A `hark` command that reads no configuration of the person who runs the tests.
pub fn command() -> Command {
    program().command()
}

/// A test runs as `target/PROFILE/deps/NAME`. It is in the package of `hark`, so cargo has built that binary too.
fn program() -> Program {
    let test = std::env::current_exe().unwrap_or_default();
    Program::at(test.with_file_name("../hark"))
}

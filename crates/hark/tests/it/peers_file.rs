//! A peers file that users edit while the cluster exists, and that names public addresses.

use std::net::SocketAddr;
use std::process::Command;
use std::{fs, thread};

use tempfile::TempDir;

use crate::forming::free;
use crate::support::{Node, hark, hark_serve, run, until};

/// A directory with `peers.json`, and a data directory for each name.
struct Machines {
    directory: TempDir,
    addresses: Vec<SocketAddr>,
}

impl Machines {
    fn new() -> Self {
        Self {
            directory: test_support::memory_dir().unwrap(),
            addresses: free(5),
        }
    }

    /// Writes the file. Each name comes with the index of its address.
    fn list(&self, entries: &[(&str, usize)]) {
        let line = |(name, index): &(&str, usize)| {
            let port = self.addresses[*index].port();
            format!("  \"{name}\": [\"127.0.0.1\", {port}], // machine {index}\r\n")
        };
        let lines: String = entries.iter().map(line).collect();
        self.write(&format!("\u{feff}/* all nodes */\r\n{{\r\n{lines}}}\r\n"));
    }

    fn write(&self, text: &str) {
        fs::write(self.directory.path().join("peers.json"), text).unwrap();
    }

    fn serve(&self, name: &str, options: &[&str]) -> Command {
        let mut command = hark_serve(&format!(
            "--output=json --peers-file=peers.json --id {name}"
        ));
        command.args(options).env("HARK_DATA", name);
        command.current_dir(self.directory.path());
        command
    }

    fn start(&self, name: &str, options: &[&str]) -> Node {
        Node::spawn(self.serve(name, options))
    }

    fn form(&self, names: [&str; 2], options: &[&str]) -> [Node; 2] {
        thread::scope(|scope| {
            let starts = names.map(|name| scope.spawn(move || self.start(name, options)));
            starts.map(|start| start.join().unwrap())
        })
    }

    fn init(&self, whom: &str) {
        run(hark(&["init", "--dir=keys", whom]).current_dir(self.directory.path())).exits(0);
    }
}

fn until_succeeds(node: &Node, args: &str) {
    until(args, || node.run(args).code == Some(0));
}

#[test]
fn editing_the_file_keeps_the_ids_of_members() {
    let machines = Machines::new();
    machines.list(&[("M", 0), ("N", 1)]);
    let [m, n] = machines.form(["M", "N"], &[]);
    n.stop();

    machines.list(&[("N", 1), ("A", 2), ("M", 0)]);
    for check in [&["--check"][..], &[]] {
        let mut swapped = machines.serve("A", &[&["--data=N"], check].concat());
        run(&mut swapped).exits(5).warns("start it with --id N");
    }
    let n = machines.start("N", &[]);
    let a = machines.start("A", &[]);
    assert_eq!([m.id(), n.id(), a.id()], [0, 1, 2]);

    until_succeeds(&m, "node drain A");
    a.stop();
    until_succeeds(&m, "node remove A --yes");
    // The position of Z is the id of the removed node.
    machines.list(&[("M", 0), ("N", 1), ("Z", 3)]);
    assert_eq!(machines.start("Z", &[]).id(), 3);
}

#[test]
fn a_new_machine_under_a_known_name_replaces_that_member() {
    let machines = Machines::new();
    machines.list(&[("M", 0), ("N", 1)]);
    let [m, n] = machines.form(["M", "N"], &[]);
    until("M knows the name of N", || {
        m.json("node list").to_string().contains("\"N\"")
    });
    n.stop();
    machines.list(&[("A", 2), ("M", 0), ("N", 3), ("MM", 4)]);
    let mut unannounced = machines.serve("N", &["--data=empty"]);
    run(&mut unannounced).exits(5).warns("node id 1 ");
    until_succeeds(&m, "node replace N --yes");
    // The position of a new name may be the id that waits for a disk.
    machines.list(&[("M", 0), ("N", 3), ("MM", 4)]);
    let added = machines.start("MM", &[]);
    let replaced = machines.start("N", &["--data=empty"]);
    assert_eq!([added.id(), replaced.id()], [2, 1]);
}

#[test]
fn a_new_name_gets_the_certificate_of_its_id() {
    let machines = Machines::new();
    let all = ["--cluster-dir=keys"];
    machines.init("--nodes=2");
    machines.list(&[("M", 0), ("N", 1)]);
    let _members = machines.form(["M", "N"], &all);
    machines.list(&[("A", 2), ("B", 3), ("M", 0), ("N", 1)]);
    let refused = run(&mut machines.serve("A", &all)).exits(5);
    refused.warns("`hark init --dir DIR --ids 2`");
    machines.init("--ids=2,7");
    let a = machines.start("A", &all);
    let b = machines.start("B", &["--cluster-dir=keys/node-7"]);
    assert_eq!([a.id(), b.id()], [2, 7]);
}

/// The addresses are reserved for documentation. A single node sends nothing to its own address.
#[test]
fn a_public_address_is_advertised_and_needs_certificates() {
    let machines = Machines::new();
    machines.init("--any");
    let port = machines.addresses[0].port();
    machines.write(&format!(r#"{{"A": ["198.51.100.75", {port}]}}"#));
    for options in [&["--check"][..], &[]] {
        let refused = run(&mut machines.serve("A", options)).exits(78);
        refused.warns("of 'A' in peers.json can be reached from other machines");
    }
    run(&mut machines.serve("A", &["--cluster-dir=keys", "--check"])).exits(0);
    let node = machines.start("A", &["--cluster-dir=keys"]);
    assert_eq!(node.banner["peer"], format!("198.51.100.75:{port}"));
    std::net::TcpStream::connect(machines.addresses[0]).unwrap();
}

//! Advice for nodes that fail to start.

use std::net::TcpListener;

use crate::advice::{Shell, between, http_as, serve, stop};
use crate::local::free_base;

#[test]
fn a_port_or_directory_that_is_in_use() {
    let shell = Shell::new();
    let base = free_base(11);
    let _taken = TcpListener::bind(("127.0.0.1", base)).unwrap();
    let on_taken =
        format!("hark serve --peer-address 127.0.0.1:0 --data data --http 127.0.0.1:{base}");
    let said = shell.refused(&on_taken);
    let option = between(&said, "another port, as in ", "\n");
    let node = shell
        .node(&format!("{on_taken} {option}").replace(&format!("--http 127.0.0.1:{base} "), ""));
    let said = shell.refused(&serve("data"));
    assert!(said.contains("choose another --data directory"), "{said}");
    shell.starts(&serve("other"));
    drop(node);
}

#[test]
fn another_engine_or_key() {
    let shell = Shell::new();
    shell.starts(&format!("{} --store sqlite", serve("sqlite")));
    let said = shell.refused(&serve("sqlite"));
    let engine = between(&said, "start with ", ", or");
    shell.starts(&format!("{} {engine}", serve("sqlite")));

    shell.ok("echo \"1:$(printf %064d 7)\" > first; echo \"2:$(printf %064d 8)\" > second");
    let with = |file: &str| format!("{} --encryption-key-file {file}", serve("encrypted"));
    shell.ok("chmod 644 first second");
    let said = shell.refused(&with("first"));
    let chmod = between(&said, "run ", " on it");
    shell.ok(&format!("{chmod} first second"));
    shell.starts(&with("first"));
    let said = shell.refused(&serve("encrypted"));
    let option = between(&said, "give it with ", " or");
    shell.starts(&format!("{} {option} first", serve("encrypted")));
    let said = shell.refused(&with("second"));
    assert!(said.contains("add its line below the first one"), "{said}");
    shell.ok("cat first >> second");
    shell.starts(&with("second"));

    let node = shell.node(&serve("plain"));
    shell.ok(&format!("hark pub news hello --server {}", node.url));
    stop(node);
    let said = shell.refused(&format!("{} --encryption-key-file first", serve("plain")));
    assert!(said.contains("start without the key"), "{said}");
    shell.starts(&serve("plain"));
}

#[test]
fn the_certificate_of_another_node() {
    let shell = Shell::new();
    shell.ok("hark init --dir ca --ids 5");
    let said = shell.refused(&format!("{} --cluster-dir ca", serve("data")));
    let option = between(&said, "which node this is with ", ";");
    shell.starts(&format!("{} --cluster-dir ca {option} 5", serve("data")));
    let said = shell.refused(&format!(
        "{} --cluster-dir ca/node-5 --id 6",
        serve("other")
    ));
    let init = between(&said, "(`", "`").replace("DIR", "ca");
    shell.ok(&init);
    shell.starts(&format!(
        "{} --cluster-dir ca/node-6 --id 6",
        serve("other")
    ));
}

#[test]
fn a_name_that_the_node_does_not_know() {
    let shell = Shell::new();
    let ask = |url: &str| http_as("hark.example", url, "GET", "/status", b"");
    let said = ask(&shell.node(&serve("data")).url);
    let option = between(&said, "start it with ", "\"");
    let said = ask(&shell.node(&format!("{} {option}", serve("data"))).url);
    assert!(said.starts_with("HTTP/1.1 200"), "{said}");
}

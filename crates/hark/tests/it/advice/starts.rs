//! Advice for nodes that fail to start.

use std::net::TcpListener;

use crate::advice::{Shell, between, http_as, serve};
use crate::local::free_base;

#[test]
fn the_advice_for_a_port_or_directory_in_use_works() {
    let shell = Shell::new();
    let base = free_base(11);
    let _taken = TcpListener::bind(("127.0.0.1", base)).unwrap();
    let on_taken =
        format!("hark serve --peer-address 127.0.0.1:0 --data data --http 127.0.0.1:{base}");
    let printed = shell.refused(&on_taken);
    let option = between(&printed, "another port, as in ", "\n");
    let node = shell
        .node(&format!("{on_taken} {option}").replace(&format!("--http 127.0.0.1:{base} "), ""));
    let printed = shell.refused(&serve("data"));
    assert!(
        printed.contains("choose another --data directory"),
        "{printed}"
    );
    shell.starts(&serve("other"));
    drop(node);
}

#[test]
fn the_advice_for_a_wrong_engine_or_key_works() {
    let shell = Shell::new();
    shell.starts(&format!("{} --store sqlite", serve("sqlite")));
    let printed = shell.refused(&serve("sqlite"));
    let engine = between(&printed, "start with ", ", or");
    shell.starts(&format!("{} {engine}", serve("sqlite")));

    shell.ok("echo \"1:$(printf %064d 7)\" > first; echo \"2:$(printf %064d 8)\" > second");
    let with = |file: &str| format!("{} --encryption-key-file {file}", serve("encrypted"));
    shell.ok("chmod 644 first second");
    let printed = shell.refused(&with("first"));
    let chmod = between(&printed, "run ", " on it");
    shell.ok(&format!("{chmod} first second"));
    shell.starts(&with("first"));
    let printed = shell.refused(&serve("encrypted"));
    let option = between(&printed, "give it with ", " or");
    shell.starts(&format!("{} {option} first", serve("encrypted")));
    let printed = shell.refused(&with("second"));
    assert!(
        printed.contains("add its line below the first one"),
        "{printed}"
    );
    shell.ok("cat first >> second");
    shell.starts(&with("second"));

    let node = shell.node(&serve("plain"));
    shell.ok(&format!("hark pub news hello --server {}", node.url));
    node.stop();
    let printed = shell.refused(&format!("{} --encryption-key-file first", serve("plain")));
    assert!(printed.contains("start without the key"), "{printed}");
    shell.starts(&serve("plain"));
}

#[test]
fn the_advice_for_the_certificate_of_another_node_works() {
    let shell = Shell::new();
    shell.ok("hark init --dir ca --ids 5");
    let printed = shell.refused(&format!("{} --cluster-dir ca", serve("data")));
    let option = between(&printed, "which node this is with ", ";");
    shell.starts(&format!("{} --cluster-dir ca {option} 5", serve("data")));
    let printed = shell.refused(&format!(
        "{} --cluster-dir ca/node-5 --id 6",
        serve("other")
    ));
    let init = between(&printed, "(`", "`").replace("DIR", "ca");
    shell.ok(&init);
    shell.starts(&format!(
        "{} --cluster-dir ca/node-6 --id 6",
        serve("other")
    ));
}

#[test]
fn the_advice_for_an_unknown_host_name_works() {
    let shell = Shell::new();
    let ask = |url: &str| http_as("hark.example", url, "GET", "/status", b"");
    let printed = ask(&shell.node(&serve("data")).url);
    let option = between(&printed, "start it with ", "\"");
    let printed = ask(&shell.node(&format!("{} {option}", serve("data"))).url);
    assert!(printed.starts_with("HTTP/1.1 200"), "{printed}");
}

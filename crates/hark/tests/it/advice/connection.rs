//! Suggested commands keep the user's server, TLS, login and certificate options.

use crate::advice::{Shell, between, http, serve};
use crate::support::node;

/// The shell has no `HARK_SERVER`, so advice that drops an option fails.
#[test]
fn advice_repeats_server_tls_and_login() {
    let shell = Shell::new();
    shell.ok("hark init --dir 'my ca' --hosts localhost");
    let files = "'my ca'/server-localhost/server";
    let options =
        format!("--tls-cert {files}.crt --tls-key {files}.key --tls-only --require-login");
    let node = shell.node(&format!("{} {options}", serve("'my data'")));
    let config = format!(
        "[client]\nserver = '{}'\n[login]\nca = 'my ca/ca.crt'\ntoken-file = 'my data/admin.token'\n",
        node.url
    );
    std::fs::write(shell.at("my settings.toml"), config).unwrap();
    std::fs::write(shell.at("photo"), vec![b'x'; 3_000_000]).unwrap();
    let typed = format!(
        "--server {} --ca 'my ca/ca.crt' --token-file 'my data/admin.token'",
        node.url
    );

    for options in [&typed, "--config 'my settings.toml'"] {
        let hark = format!("hark {options}");
        for refused in [
            "node drain 7",
            "user delete nobody",
            "acl remove nobody read t",
        ] {
            let printed = shell.refused(&format!("{hark} {refused}"));
            shell.ok(&between(&printed, "`", "`"));
        }
        // The topic name looks like an option. The oversized photo is sent as a file, then as a line of stdin.
        for publish in ["pub --file photo -- -photos", "pub -- -photos < photo"] {
            let publish = format!("{hark} {publish}");
            shell.ok(&between(&shell.refused(&publish), "run `", "`"));
            shell.ok(&publish);
            let printed = shell.refused(&format!("{hark} topic delete -- -photos"));
            shell.ok(&between(&printed, "run: ", "\n"));
        }
    }
    shell.ok(&format!("hark {typed} user add root --admin --no-password"));
    let printed = shell.ok(&format!("hark {typed} user add --no-password -- -al"));
    shell.ok(&between(&printed, "as after `", "`"));
}

#[test]
fn node_add_prints_commands_that_join_a_cluster_with_certificates() {
    let mut shell = Shell::new();
    // The default directory has another cluster's authority.
    shell.ok("hark init --nodes 3 && hark init --dir 'our ca' --nodes 2");
    let first = shell.node(&format!("{} --cluster-dir 'our ca/node-0'", serve("first")));
    shell.server = Some(first.url.clone());
    let mut nodes = Vec::new();
    // The certificate of node 1 exists, that of node 2 does not.
    for id in [1, 2] {
        let printed = shell.ok("hark node add");
        shell.ok(&format!(
            "hark init{}",
            between(&printed, "  hark init", "\n")
        ));
        let node = shell.node(&format!(
            "hark serve{}",
            between(&printed, "  hark serve", "\n")
        ));
        assert_eq!(node.banner["id"], id);
        assert_eq!(node.banner["cluster"], first.banner["cluster"]);
        nodes.push(node);
    }
}

#[test]
fn the_index_page_uses_the_address_of_the_request() {
    let (_data, node) = node();
    let page = http(&node.url, "GET", "/", b"");
    assert!(
        page.contains(&format!("curl '{}/status'", node.url)),
        "{page}"
    );
}

#[test]
fn an_existing_key_file_is_named_in_the_advice() {
    let shell = Shell::new();
    shell.ok("hark key new -- '-my key'");
    let printed = shell.refused("hark key new -- '-my key'");
    shell.ok(&between(&printed, "`", "`"));
}

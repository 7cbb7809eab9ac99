//! `hark fleet` with nodes as plain processes, against three `sshd` on loopback.

use serde_json::Value;

use crate::deploy::shell::{HARK, Shell};
use crate::fixtures::{Process, free_port};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A tiny program that starts the binary under test, which is slow to upload. With `CANNOT_SERVE` it passes every
/// check, and then exits instead of serving.
const LAUNCHER: &str = r#"
#include <string.h>
#include <unistd.h>
int main(int count, char **words) {
    int serves = count > 1 && !strcmp(words[1], "serve");
    for (int n = 2; n < count; n++)
        serves &= strcmp(words[n], "--check") && strcmp(words[n], "--help");
    return CANNOT_SERVE && serves ? 1 : execv(PROGRAM, words);
}"#;
const COMPILE: &str = r#"cc launcher.c -DPROGRAM="\"$PROGRAM\"""#;

/// Three hosts. `shell` is dropped first, so the nodes are stopped before the SSH servers.
struct Fleet {
    shell: Shell,
    servers: Vec<Process>,
}

/// Starts the hosts. To test quoting and parsing, their directory names contain shell metacharacters, and each login
/// prints a banner without a final newline.
fn fleet() -> Option<Fleet> {
    let mut shell = Shell::with_sshd(&[])?;
    let here = shell.ok("pwd");
    let ports = NAMES.map(|_| [(); 3].map(|()| free_port().unwrap()));
    let peers = ports
        .map(|[_, _, peer]| format!("127.0.0.1:{peer}"))
        .join(",");
    let mut file = format!(
        "ssh-options = ['IdentityFile={here}/key', 'UserKnownHostsFile={here}/known', 'StrictHostKeyChecking=accept-new']\r\n\
         dir = \"{here}/it's $(a) {{name}}\"\nenv.HARK_PEERS = '{peers}'\nenv.HARK_FAILURE_TIMEOUT = '10s'\n"
    );
    let mut servers = Vec::new();
    for (name, [ssh, http, peer]) in NAMES.into_iter().zip(ports) {
        let profile = r#"-o 'ForceCommand=printf "Welcome\nhere"; eval "$SSH_ORIGINAL_COMMAND"'"#;
        servers.push(shell.begin_sshd(ssh, profile));
        file += &format!(
            "[hosts.{name}]\nssh = 'ssh://127.0.0.1:{ssh}'\naddress = '127.0.0.1:{peer}'\n\
             env = {{ HARK_HTTP = '127.0.0.1:{http}', HARK_PEER_ADDRESS = '127.0.0.1:{peer}' }}\n"
        );
    }
    shell.write("fleet.toml", &format!("\u{feff}{file}"));
    shell.set("HARK_SERVER", format!("127.0.0.1:{}", ports[0][1]));
    shell.set("PROGRAM", HARK);
    shell.write("launcher.c", LAUNCHER);
    shell.at_end("for pid in */hark.pid; do kill -KILL $(cat \"$pid\") || true; done");
    shell.until("hark fleet run true");
    Some(Fleet { shell, servers })
}

fn column(shell: &Shell, command: &str, field: &str) -> Vec<Value> {
    let answer = shell.run(&format!("hark --output json fleet {command}"));
    let answer: Value = serde_json::from_str(&answer.out).unwrap();
    let mut hosts = answer["hosts"].as_array().unwrap().clone();
    hosts.sort_by_key(|host| host["host"].to_string());
    hosts.iter().map(|host| host[field].clone()).collect()
}

#[test]
fn nodes_are_installed_restarted_under_load_upgraded_and_cleaned() {
    let Some(Fleet { shell, .. }) = &fleet() else {
        return;
    };
    let states = || column(shell, "status", "state");
    let pids = || column(shell, "status", "pid");
    shell.ok(&format!(
        "{COMPILE} -DCANNOT_SERVE=0 -o new; hark fleet upgrade new"
    ));
    assert_eq!(states(), ["stopped"; 3]);
    assert_eq!(shell.ok("hark fleet start | grep -c ready"), "3");
    shell.ok("hark fleet status; hark pub kept one");

    let verify = shell.begin_verify();
    for command in ["restart --rolling", "upgrade new"] {
        let before = pids();
        let printed = shell.ok(&format!("hark fleet {command}"));
        let states = Vec::from_iter(printed.lines().map(|line| &line[..8]));
        assert_eq!(states, ["a  ready", "b  ready", "c  ready"]);
        assert!(
            pids()
                .iter()
                .all(|pid| pid.is_u64() && !before.contains(pid))
        );
    }
    shell.end_verify(verify);

    // No node is stopped if the new binary is broken, or while another node is down.
    let before = pids();
    let refused = shell.exits(1, "head -c 1000 new >broken; hark fleet upgrade broken");
    assert!(refused.err.contains("nothing was changed"), "{refused:?}");
    shell.ok("hark fleet stop --only c");
    let refused = shell.exits(1, "hark fleet restart --rolling --only a,b");
    assert!(refused.err.contains("not touched: a, b"), "{refused:?}");
    assert_eq!(pids()[..2], before[..2]);
    assert_eq!(states(), ["ready", "ready", "stopped"]);

    // A node that fails to restart aborts the rolling restart.
    shell.ok("hark fleet start");
    shell.ok("hark fleet run --only b 'mv hark real; printf \"#!/bin/sh\\ncase \\$1 in serve) echo no way; exit 1;; esac\\nexec ./real \\$@\" >hark; chmod +x hark'");
    let before = pids();
    let refused = shell.exits(1, "hark fleet restart --rolling");
    assert!(
        refused.out.contains("no way") && refused.err.contains("not touched: c"),
        "{refused:?}"
    );
    assert_eq!(pids()[2], before[2]);
    shell.ok("! ls */upload && hark fleet upgrade new --only b && hark fleet restart");
    assert_eq!(shell.ok("hark last kept"), "one");

    assert_eq!(
        shell.ok("hark fleet logs -n 2 | cut -c1 | sort | tr -d '\\n'"),
        "aabbcc"
    );
    shell.ok("hark fleet logs --to saved; grep -c stopping saved/{a,b,c}.log");
    shell.exits(2, "hark fleet clean");
    shell.ok(
        "hark fleet clean --dry-run; hark fleet status; hark fleet run 'touch hark-data/mine'; hark fleet clean --yes; ls */hark-data/mine; hark fleet start",
    );
    shell.exits(4, "hark topic describe kept");
    shell.ok("hark fleet stop");
    assert_eq!(states(), ["stopped"; 3]);
}

#[test]
fn a_rolling_restart_applies_new_settings_and_a_failed_step_leaves_the_node_running() {
    let Some(Fleet { shell, .. }) = &fleet() else {
        return;
    };
    let pids = || column(shell, "status", "pid");
    shell.ok(r#"hark fleet run "ln -s '$PROGRAM' hark"; hark fleet start; hark pub kept one"#);
    let settings = |text: &str| {
        shell.write("settings", text);
        shell.ok("hark fleet run --input settings 'cat >hark.toml'");
    };
    let tls = |authority: &str| {
        shell.ok(&format!("hark init --dir {authority} --hosts elsewhere"));
        let files = format!("../{authority}/server-elsewhere/server");
        format!("[serve]\ntls-only = true\ntls-cert = '{files}.crt'\ntls-key = '{files}.key'")
    };

    let before = pids();
    for (text, cause) in [
        ("[serve]\nhtpp = 1", "htpp"),
        ("[serve]\ntls-only = true", "--tls-cert"),
    ] {
        settings(text);
        for command in ["restart --rolling", "restart"] {
            let refused = shell.exits(1, &format!("hark fleet {command}"));
            assert!(refused.out.contains(cause), "{refused:?}");
        }
    }
    assert_eq!(pids(), before);

    // Enable TLS, switch to another certificate authority, then disable TLS.
    for (text, ca) in [
        (tls("old"), "old/ca.crt"),
        (tls("new"), "new/ca.crt"),
        (String::new(), ""),
    ] {
        settings(&text);
        shell.ok("hark fleet restart --rolling");
        assert_eq!(shell.ok(&format!("HARK_CA={ca} hark last kept")), "one");
    }

    shell.ok(&format!("{COMPILE} -DCANNOT_SERVE=1 -o bad"));
    let refused = shell.exits(1, "hark fleet upgrade bad");
    assert!(refused.out.contains("was put back"), "{refused:?}");
    shell.until("hark fleet status");
}

#[test]
fn invitations_found_a_cluster_and_let_it_grow() {
    let Some(Fleet { shell, .. }) = &fleet() else {
        return;
    };
    shell
        .ok("sed -i /HARK_PEERS/d fleet.toml; cp fleet.toml all; sed -i '/hosts.c/,$d' fleet.toml");
    let refused = shell.exits(1, "hark fleet invite");
    assert!(refused.out.contains("hark fleet upgrade"), "{refused:?}");
    shell.ok("sed -i '/hosts.a/a rack = \"east\"' fleet.toml; echo 'edge = true' >>all");
    shell.ok(r#"hark fleet -f all run "ln -s '$PROGRAM' hark""#);
    shell.ok(r#"hark fleet run --only a 'printf "[serve]\ndefault-mode = \"gossip\"" >hark.toml'"#);
    assert_eq!(
        column(shell, "invite", "message"),
        ["invited as node 0", "invited as node 1"]
    );
    assert_eq!(shell.ok("stat -c %a */node.invite | sort -u"), "600");
    shell.ok("hark fleet start; hark pub kept one; cp all fleet.toml");

    let refused = shell.exits(4, "hark fleet invite --authority elsewhere");
    assert!(refused.err.contains("set up already"), "{refused:?}");
    let printed = column(shell, "invite --server $HARK_SERVER", "message");
    assert_eq!(
        printed,
        [
            "has its keys already",
            "has its keys already",
            "invited as node 2"
        ]
    );
    shell.ok("grep gossip *' c'/node.invite; hark fleet start; hark fleet restart --rolling");
    let nodes = shell.json("hark --output json node list");
    assert_eq!(nodes["nodes"][0]["rack"], "east");
    assert!(nodes["nodes"][2]["edge"].is_object(), "{nodes}");
    shell.ok("hark fleet clean --yes; hark fleet start");
}

#[test]
fn commands_run_in_parallel_and_arguments_stay_quoted() {
    let Some(mut fleet) = fleet() else {
        return;
    };
    let shell = &fleet.shell;
    // Each host waits for all other hosts, which succeeds only if they run in parallel.
    shell.ok("hark fleet run 'touch ../$HARK_HOST.here; timeout 60 sh -c \"until ls ../a.here ../b.here ../c.here; do sleep 0.1; done\"'");
    let printed = shell.ok(r#"hark fleet run --only b -- printf '[%s]\n' 'a b' '$(c)' "d'e""#);
    assert_eq!(printed, "b  [a b]\nb  [$(c)]\nb  [d'e]");
    assert!(
        shell
            .ok("hark fleet run --only a pwd")
            .ends_with("/it's $(a) a")
    );
    assert_eq!(
        column(shell, "run 'test $HARK_HOST != b || exit 255'", "exit_code"),
        [0, 255, 0]
    );

    shell.exits(2, "hark fleet run echo hi --only a");
    shell.exits(1, "hark fleet run 'exit 255'");
    shell.exits(1, "hark fleet --dir 'mistyped-{name}' stop");

    // A stale pid file must not kill an unrelated process.
    let mut other = shell.begin("env -C ./*' a' tail -qF /dev/null serve 2>/dev/null");
    shell.ok(&format!(
        "hark fleet run --only a 'echo {} >hark.pid'; hark fleet stop; rm */hark.pid",
        other.0.id()
    ));
    assert!(other.0.try_wait().unwrap().is_none());

    drop(fleet.servers.pop());
    let printed = shell.exits(3, "hark fleet run 'echo here'");
    assert!(
        printed.out.contains("a  here") && printed.err.contains("failed on c"),
        "{printed:?}"
    );
    assert_eq!(column(shell, "status", "state")[2], "unreachable");
    let dry = shell.ok("hark fleet --dry-run run 'touch dry'; ! ls */dry");
    assert_eq!(dry.matches("run touch dry").count(), 3, "{dry}");
}

#[test]
fn an_invalid_fleet_file_is_refused_with_its_cause() {
    let Some(shell) = Shell::with(&[]) else {
        return;
    };
    let cases = [
        ("", "names no machine"),
        ("[hosts.a]\nhost = 'x'", "line 2"),
        ("[hosts.a]\nssh = '-oProxyCommand=x'", "write ssh ="),
        ("[hosts.'a/b']\nssh = 'x'", "not a valid name"),
        ("env.'A;B' = 1\n[hosts.a]", "no name of a variable"),
        ("ssh-options = ['-i', 'key']\n[hosts.a]", "write NAME=VALUE"),
        (r#"{"A": ["h", 1], "B": ["h", 2]}"#, "are the same node"),
        (r#"{"A": ["h", 0]}"#, "peers file"),
    ];
    for (text, cause) in cases {
        shell.write("fleet.toml", text);
        let refused = shell.exits(78, "hark fleet status --dry-run");
        assert!(refused.err.contains(cause), "{text}: {refused:?}");
    }
    shell.write("fleet.toml", "[hosts.a]");
    shell.exits(2, "hark fleet stop --dry-run --only b");
    shell.exits(2, "hark fleet upgrade --dry-run fleet.toml");
}

//! `hark fleet` with login shells, jump hosts and the limits of sshd, against servers on loopback.

use crate::deploy::shell::Shell;
use crate::fixtures::{Process, free_port};

/// SSH servers, and a shell whose `ssh` reads the local file `config`.
struct Network {
    servers: Vec<Process>,
    shell: Shell,
}

impl Network {
    fn with(programs: &[&str]) -> Option<Self> {
        let mut shell = Shell::with_sshd(programs)?;
        shell.ok(r#"mkdir bin; printf '#!/bin/sh\nexec %s -F %s/config "$@"\n' $(command -v ssh) $PWD >bin/ssh
            chmod +x bin/ssh
            printf '%s\n' 'HostName 127.0.0.1' "IdentityFile $PWD/key" "UserKnownHostsFile $PWD/known" >config"#);
        shell.set("PATH", shell.ok("echo $PWD/bin:$PATH"));
        let servers = Vec::new();
        Some(Self { servers, shell })
    }

    /// Starts an sshd for the hosts that match `pattern`. `client` holds extra lines for their SSH client
    /// configuration.
    fn serve(&mut self, pattern: &str, client: &str, server_options: &str) {
        let port = free_port().unwrap();
        self.servers
            .push(self.shell.begin_sshd(port, server_options));
        let config = self.shell.read("config");
        let config = format!("{config}Host {pattern}\nPort {port}\n{client}\n");
        self.shell.write("config", &config);
        self.shell
            .until(&format!("grep -q 'listening.*{port}' sshd.log"));
    }
}

const TRUSTING: &str = "StrictHostKeyChecking accept-new";

#[test]
fn any_login_shell_passes_text_and_input_unchanged() {
    const TEXT: &str = "a\\\\b\\' !! \"$x\" `y`\n(z) %s *";
    for login in ["sh", "bash", "zsh", "fish", "tcsh"] {
        let Some(mut network) = Network::with(&[login]) else {
            continue;
        };
        let profile = format!(
            "-o 'ForceCommand=printf Welcome; printf Mail >&2; exec {login} -c \"$SSH_ORIGINAL_COMMAND\"'"
        );
        let interactive = "RequestTTY force\nRemoteCommand tmux attach";
        network.serve("a", &format!("{TRUSTING}\n{interactive}"), &profile);
        let shell = &network.shell;
        shell.write("fleet.toml", &format!("env.TEXT = '''{TEXT}'''\n[hosts.a]"));
        let answer = shell.json(
            r#"hark --output json fleet run --input fleet.toml 'printf %s "$TEXT"; cat; echo "done!" >&2'"#,
        );
        let host = &answer["hosts"][0];
        assert_eq!(host["stdout"], TEXT.to_owned() + &shell.read("fleet.toml"));
        assert_eq!(host["stderr"], "done!\n", "{login}");
    }
}

#[test]
fn each_machine_runs_a_command_once_despite_the_limits_of_sshd() {
    let Some(mut network) = Network::with(&[]) else {
        return;
    };
    network.serve("jump", TRUSTING, "-o MaxStartups=2");
    network.serve("behind-*", &format!("{TRUSTING}\nProxyJump jump"), "");
    let shared = format!("{TRUSTING}\nControlMaster auto\nControlPath control");
    network.serve("shared-*", &shared, "-o MaxSessions=1");
    let shell = &network.shell;
    shell.ok("printf '[hosts.%s]\\n' behind-{1..8} shared-{1..4} >fleet.toml");
    shell.ok("hark fleet run 'echo $HARK_HOST >>~/visits'");
    assert_eq!(shell.ok("wc -l <visits; sort -u visits | wc -l"), "12\n12");
}

#[test]
fn a_login_that_the_server_drops_silently_is_retried() {
    let Some(mut network) = Network::with(&[]) else {
        return;
    };
    let drop_first = r#"-o 'ForceCommand=mkdir ~/first 2>/dev/null && kill -KILL $$; eval "$SSH_ORIGINAL_COMMAND"'"#;
    network.serve("a", TRUSTING, drop_first);
    network.shell.write("fleet.toml", "[hosts.a]");
    let script = "hark fleet run 'echo $HARK_HOST >>~/visits' >&2; ls -d first; cat visits";
    assert_eq!(network.shell.ok(script), "first\na");
}

#[test]
fn an_unknown_jump_host_fails_instead_of_prompting() {
    let Some(mut network) = Network::with(&["script"]) else {
        return;
    };
    network.serve("jump", "", "");
    network.serve("a", &format!("{TRUSTING}\nProxyJump jump"), "");
    network.shell.write("fleet.toml", "[hosts.a]");
    let printed = network
        .shell
        .exits(3, "script -qec 'hark fleet run true' /dev/null");
    assert!(
        printed.out.contains("for a new jump host") && !printed.out.contains("yes/no"),
        "{printed:?}"
    );
}

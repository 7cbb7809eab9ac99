//! Runs the manual's steps and `hark fleet` on a machine simulated with Linux namespaces. Users, sudo, sshd, apt and
//! dpkg are real and write to overlay file systems; `systemctl` is a fake.

use test_support::scaled;

use crate::deploy::packages::example;
use crate::deploy::shell::{Answer, HARK, Shell};
use crate::fixtures::Process;

const PROGRAMS: [&str; 12] = [
    "apt",
    "ip",
    "nsenter",
    "objcopy",
    "python3",
    "ssh",
    "ssh-keygen",
    "sshd",
    "strip",
    "sudo",
    "unshare",
    "useradd",
];

const PROBE: &str = "test $UID = 0 -a -L /lib
grep -q overlay /proc/filesystems; unshare --mount --net --pid --fork --mount-proc true";

const BOOT: &str = r#"
mkdir layers; mount -t tmpfs none layers; mount -t tmpfs -o mode=755 none /run
for top in etc usr var; do
    mkdir -m 755 layers/$top layers/$top.work
    mount -t overlay none -o lowerdir=/$top,upperdir=$PWD/layers/$top,workdir=$PWD/layers/$top.work /$top
done
mkdir -p /run/sshd /run/systemd/system
touch /run/program; mount --bind "$PROGRAM" /run/program
install "$ROOT"/crates/hark/tests/e2e/deploy/systemctl /usr/bin/
ip link set lo up; ip address add 10.0.0.1/32 dev lo
useradd --create-home --home-dir /var/operator --shell /bin/bash --password '*' hark-operator
chmod 700 /var/operator
echo 'hark-operator ALL=NOPASSWD: ALL' >/etc/sudoers.d/operator
ssh-keygen -q -t ed25519 -N '' -f /run/key
printf '%s\n' 'User hark-operator' 'IdentityFile /run/key' 'UserKnownHostsFile /run/known' \
    'StrictHostKeyChecking accept-new' >/etc/ssh/ssh_config
touch booted
exec $(command -v sshd) -D -f /dev/null -h /run/key -o AuthorizedKeysFile=/run/key.pub -o KexAlgorithms=curve25519-sha256
"#;

/// Builds a tiny program that starts the binary under test, which is slow to compress, upload and unpack. On the machine,
/// every user can reach that as `/run/program`.
const LAUNCHER: &str = r#"cc -x c -o program -DPROGRAM="\"$PROGRAM\"" - <<'END'
#include <unistd.h>
int main(int count, char **words) { execv("/run/program", words); return execv(PROGRAM, words); }
END"#;

/// A script that enables TLS on another port, with files that only the service's user can read.
const ENABLE_TLS: &str = r#"
hark init --dir tls --hosts hark.example
install -o hark -m 600 tls/ca.crt tls/server-hark.example/server.{crt,key} /etc/hark/
sed -i s/7070/7443/ /etc/hark/hark.toml
printf '%s\n' 'tls-cert = "/etc/hark/server.crt"' 'tls-key = "/etc/hark/server.key"' 'tls-only = true' \
    '[login]' 'ca = "/etc/hark/ca.crt"' >>/etc/hark/hark.toml
"#;

const HOLD_LOCK: &str = r#"python3 -c '
import fcntl, os, time
lock = open("/var/lib/dpkg/lock-frontend", "w")
fcntl.lockf(lock, fcntl.LOCK_EX)
open("locked", "w")
while os.path.exists("locked"): time.sleep(0.1)' >/dev/null 2>&1 &
timeout 60 sh -c 'until test -e locked; do sleep 0.1; done'"#;

/// A simulated machine. Killing `init` kills every process in its PID namespace.
struct Machine {
    init: Process,
    shell: Shell,
}

impl Machine {
    fn boot() -> Option<Self> {
        let mut shell = Shell::with(&PROGRAMS)?.probed("root, namespaces and overlayfs", PROBE)?;
        shell.set("PROGRAM", HARK);
        shell.set("HARK_FLEET_FILE", "peers.json");
        shell.write("peers.json", r#"{"A": ["10.0.0.1", 7946]}"#);
        shell.write("boot", BOOT);
        let init =
            shell.begin("unshare --mount --net --pid --kill-child --mount-proc bash -e boot");
        shell.until("test -e booted");
        let machine = Self { init, shell };
        machine.shell.until(&machine.enter("hark fleet run uptime"));
        Some(machine)
    }

    fn enter(&self, script: &str) -> String {
        self.shell.write("script", script);
        let at = format!("/proc/{}/ns", self.init.0.id());
        // A shell forks into the PID namespace. If nsenter did, it could stop itself for good when a stall stops its child.
        format!(
            "nsenter --no-fork --mount={at}/mnt --net={at}/net --pid={at}/pid_for_children env -C \"$PWD\" sh -c 'bash -euo pipefail script; exit $?'"
        )
    }

    #[track_caller]
    fn exits(&self, code: i32, script: &str) -> Answer {
        self.shell.exits(code, &self.enter(script))
    }

    #[track_caller]
    fn ok(&self, script: &str) -> String {
        self.exits(0, script).out
    }

    #[track_caller]
    fn pid(&self) -> String {
        self.ok("hark fleet status >&2; cat /run/hark.pid")
    }
}

#[test]
fn the_manual_works_as_printed_and_a_failed_step_leaves_the_service_running() {
    let Some(machine) = &Machine::boot() else {
        return;
    };
    // The licences take long to collect, and have a test of their own.
    let package = r#"HARK_PACKAGES='deb tarball' HARK_LICENSES="$ROOT"/LICENSE "$ROOT"/deploy/package program dist"#;
    let build = scaled(LAUNCHER, r#"strip -o program "$PROGRAM""#);
    machine.shell.ok(&format!("{build}\n{package}"));
    let job =
        "hark ready --timeout 1m; hark pub news hello; systemctl stop hark; rm -r /var/lib/hark";
    machine.ok(&format!("cd dist\n{}{job}", example("From the tarball")));
    machine.ok("rm -r /usr/local/bin/hark /etc/systemd/system/hark.service /etc/hark");
    // The service has run alone, as another user than the one who invites.
    let grow = "hark ready --timeout 1m; hark node invite --dir first --host 10.0.0.1; hark status | grep 10.0.0.1:7946; ";
    let install = example("Install it, and start the node");
    machine.ok(&format!("{install}{grow}{job}"));

    machine.ok(example("On your own machine, install"));
    an_upgrade_waits_for_dpkg(machine);
    tls_is_rolled_out(machine);
}

fn an_upgrade_waits_for_dpkg(machine: &Machine) {
    let before = machine.pid();
    machine.ok(HOLD_LOCK);
    let refused = machine.exits(1, "hark fleet upgrade --timeout 1s dist/hark_*.deb");
    assert!(refused.out.contains("dpkg is locked"), "{refused:?}");
    assert_eq!(machine.pid(), before);
    machine.ok("hark fleet upgrade dist/hark_*.deb 2>said &
         timeout 60 sh -c 'until grep -q waiting said; do sleep 0.1; done'; rm locked; wait $!");
    assert_ne!(machine.pid(), before);
}

fn tls_is_rolled_out(machine: &Machine) {
    let before = machine.pid();
    machine.ok(ENABLE_TLS);
    let unreadable = "chown root /etc/hark/server.key; hark fleet restart --rolling";
    let refused = machine.exits(1, unreadable);
    assert!(refused.out.contains("server.key"), "{refused:?}");
    assert_eq!(machine.pid(), before);
    machine.ok("chown hark /etc/hark/server.key; hark fleet restart --rolling");
    machine.ok("hark ready --ca tls/ca.crt --server 127.0.0.1:7443");
}

#[test]
fn a_node_listens_on_all_local_addresses_of_its_host_name() {
    let probe = "test -f /etc/hosts; unshare -rmnpf sh -c 'ip link set lo up && ip -6 address | grep -q ::1'";
    let shell = Shell::with(&["curl", "ip", "mount", "unshare"]);
    let Some(shell) = shell.and_then(|it| it.probed("namespaces and IPv6", probe)) else {
        return;
    };
    let hosts =
        "::1 localhost node.example\n203.0.113.1 node.example\n127.0.0.1 localhost node.example\n";
    shell.write("hosts", hosts);
    shell.write(
        "script",
        "ip link set lo up; mount --bind hosts /etc/hosts
         hark discovery --listen node.example:7900 &
         hark serve --data a --http localhost:7070 --peer-address localhost:7946 &
         hark serve --data b --http node.example:7071 --peer-address node.example:7947 --peers localhost &
         for http in localhost:7070 node.example:7071; do hark ready --timeout 1m --http $http; done
         for host in 127.0.0.1 '[::1]' localhost node.example; do
             curl --noproxy '*' -fsS $host:7071/readyz $host:7900/brokers
         done
         hark status --server '[::1]:7070' | grep node.example:7071",
    );
    shell.ok("unshare -rmnpf bash -e script");
}

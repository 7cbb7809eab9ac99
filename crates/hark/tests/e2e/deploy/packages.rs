//! Installs the output of `deploy/package` as the manual describes, on fresh containers with systemd and sshd.

use crate::deploy::docker;
use crate::deploy::shell::{HARK, Shell};

/// Starts three containers. Each unmounts its cgroups, so that systemd can mount its own in the container's namespace.
const BOOT: &str = r#"
ssh-keygen -q -t ed25519 -N '' -f key
docker network create --internal $NAME
for n in a b c; do
    docker run --detach --name $NAME-$n --network $NAME --cap-add SYS_ADMIN --cgroupns private --env container=docker \
        --security-opt seccomp=unconfined --security-opt apparmor=unconfined --tmpfs /run --tmpfs /run/lock \
        hark-test-base sh -c 'umount -R /sys/fs/cgroup; exec /lib/systemd/systemd'
    docker exec -i $NAME-$n sh -ec 'useradd -m -p "*" admin; echo "admin ALL=NOPASSWD: ALL" >/etc/sudoers.d/admin
        mkdir ~admin/.ssh; cat >~admin/.ssh/authorized_keys' <key.pub
done
address() { docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' $NAME-$1; }
echo "{\"A\": [\"$(address a)\", 7946], \"B\": [\"$(address b)\", 7946], \"C\": [\"$(address c)\", 7946]}" >peers.json
address a >first
mkdir bin
printf 'User admin\nIdentityFile %s/key\nUserKnownHostsFile %s/known\nStrictHostKeyChecking accept-new\n' $PWD $PWD >ssh-config
printf '#!/bin/sh\nexec %s -F %s/ssh-config "$@"\n' $(command -v ssh) $PWD >bin/ssh
chmod +x bin/ssh
"#;

const JOB: &str = r#"hark ready --timeout 1m &&
curl -fsS localhost:7070/publish -d '{"topic":"hello","message":"world"}' &&
hark pub hello again && hark sub hello --from earliest --until end"#;

#[test]
fn packages_run_on_bare_machines_alone_and_as_a_fleet() {
    let Some(mut shell) = docker::shell("packages") else {
        return;
    };
    if !test_support::has_programs(&["ssh", "ssh-keygen", "objcopy", "dpkg-deb"]) {
        return;
    }
    shell.at_end("docker rm --force $NAME-{a,b,c}; docker network rm $NAME");
    shell.ok(&format!(
        "HARK_PACKAGES='deb tarball' \"$ROOT\"/deploy/package '{HARK}' dist"
    ));
    shell.ok(BOOT);
    shell.set("PATH", shell.ok("echo $PWD/bin:$PATH"));
    shell.until("hark fleet -f peers.json run true");
    the_package_runs_the_job(&shell);
    the_tarball_runs_the_job(&shell);
    a_fleet_is_set_up_and_upgraded(&shell);
}

#[track_caller]
fn on(shell: &Shell, machine: &str, script: &str) -> String {
    shell.write("script", script);
    shell.ok(&format!(
        "docker exec $NAME-{machine} bash -euc \"$(cat script)\""
    ))
}

/// Returns the first code block that follows the text `after` in the manual.
pub(crate) fn example(after: &str) -> &'static str {
    let manual = include_str!("../../../../../docs/deploy.md");
    manual
        .split_once(after)
        .unwrap()
        .1
        .split("```")
        .nth(1)
        .unwrap()
}

fn the_package_runs_the_job(shell: &Shell) {
    shell.ok("docker cp dist $NAME-a:/");
    on(
        shell,
        "a",
        "dpkg -i dist/*.deb; test $(systemctl is-active hark) = inactive; systemctl enable --now hark",
    );
    assert!(on(shell, "a", JOB).ends_with("world\nagain"));
    assert_eq!(
        on(
            shell,
            "a",
            "stat -c '%U %a' /var/lib/hark; stat -c %U /var/lib/hark/control.db"
        ),
        "hark 700\nhark"
    );
    on(
        shell,
        "a",
        "nm /usr/bin/hark 2>&1 | grep 'no symbols'; nm /usr/lib/debug/usr/bin/hark.debug | grep -cw main",
    );
    // The node restarts after an upgrade and after a crash.
    let pid = || on(shell, "a", "systemctl show -p MainPID --value hark");
    for change in ["dpkg -i dist/hark_*.deb", "systemctl kill -s KILL hark"] {
        let before = pid();
        let last = on(
            shell,
            "a",
            &format!("{change}; sleep 0.1; hark ready --timeout 1m; hark last hello"),
        );
        assert!(
            last.ends_with("again") && pid() != before,
            "{change}: {last}"
        );
    }
    on(
        shell,
        "a",
        "dpkg --purge hark hark-dbgsym; ! systemctl is-active hark && rm -r /var/lib/hark/control.db /var/lib/hark",
    );
}

fn the_tarball_runs_the_job(shell: &Shell) {
    shell.ok("docker cp dist $NAME-b:/");
    on(
        shell,
        "b",
        &format!("cd dist\n{}", example("From the tarball")),
    );
    assert!(on(shell, "b", JOB).ends_with("world\nagain"));
    on(
        shell,
        "b",
        "systemctl disable --now hark; rm -r /usr/local/bin/hark /etc/systemd/system/hark.service /etc/hark /var/lib/hark",
    );
}

fn a_fleet_is_set_up_and_upgraded(shell: &Shell) {
    shell.ok(example("On your own machine, install"));
    let refused = shell.exits(1, &format!("hark fleet -f peers.json upgrade '{HARK}'"));
    assert!(
        refused.out.contains("needs the Debian package"),
        "{refused:?}"
    );

    let server = "HARK_SERVER=$(cat first)";
    shell.ok(&format!("seq 100 | {server} hark pub numbers"));
    let pids = || {
        shell
            .ok("hark fleet -f peers.json run 'sudo systemctl show -p MainPID --value hark' | sort")
    };
    let before = pids();
    shell.ok("hark fleet -f peers.json upgrade dist/hark_*.deb");
    assert!(
        pids()
            .lines()
            .zip(before.lines())
            .all(|(now, before)| now != before)
    );
    assert_eq!(
        shell.ok(&format!(
            "{server} hark sub numbers -f earliest --until end | wc -l"
        )),
        "100"
    );
    shell.ok("hark fleet -f peers.json logs -n 1000 | grep -c '^C .*stopping'");

    shell.ok("hark fleet -f peers.json clean --yes");
    assert_eq!(
        shell.ok("hark fleet -f peers.json run 'sudo ls -A /var/lib/hark' | sort"),
        "A  invitation\nB  invitation\nC  invitation"
    );
    // The invitations found a new cluster.
    shell.ok("hark fleet -f peers.json start");
}

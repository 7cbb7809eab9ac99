# shellcheck shell=sh disable=SC2034
# A node that systemd runs, as the Debian package sets it up.
config=/etc/hark/hark.toml
uploads=$HOME/.cache/hark
program=$(command -v hark)

as_owner() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n -- "$@"; fi
}

enter() {
    [ -d /run/systemd/system ] || fail "systemd does not run here; with --dir the node is a plain process"
    as_owner true || fail "the user must be root, or have sudo without a password"
}

node_pid() {
    as_owner systemctl show --property MainPID --value hark | grep -vx 0
}

# After a crash it has no process for a moment, and then a new one.
stop_node() {
    [ -z "$program" ] || as_owner systemctl stop hark
}

start_node() {
    as_owner systemctl start hark
}

# LINES|all [follow]
show_log() {
    enter
    as_owner journalctl --quiet --no-pager --output cat --unit hark --lines "$1" ${2:+--follow}
}

# KIND
check_kind() {
    if [ "$1" = program ] && { [ -z "$program" ] || dpkg-query --search "$program" >/dev/null 2>&1; }; then
        fail "this machine needs the Debian package, not the program alone"
    fi
}

install_upload() {
    if [ -f "$uploads/upload.deb" ]; then
        said=$(as_owner dpkg --force-confold --install "$uploads/upload.deb" 2>&1) || fail "$said"
    else
        as_owner install -m 755 "$uploads/upload" "$program" || exit 1
    fi
    program=$(command -v hark)
}

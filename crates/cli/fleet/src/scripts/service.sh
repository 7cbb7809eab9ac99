# shellcheck shell=sh disable=SC2016,SC2034
# A node that systemd runs, as the Debian package sets it up.
config=/etc/hark/hark.toml
uploads=$HOME/.cache/hark
# A login without a terminal often has a shorter PATH.
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin

find_program() {
    program=$(command -v hark)
}

as_owner() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n -- "$@"; fi
}

# COMMAND…; runs as root, who may read the service's files, and without the variables of the user's profile. Prints both
# outputs, but no warnings of sudo.
capture() {
    as_owner env -i PATH="$PATH" sh -c 'exec "$@" 2>&1' sh "$@" 2>/dev/null
}

enter() {
    cd / || exit 1
    [ -d /run/systemd/system ] || fail "systemd does not run here; with --dir the node is a plain process"
    said=$(as_owner true 2>&1) || fail "the user must be root, or have sudo without a password and a terminal: $said"
}

node_pid() {
    as_owner systemctl show --property MainPID --value hark | grep -vx 0
}

# After a crash the service briefly has no process, until systemd starts a new one.
stop_node() {
    [ -z "$program" ] || as_owner systemctl stop hark
}

start_node() {
    as_owner systemctl start hark
}

# PROGRAM PID; runs as the service's user, and with the running node's view of the file system.
try_settings() {
    # If the unit grants extra privileges, the check could refuse valid settings.
    grants=Environment,EnvironmentFiles,SupplementaryGroups,AmbientCapabilities
    if as_owner systemctl show --property $grants hark | grep -q '=.' || [ -d /run/credentials/hark.service ]; then
        return 0
    fi
    server=$1 running=$2
    user=$(service_user)
    # That user may not enter the directory of an upload, so root opens the program.
    set -- /proc/self/fd/0 serve --config "$config" --check "$running"
    if [ -n "$user" ]; then
        set -- runuser -u "$user" -- "$@"
        ! capture nsenter -t "$running" -m true >/dev/null || set -- nsenter -t "$running" -m "$@"
    fi
    capture sh -c 'exec "$@" <"$0"' "$server" "$@"
}

# A service has only the keys that its settings name.
has_keys() {
    false
}

# The text comes on standard input. The settings name the file only once it is complete.
install_invitation() {
    file=/etc/hark/node.invite
    as_owner sh -c 'umask 077 && cat >"$0" && chown "$1" "$0"' $file "$(service_user | grep . || echo root)" || return
    as_owner sed -i --follow-symlinks "/^[^#=]*\[serve\]/a join = \"$file\"" "$config"
    as_owner grep -q '^join = ' "$config" || fail "$config has no table [serve]; add one"
}

service_user() {
    as_owner systemctl show --property User hark | sed -n 's/^User=//p'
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

# SECONDS to wait for the lock of dpkg. The node keeps running until the package's own script restarts it.
install_upload() {
    if [ ! -f "$uploads/upload.deb" ]; then
        replace_program "$uploads/upload"
        return
    fi
    end=$(($(date +%s) + $1))
    until said=$(capture dpkg --force-confold --install "$uploads/upload.deb"); do
        case $said in *"locked by another process"*) ;; *) fail "$said" ;; esac
        [ "$(date +%s)" -lt $end ] || fail "dpkg is locked by another process; try again, or raise --timeout" 75
        sleep 1
    done
}

# FILE; a full disk leaves the program as it is.
replace_program() {
    as_owner install -m 755 "$1" "$program.new" && as_owner mv -f "$program.new" "$program"
}

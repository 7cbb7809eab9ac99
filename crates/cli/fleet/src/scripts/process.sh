# shellcheck shell=sh disable=SC2034,SC2154
# A node that is a plain process in a directory, beside its program, hark.toml, keys/ or node.invite, hark.pid and hark.log.
case $dir in /*) ;; *) dir=$HOME/$dir ;; esac
config=${HARK_CONFIG:-$dir/hark.toml}
uploads=$dir

find_program() {
    program=$dir/hark
    [ -f "$program" ] || program=$(command -v hark)
}

as_owner() {
    "$@"
}

# COMMAND…; prints both outputs.
capture() {
    "$@" 2>&1
}

# [create]
enter() {
    [ $# = 0 ] || mkdir -p "$dir" || exit 1
    cd "$dir" 2>/dev/null || fail "cannot enter the directory $dir"
}

# The process id may have been reused.
node_pid() {
    pid=$(cat "$dir/hark.pid" 2>/dev/null) &&
        [ "$(readlink "/proc/$pid/cwd")" = "$(pwd -P)" ] &&
        [ "$(cat "/proc/$pid/comm" 2>/dev/null)" = hark ] &&
        tr '\0' '\n' 2>/dev/null <"/proc/$pid/cmdline" | grep -qx serve &&
        echo "$pid"
}

stop_node() {
    pid=$(node_pid) || return 0
    kill "$pid"
    tenths=0
    # The locks are released only when the last thread has exited. A zombie still lists one thread.
    while [ -e "/proc/$pid/cwd" ] || [ "$(find "/proc/$pid/task" -maxdepth 1 2>/dev/null | wc -l)" -gt 2 ]; do
        tenths=$((tenths + 1))
        [ $tenths != 450 ] || kill -KILL "$pid"
        [ $tenths != 600 ] || fail "process $pid does not end"
        sleep 0.1
    done
    rm -f hark.pid
}

start_node() {
    serve "$program" </dev/null >>hark.log 2>&1 &
    echo $! >hark.pid
    tenths=0
    until node_pid >/dev/null || [ ! -e "/proc/$!/cwd" ] || [ $tenths = 100 ]; do
        tenths=$((tenths + 1))
        sleep 0.1
    done
}

# PROGRAM PID
try_settings() {
    serve "$1" --check "$2" </dev/null 2>&1
}

# PROGRAM [OPTION…]; replaces the shell.
serve() {
    server=$1
    shift
    [ ! -f "$config" ] || set -- --config "$config" "$@"
    [ ! -d keys ] || export HARK_CLUSTER_DIR="${HARK_CLUSTER_DIR:-keys}"
    [ ! -f node.invite ] || set -- --join node.invite "$@"
    if [ -n "$peers" ]; then
        printf %s "$peers" >peers.json || exit 1
        set -- --peers-file peers.json --id="$HARK_HOST" "$@"
    fi
    exec nohup "$server" serve "$@"
}

has_keys() {
    [ -f node.invite ] || [ -d keys ] || [ -n "${HARK_CLUSTER_DIR:-}${HARK_JOIN:-}" ]
}

# The text comes on standard input.
install_invitation() {
    (umask 077 && cat >node.invite.part) && mv node.invite.part node.invite
}

# LINES|all [follow]
show_log() {
    [ -f "$dir/hark.log" ] || fail "there is no $dir/hark.log"
    if [ "$1" = all ]; then cat "$dir/hark.log"; else tail -n "$1" ${2:+-F} "$dir/hark.log"; fi
}

# KIND
check_kind() {
    [ "$1" = program ] || fail "a node in a directory needs the program itself, not a package"
    [ ! -d "$dir/hark" ] || fail "$dir/hark is a directory, and must be the program"
}

install_upload() {
    replace_program "$uploads/upload"
}

# FILE
replace_program() {
    mv -f "$1" "$dir/hark"
}

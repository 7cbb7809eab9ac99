# shellcheck shell=bash
# Helpers for the examples. Sourcing this file finds `hark`, enters a temporary directory, and reserves ten free ports in PORT.
# HTTP has their addresses, and PEER those of their peer ports. On exit, it kills the processes that the example started,
# and deletes the directory.
set -euo pipefail
shopt -s extglob
unset CDPATH

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
TIMEOUT_SECONDS=90
# Matches `hark node list` once the cluster tolerates a failure.
export THREE_VOTERS='@(controller*voter*voter|voter*controller*voter|voter*voter*controller)'
PORT=() HTTP=() PEER=()
output='' directory='' port_lock='' ON_EXIT=''

# TITLE
step() {
    printf '\n== %s\n' "$1"
}

# COMMAND...; prints the command and its output, which `expect` then checks. The command must succeed.
run() {
    show "$@"
    output=$("$@" 2>&1 </dev/null) || fail "exit code $?: $output"
    [ -z "$output" ] || echo "$output"
}

# PATTERN COMMAND...; like `run`, but repeats the command until it succeeds and its output contains the shell pattern.
await() {
    local pattern=$1 deadline=$((SECONDS + TIMEOUT_SECONDS))
    shift
    show "$@"
    until output=$("$@" 2>&1 </dev/null) && contains "$pattern"; do
        require_running
        [ $SECONDS -lt $deadline ] || fail "no '$pattern' within $TIMEOUT_SECONDS seconds in: $output"
        sleep 0.2
    done
    echo "$output"
}

# PATTERN; the last output must contain the shell pattern.
expect() {
    contains "$1" || fail "expected '$1'"
}

# LINE...; the last output must consist of these lines.
expect_lines() {
    [ "$output" = "$(printf '%s\n' "$@")" ] || fail "expected exactly these lines: $*"
}

# NAME COMMAND...; starts a background process, with its output in NAME.out and NAME.err.
start() {
    local name=$1
    shift
    echo "$(show "$@") >$name.out &"
    "$@" </dev/null >"$name.out" 2>"$name.err" &
    echo $! >"$name.pid"
}

# NAME; kills a background process without warning.
crash() {
    local pid
    pid=$(<"$1.pid")
    echo "\$ kill -KILL $pid    # $1"
    require_running
    rm "$1.pid"
    kill_and_wait "$pid"
}

# PATTERN [FILE...]; prints the lines that contain the shell pattern, and fails if there are none.
lines_with() {
    local pattern=$1 output status=1
    shift
    while IFS= read -r output; do
        if contains "$pattern"; then echo "$output" && status=0; fi
    done <<<"$(cat "$@")"
    return $status
}

# CAUSE
fail() {
    echo "FAILED: $1" >&2
    [ -z "$directory" ] || tail -n 5 "$directory"/*.err >&2 2>/dev/null || true
    exit 1
}

kill_and_wait() {
    { kill -KILL "$1" && wait "$1"; } 2>/dev/null || true
}

require_running() {
    local file
    for file in *.pid; do
        [ ! -f "$file" ] || kill -0 "$(<"$file")" 2>/dev/null || fail "${file%.pid} has ended unexpectedly"
    done
}

contains() {
    # shellcheck disable=SC2053 # The argument is a pattern.
    [[ $output == *$1* ]]
}

show() {
    local word line='$'
    for word; do
        case $word in *[!A-Za-z0-9_.,:=/@-]*) line+=" '$word'" ;; *) line+=" $word" ;; esac
    done
    echo "$line"
}

find_hark() {
    local path
    for path in "${HARK:-hark}" "$ROOT"/target/{release,debug}/hark; do
        if path=$(type -P "$path") && [ -x "$path" ]; then
            echo "$(cd "$(dirname "$path")" && pwd)/${path##*/}"
            return
        fi
        [ -z "${HARK:-}" ] || fail "HARK is $HARK, which is not a program"
    done
    fail "hark is not built; run 'cargo build --release' in $ROOT, or set HARK to the program"
}

# Chooses ten consecutive ports below the ephemeral range. A node's peer port is its port plus 876, so the range from
# 12876 is left to those, and likewise in each further 2000. The lock keeps other examples away while a node is down.
reserve_ports() {
    local first port attempt
    for ((attempt = 0; attempt < 100; attempt++)); do
        first=$((12000 + RANDOM % 2 * 2000 + RANDOM % 87 * 10))
        for ((port = first; port < first + 10; port++)); do
            if is_open $port || is_open $((port + 876)); then continue 2; fi
        done
        mkdir "/tmp/hark-example-ports-$first" 2>/dev/null || continue
        port_lock=/tmp/hark-example-ports-$first
        for ((port = first; port < first + 10; port++)); do
            PORT+=("$port") HTTP+=("127.0.0.1:$port") PEER+=("127.0.0.1:$((port + 876))")
        done
        return
    done
    fail "found no 20 free ports from 12000 to 15999"
}

is_open() {
    (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

clean_up() {
    local pid
    trap '' HUP INT PIPE TERM
    [ -z "${ON_EXIT:-}" ] || $ON_EXIT || true
    for pid in $(jobs -p); do kill_and_wait "$pid"; done
    cd /
    rm -rf "$directory" "$port_lock"
}

# An example that runs in containers needs no program on this machine.
program=$([ "${IN_CONTAINERS:-}" = true ] || find_hark)
# Your own settings must not direct the example to a real cluster.
for variable in ${!HARK_*} ${!BROKER_*} ELECTION_PORT PUBSUB_STORAGE_KEY; do unset "$variable"; done
trap clean_up EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM
cd "${TMPDIR:-/tmp}"
directory=$(mktemp -d "$PWD/hark-example.XXXXXX")
cd "$directory"
mkdir bin
[ -z "$program" ] || ln -s "$program" bin/hark
PATH=$directory/bin:$PATH
reserve_ports

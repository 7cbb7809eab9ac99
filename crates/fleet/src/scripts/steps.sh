# shellcheck shell=sh disable=SC2154
# The steps, for both kinds of node. Each prints one line, or fails with its reason.

fail() {
    printf '%s\n' "$1" >&2
    exit 1
}

version() {
    "$program" --version | cut -d' ' -f2
}

# A program that was just uploaded can also ask a node whose own program has no such command. The server is the
# one of a node whose settings name no address.
ask() {
    asker=$program
    [ ! -x "$uploads/upload" ] || asker=$uploads/upload
    [ ! -f "$config" ] || set -- "$@" --config "$config"
    HARK_SERVER=127.0.0.1 "$asker" ready --in-sync --output table "$@" 2>&1
}

step_status() {
    enter
    if [ -z "$program" ]; then
        echo "not installed"
    elif ! pid=$(node_pid); then
        printf 'stopped\t%s\n' "$(version)"
    elif said=$(ask); then
        printf '%s\t%s\t%s\n' "$said" "$(version)" "$pid"
    else
        printf 'not ready\t%s\t%s\t%s\n' "$(version)" "$pid" "${said#hark: }"
    fi
}

step_start() {
    enter create
    [ -n "$program" ] || fail "Hark is not installed; hark fleet upgrade installs it"
    if node_pid >/dev/null; then
        echo "runs already"
    else
        start_node || exit 1
        # A node whose port is taken ends now, before the other one is mistaken for it.
        sleep 0.5
        echo started
    fi
}

# SECONDS
step_wait() {
    enter
    end=$(($(date +%s) + $1))
    while node_pid >/dev/null; do
        if said=$(ask --timeout 1s); then
            printf '%s, release %s\n' "$said" "$(version)"
            return
        fi
        [ "$(date +%s)" -lt $end ] || fail "not ready after $1 s: ${said#hark: not ready after 1s: }"
        sleep 0.1
    done
    fail "the node does not run; its last lines: $(show_log 3 2>&1)"
}

step_stop() {
    enter
    if node_pid >/dev/null; then said=stopped; else said="was not running"; fi
    stop_node && echo "$said"
}

step_restart() {
    step_stop >/dev/null && step_start
}

# KIND BYTES; the file comes on standard input.
step_upload() {
    enter create
    check_kind "$1"
    step_discard
    part=$uploads/upload.part
    { mkdir -p "$uploads" && cat >"$part" && [ "$(wc -c <"$part")" -eq "$2" ]; } || fail "the upload is incomplete"
    if [ "$1" = package ]; then
        [ "$(dpkg-deb --field "$part" Package)" = hark ] || fail "this is not the package hark"
        mv "$part" "$uploads/upload.deb"
        dpkg-deb --fsys-tarfile "$uploads/upload.deb" | tar -xOf - ./usr/bin/hark >"$part"
    fi
    chmod 755 "$part"
    if ! said=$("$part" ready --help 2>&1 >/dev/null && "$part" --version) || [ "${said%% *}" != hark ]; then
        rm -f "$part" "$uploads/upload.deb"
        fail "this is no program of Hark that runs here and has the command ready: $said"
    fi
    mv "$part" "$uploads/upload"
    if node_pid >/dev/null; then echo running; else echo stopped; fi
}

step_install() {
    enter
    [ -f "$uploads/upload" ] || fail "the upload is gone"
    was_running=$(node_pid)
    stop_node || exit 1
    install_upload
    step_discard
    [ -z "$was_running" ] || step_start >/dev/null || exit 1
    echo "installed release $(version)"
}

step_discard() {
    rm -f "$uploads/upload" "$uploads/upload.deb"
}

step_clean() {
    enter
    [ -n "$program" ] || fail "Hark is not installed"
    stop_node || exit 1
    [ ! -f "$config" ] || set -- --config "$config"
    as_owner "$program" node clean --yes --output table "$@"
}

# COMMAND
step_run() {
    if [ -n "${dir:-}" ]; then
        enter create
        PATH=$dir:$PATH
    fi
    exec sh -c "$1"
}

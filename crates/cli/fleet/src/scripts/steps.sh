# shellcheck shell=sh disable=SC2154
# The steps, for both kinds of node. Each prints one line, or fails with its reason.

find_program

# REASON [EXIT_CODE]
fail() {
    printf '%s\n' "$1" >&2
    exit "${2:-1}"
}

version() {
    "$program" --version | cut -d' ' -f2
}

# PID [OPTION…]; asks the process itself, because its settings may have changed since it started. An upload can also ask a
# node whose own program cannot.
ask() {
    asker=$program
    [ ! -x "$uploads/upload" ] || asker=$uploads/upload
    asked=$1
    shift
    set -- "$asker" ready --in-sync --output table "$@"
    answer=$(capture env -u HARK_CONFIG -u HARK_HTTP "$@" --pid "$asked")
    code=$?
    # An earlier release has no --pid (2), and a wrapper script has no ports (4). The settings name the address then.
    if [ $code = 2 ] || [ $code = 4 ]; then
        [ ! -f "$config" ] || set -- "$@" --config "$config"
        capture env HARK_SERVER=127.0.0.1 "$@"
    else
        printf '%s\n' "$answer"
        return $code
    fi
}

# PROGRAM; fails if the node runs, and this program would not start in its place with the settings as they are now.
check_settings() {
    running=$(node_pid) || return 0
    "$1" serve --help 2>/dev/null | grep -q -e --check || return 0
    said=$(try_settings "$1" "$running") || fail "nothing was changed, because the node would not start: ${said#hark: }"
}

step_status() {
    enter
    if [ -z "$program" ]; then
        echo "not installed"
    elif ! pid=$(node_pid); then
        printf 'stopped\t%s\n' "$(version)"
    elif said=$(ask "$pid"); then
        printf '%s\t%s\t%s\n' "$said" "$(version)" "$pid"
    else
        printf 'not ready\t%s\t%s\t%s\n' "$(version)" "$pid" "${said#hark: }"
    fi
}

step_survey() {
    enter create
    "$program" serve --help 2>/dev/null | grep -q -e --join || fail "it needs Hark 0.4.0 or later; hark fleet upgrade installs that"
    [ ! -f "$config" ] || set -- --config "$config"
    if has_keys || as_owner grep -qsE '^[[:space:]]*(join|cluster-dir)[[:space:]]*=' "$config"; then
        echo "has its keys already"
    # Without --yes this deletes nothing, and exits with 2 if there is data.
    elif said=$(capture "$program" node clean "$@"); then
        echo new
    elif [ $? = 2 ]; then
        echo "has data, and is left as it is"
    else
        fail "${said#hark: }"
    fi
}

# ID TEXT
step_invite() {
    enter
    printf %s "$2" | install_invitation || fail "cannot install the invitation"
    echo "invited as node $1"
}

step_start() {
    enter create
    [ -n "$program" ] || fail "Hark is not installed; hark fleet upgrade installs it"
    if node_pid >/dev/null; then
        echo "runs already"
    else
        start_node || exit 1
        # If its port is in use, the node exits now, before the other listener is mistaken for it.
        sleep 0.5
        echo started
    fi
}

# SECONDS; exits with 2 if the node does not run.
step_wait() {
    enter
    end=$(($(date +%s) + $1))
    while pid=$(node_pid); do
        if said=$(ask "$pid" --timeout 1s); then
            printf '%s, release %s\n' "$said" "$(version)"
            return
        fi
        [ "$(date +%s)" -lt $end ] || fail "not ready after $1 s: ${said#hark: not ready after 1s: }"
        sleep 0.1
    done
    fail "the node does not run; its last lines: $(show_log 3 2>&1)" 2
}

step_stop() {
    enter
    if node_pid >/dev/null; then said=stopped; else said="was not running"; fi
    stop_node && echo "$said"
}

step_restart() {
    enter
    check_settings "$program"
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

# LOCK_SECONDS READY_SECONDS
step_install() {
    enter
    [ -f "$uploads/upload" ] || fail "the upload is gone"
    if before=$(node_pid); then
        upgrade_running "$@"
    else
        install_upload "$1" || exit 1
    fi
    step_discard
    find_program
    echo "installed release $(version)"
}

# LOCK_SECONDS READY_SECONDS; the program is replaced while the node runs, so a failure costs no downtime.
upgrade_running() {
    check_settings "$uploads/upload"
    rm -f "$uploads/previous"
    ln -L "$program" "$uploads/previous" 2>/dev/null || cp "$program" "$uploads/previous" || exit 1
    why=$(install_upload "$1" 2>&1) || {
        code=$?
        node_pid >/dev/null || roll_back "$why"
        fail "$why; the node still runs" $code
    }
    find_program
    [ "$(node_pid)" != "$before" ] || stop_node || exit 1
    why=$(step_start 2>&1) || roll_back "$why"
    why=$(step_wait "$2" 2>&1) || case $? in 2) roll_back "$why" ;; *) fail "$why" ;; esac
}

# REASON
roll_back() {
    stop_node
    replace_program "$uploads/previous" && find_program && step_start >/dev/null && node_pid >/dev/null &&
        fail "$1; the previous program, release $(version), was put back and started"
    fail "$1; the previous program does not start either"
}

step_discard() {
    rm -f "$uploads/upload" "$uploads/upload.deb" "$uploads/previous"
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

# shellcheck shell=bash
# Installation and timing for the scripts in this directory, which source it from the root of the repository.

export PATH=$PATH:$PWD/target/tools/bin:$PWD/target/go/bin
# Otherwise each Python process would compile the installed packages again.
unset PYTHONDONTWRITEBYTECODE
# The lines of `report`, for a summary.
phases=$PWD/target/${0##*/}.phases
mkdir -p target
: >"$phases"

# NAME COMMAND...; runs the command up to its first error, and reports its times. The subshell keeps the processor time
# of concurrent phases apart. In a condition Bash ignores `set -e`, so the command must not be a function there.
phase() (
    started=$SECONDS
    set +e
    (
        set -e
        "${@:2}"
    )
    status=$?
    report "$1" $started $status
    exit $status
)

# NAME STARTED STATUS; prints the time since STARTED, and the processor time of this shell's children.
report() {
    local stat verdict=ok
    [ "$3" = 0 ] || verdict=FAILED
    read -ra stat <"/proc/$BASHPID/stat"
    printf '%-12s %-6s %5d s, %5d s of processor time, ended at %5d s\n' "$1" $verdict $((SECONDS - $2)) \
        $(((stat[15] + stat[16]) / $(getconf CLK_TCK))) $SECONDS | tee -a "$phases"
}

# PACKAGE...; installs Debian's packages. Without root, it only names the missing ones.
install_packages() {
    if ! dpkg --status "$@" >/dev/null && [ "$(id -u)" = 0 ]; then
        apt-get update -q
        DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends "$@"
    fi
}

# Installs all that the tests and the lints need, except Docker.
install_tools() {
    local packages=(binutils btrfs-progs chromium chromium-headless-shell curl debootstrap fish haproxy iproute2 kcat
        mosquitto mosquitto-clients nginx openssh-client openssh-server openssl prometheus shellcheck sqlite3 sudo tcsh xfsprogs zsh)
    python3 -c 'import ensurepip' || packages+=(python3-venv)
    command -v npm || packages+=(nodejs npm)
    command -v javac || packages+=(default-jdk-headless)
    command -v mvn || packages+=(maven)
    install_packages "${packages[@]}"
    if ! command -v actionlint || ! command -v cargo-deny || ! command -v cargo-nextest; then
        micromamba create --quiet --yes --prefix "$PWD/target/tools" -c conda-forge actionlint cargo-deny cargo-nextest
    fi
    command -v go || micromamba create --quiet --yes --prefix "$PWD/target/go" -c conda-forge go
    python3 -m venv target/python
    target/python/bin/pip install --quiet --no-compile cryptography grpcio grpcio-health-checking grpcio-reflection grpcio-tools \
        kubernetes-validate mypy ruff standardwebhooks
    npm --prefix crates/doors/console ci --ignore-scripts --no-audit --no-fund
    tests/kafka/install
    tests/mqtt/install
    tests/jwt/install
    tests/clients/install
    if docker info; then
        crates/hark/tests/e2e/deploy/make-base-image
    fi
}

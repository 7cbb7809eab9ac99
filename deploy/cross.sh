# shellcheck shell=bash
# Helpers for programs of another architecture or C library. Scripts source this file from the root of the repository.

# The oldest C library that the packages support: that of Debian 10, RHEL 8 and manylinux_2_28.
export GLIBC=2.28

# MACHINE; installs Rust's standard library for x86_64 or aarch64, and puts cargo-zigbuild on the path.
install_cross_compiler() {
    case $1 in
    x86_64 | aarch64) ;;
    *) echo "${0##*/}: the architecture is '$1'; write x86_64 or aarch64" >&2 && exit 2 ;;
    esac

    [ -d "$(rustc --print target-libdir --target "$1-unknown-linux-gnu")" ] || rustup target add "$1-unknown-linux-gnu"
    if [ ! -x target/zig/bin/cargo-zigbuild ]; then
        python3 -m venv target/zig
        target/zig/bin/pip install --quiet 'ziglang==0.17.*' 'cargo-zigbuild==0.25.*'
    fi
    export PATH=$PATH:$PWD/target/zig/bin CARGO_ZIGBUILD_PYTHON_PATH=$PWD/target/zig/bin/python
}

# PROGRAM; prints its architecture, as `uname -m` names it.
machine_of() {
    LC_ALL=C readelf --file-header "$1" | sed -n 's/.*Machine:.*X86-64/x86_64/p; s/.*Machine:.*AArch64/aarch64/p' | grep . ||
        uname -m
}

# PROGRAM; prints the oldest version of glibc with which it runs.
glibc_of() {
    readelf --version-info "$1" | grep -o 'GLIBC_[0-9][0-9.]*' | cut -d_ -f2 | sort -V | tail -n 1
}

//! Every package includes the licences of third-party libraries.

use crate::deploy::shell::Shell;

#[test]
fn every_package_has_the_licences_of_all_libraries() {
    let probe =
        "test -f /usr/share/doc/ca-certificates/copyright -a -f /etc/ssl/certs/ca-certificates.crt";
    let shell = Shell::with(&[
        "cargo", "rustc", "dpkg-deb", "objcopy", "objdump", "readelf", "strip",
    ]);
    let Some(shell) = shell.and_then(|it| it.probed("Debian's ca-certificates", probe)) else {
        return;
    };
    let text = shell.ok("\"$ROOT\"/deploy/licenses | tee licenses");
    let tree =
        shell.ok("cd \"$ROOT\"; cargo tree --locked -p hark -e normal,no-proc-macro --prefix none");
    for line in tree
        .lines()
        .filter(|line| !line.is_empty() && !line.contains(" (/"))
    {
        let library = line.trim_end_matches(" (*)").replace(" v", " ");
        let (_, rest) = text
            .split_once(&format!("\n=== {library}\n"))
            .unwrap_or_default();
        let section = rest.split("\n\n\n=== ").next().unwrap();
        assert!(section.contains("\n--- "), "{library} has no text");
    }
    for words in [
        "Mozilla Public License Version 2.0",
        // Bundled C code: zstd, mimalloc, SQLite, and fiat-crypto in ring.
        "For Zstandard software",
        "Microsoft Corporation, Daan Leijen",
        "The author disclaims copyright to this source code",
        "third_party/fiat/LICENSE",
        // The libraries of the console.
        "\n--- preact\n",
        "\n--- uplot\n",
    ] {
        assert!(text.contains(words), "{words}");
    }

    // Package a tiny program instead of Hark, which is slow to compress.
    shell.ok(r#"export HARK_LICENSES=$PWD/licenses
        echo 'int puts(const char *); int main(void) { puts("hark 1.0"); return 0; }' | cc -x c -o program -
        HARK_PACKAGES='deb tarball' "$ROOT"/deploy/package program dist
        dpkg-deb --extract dist/hark_*.deb deb
        tar -xf dist/hark-1.0-linux-$(uname -m).tar.gz
        (cd "$ROOT"; deploy/image-root "$OLDPWD/program" "$OLDPWD/image")
        for dir in deb/usr/share/doc/hark hark-1.0-* image/system/usr/share/doc/hark; do
            cmp licenses $dir/THIRD-PARTY-LICENSES
        done
        test -s image/system/usr/share/doc/libc6/copyright"#);
}

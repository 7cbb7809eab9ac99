//! Sealed messages are interoperable between `hark` and the manual's Python example.

use crate::deploy::shell::Shell;

#[test]
fn python_and_hark_open_each_others_messages() {
    let probe =
        "\"$ROOT\"/target/python/bin/python -c 'from cryptography.hazmat.primitives import hpke'";
    let shell = Shell::with(&["curl"]);
    let Some(mut shell) = shell.and_then(|it| it.probed("Python with cryptography", probe)) else {
        return;
    };
    let _node = shell.begin_node();
    let opened = shell.ok(r#"sealed() { "$ROOT"/target/python/bin/python "$ROOT"/docs/examples/sealed.py "$@"; }
        { hark ready -t 1m; hark key new; hark key new other.key; } >/dev/null
        printf 'from Python' | sealed seal hark.key.pub k | curl -fsS "$HARK_HTTP/topics/t/records?key=k" --data-binary @- >/dev/null
        hark last t --open hark.key
        hark pub t 'from hark' --key j --seal other.key.pub --seal hark.key.pub >/dev/null
        curl -fsS $HARK_HTTP/topics/t/last | sed -E 's/.*"message":"([^"]*)".*/\1/' | base64 -d | sealed open hark.key j"#);
    assert_eq!(opened, "from Python\nfrom hark");
}

//! Renders the HTML report of `hark analyze` in Chromium.

use crate::deploy::shell::Shell;

const MARKUP: &str = "</td></title><img src=x onerror=alert(1)><script>document.title=1</script>";

#[test]
fn the_html_report_has_its_plots_and_escapes_user_input() {
    let Some(mut shell) = Shell::with(&["chromium"]) else {
        return;
    };

    shell.set("MARKUP", MARKUP);
    let _node = shell.begin_node();
    shell.ok(r#"hark ready -t 1m
        hark pub t "message $MARKUP" --key "key $MARKUP"
        hark load t -n 500 -r 1000 --key "$MARKUP" --message "$MARKUP" --log '<b>send.log'
        hark load t --senders 0 --from earliest --log receive.log
        hark analyze '<b>send.log' receive.log --html report.html"#);
    let options = "--headless --no-sandbox --disable-gpu --disable-background-networking --user-data-dir=profile";
    let page = shell.ok(&format!("chromium {options} --host-resolver-rules='MAP * ~NOTFOUND' --dump-dom file://$PWD/report.html"));
    let text = MARKUP.replace('<', "&lt;").replace('>', "&gt;");
    for place in ["<td>message ", "<td>key ", "key '", "text '"] {
        assert!(page.contains(&format!("{place}{text}")), "{place}: {page}");
    }
    for element in [
        "<img", "<script", "<b>", "<link", "url(", "http://", "https://", "NaN",
    ] {
        assert!(!page.contains(element), "{element}: {page}");
    }
    assert!(page.contains("<title>Hark report: t</title>") && page.contains("verdict correct"));
    assert_eq!(
        (page.matches("<svg").count(), page.matches("<path").count()),
        (3, 6)
    );
}

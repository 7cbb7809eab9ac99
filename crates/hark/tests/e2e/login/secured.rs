//! A node with certificates from `hark init`, and helpers to run commands against it.

use std::path::Path;

use tempfile::TempDir;

use crate::fixtures::{Node, Run, run};
use crate::until;

pub(crate) const PASSWORD: &str = "correct horse";

pub(crate) struct Secured {
    pub(crate) node: Node,
    dir: TempDir,
}

impl Secured {
    /// Starts a node without users, and issues client certificates for alice and bob.
    pub(crate) async fn start(options: &[&str]) -> Self {
        let dir = test_support::memory_dir().unwrap();
        let node = crate::fixtures::node(&dir.path().join("node"));
        let mut it = Self { node, dir };
        it.hark("init --hosts node.example --users alice,bob --dir pki")
            .ok();
        let [certificate, key] =
            ["crt", "key"].map(|end| it.path(&format!("pki/server-node.example/server.{end}")));
        let ca = it.path("pki/ca.crt");
        it.node.options([
            "--tls-cert",
            &certificate,
            "--tls-key",
            &key,
            "--tls-client-ca",
            &ca,
        ]);
        it.node.options(options.iter().copied());
        it.node.start().unwrap();
        until("the node serves", async || {
            it.node.printed().contains("listens on")
        })
        .await;
        it
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }

    pub(crate) fn url(&self) -> String {
        format!("https://{}", self.node.http)
    }

    /// Returns a command that connects over TLS without logging in.
    pub(crate) fn hark(&self, words: &str) -> Run {
        let mut run = run(&self.url(), words).env("HARK_CA", "pki/ca.crt");
        run.command.current_dir(self.dir.path());
        run
    }

    /// Returns a command that logs in with the node's `admin.token`.
    pub(crate) fn admin(&self, words: &str) -> Run {
        self.hark(words).env("HARK_TOKEN_FILE", "node/admin.token")
    }

    pub(crate) fn admin_token(&self) -> String {
        let text = std::fs::read_to_string(self.path("node/admin.token"));
        text.unwrap().trim().to_owned()
    }

    pub(crate) fn add_user(&self, name: &str, rights: &str) {
        self.admin(&format!("user add {name} --password-file -"))
            .input(PASSWORD)
            .ok();
        self.admin(&format!("acl allow {name} {rights}")).ok();
    }

    pub(crate) async fn logins_failed(&self) -> u64 {
        let ca = self.path("pki/ca.crt");
        let tls = tls::client_config(tls::TrustRoots::File(ca.as_ref()), None).unwrap();
        let http = hark_client::plain_http().tls_backend_preconfigured(tls);
        let request = http.build().unwrap().get(self.url() + "/metrics");
        let response = request.bearer_auth(self.admin_token()).send().await;
        let page = response.unwrap().text().await.unwrap();
        let mut lines = page.lines();
        let line = lines.find(|it| it.starts_with("hark_logins_failed_total"));
        line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    }

    /// Returns the node's output, logs and database files as one string.
    pub(crate) fn all_files(&self) -> String {
        self.node.printed() + &text_below(&self.node.data)
    }
}

fn text_below(path: &Path) -> String {
    let is_kept =
        path.to_string_lossy().contains(".db") || path.extension().is_some_and(|it| it == "log");
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|it| text_below(&it.path())).collect(),
        Err(_) if is_kept => {
            String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
        }
        Err(_) => String::new(),
    }
}

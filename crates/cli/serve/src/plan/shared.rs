//! Lists the settings that all nodes of a cluster should share. `hark node add` prints them.

use std::fmt::Display;
use std::path::{Path, absolute};

use terminal::list::elements;

use crate::ServeOptions;

#[derive(Debug, Default)]
struct Settings(Vec<String>);

/// Returns each setting as `NAME=VALUE`, or as `NAME` for a switch. The result includes the paths of secret files, but
/// never their contents.
pub(super) fn settings(options: &ServeOptions) -> Vec<String> {
    let mut all = Settings::default();
    all.values("store", options.store.map(|it| it.engine().name()));
    all.file(
        "encryption-key-file",
        options.encryption_key_file.as_deref(),
    );

    all.file("tls-cert", options.tls_cert.as_deref());
    all.file("tls-key", options.tls_key.as_deref());
    all.file("tls-client-ca", options.tls_client_ca.as_deref());
    all.switch("tls-only", options.tls_only);
    all.switch("require-login", options.require_login);

    all.values("allow-host", elements(&options.allow_host));
    all.values("allow-origin", elements(&options.allow_origin));
    all.values("trusted-proxy", elements(&options.trusted_proxy));
    all.values("proxy-protocol", elements(&options.proxy_protocol));
    all.switch("no-ui", options.no_ui);

    all.switch("mqtt-events", options.mqtt_events);
    all.switch("no-auto-create-topics", options.no_auto_create_topics);

    all.values("default-partitions", options.default_partitions);
    all.values(
        "default-mode",
        options.default_mode.map(|it| it.mode().as_str()),
    );
    all.values(
        "default-replication-factor",
        options.default_replication_factor,
    );
    all.values("retention", options.retention.map(|it| it.span));
    all.values("retention-bytes", options.retention_bytes.map(|it| it.0));
    all.values("segment-bytes", options.segment_bytes.map(|it| it.0));
    all.values(
        "max-message-bytes",
        options.max_message_bytes.map(|it| it.0),
    );

    all.values("retention-interval", options.retention_interval);
    all.values(
        "commit-retention",
        options.commit_retention.map(|it| it.span),
    );
    all.values("rebalance-delay", options.rebalance_delay);
    all.values("mqtt-linger", options.mqtt_linger);

    all.values("discovery", &options.discovery);
    all.values("failure-timeout", options.failure_timeout);
    all.values("rebuild-after", options.rebuild_after);
    all.values("rebuild-rate", options.rebuild_rate.map(|it| it.0));
    all.values("scrub-rate", options.scrub_rate.map(|it| it.0));

    all.0
}

impl Settings {
    fn values(&mut self, name: &str, values: impl IntoIterator<Item: Display>) {
        let values = values.into_iter();
        self.0.extend(values.map(|value| format!("{name}={value}")));
    }

    fn file(&mut self, name: &str, path: Option<&Path>) {
        let path = path.map(|path| absolute(path).unwrap_or_else(|_| path.to_owned()));
        self.values(name, path.as_deref().map(Path::display));
    }

    fn switch(&mut self, name: &str, is_on: bool) {
        self.0.extend(is_on.then(|| name.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches as _};

    use super::*;

    /// The options that describe one node. Every other option must be shared.
    const OWN: &str = "data http kafka mqtt node-name allow-unencrypted first-user-file join id site peers peers-file bootstrap \
        edge peer-address advertise advertise-http rack cluster-dir log-level check host port node_id";

    #[test]
    fn every_setting_that_is_not_a_nodes_own_is_listed_as_it_was_given() {
        let given = "store=sqlite encryption-key-file=/k tls-cert=/c tls-key=/p tls-client-ca=/a tls-only require-login \
            allow-host=*.a.example allow-host=* allow-origin=https://*.b.example:* allow-origin=http://c:81 \
            trusted-proxy=10.0.0.0/24 proxy-protocol=fd00::/64 \
            no-ui mqtt-events no-auto-create-topics default-partitions=4 default-mode=gossip \
            default-replication-factor=2 retention=7d retention-bytes=1073741825 segment-bytes=2097152 max-message-bytes=100001 \
            retention-interval=1500ms commit-retention=1h rebalance-delay=3s mqtt-linger=1s \
            discovery=http://d:1 failure-timeout=5s rebuild-after=1h rebuild-rate=100000 scrub-rate=0";
        let given = Vec::from_iter(given.split(' '));
        let serve = ServeOptions::augment_args(Command::new("serve").no_binary_name(true));
        for option in serve.get_arguments().filter_map(|it| it.get_long()) {
            let mut names = given.iter().filter_map(|it| it.split('=').next());
            let is_own = OWN.split(' ').any(|it| it == option);
            assert_ne!(names.any(|it| it == option), is_own, "--{option}");
        }
        let matches = serve.get_matches_from(given.iter().map(|it| format!("--{it}")));
        let options = ServeOptions::from_arg_matches(&matches).unwrap();
        assert_eq!(settings(&options), given);
    }
}

//! The environment variables of `hark serve`, for commands that start nodes but do not link the server.

/// The variable names without the prefix `HARK_`. A test in the crate `serve` checks that this list matches the options
/// of `hark serve`.
const SUFFIXES: &str = "\
    DATA HTTP KAFKA MQTT MQTT_LINGER MQTT_EVENTS ALLOW_HOST ALLOW_ORIGIN NO_UI TRUSTED_PROXY PROXY_PROTOCOL STORE NODE_NAME ENCRYPTION_KEY_FILE \
    ALLOW_UNENCRYPTED TLS_CERT TLS_KEY \
    TLS_CLIENT_CA TLS_ONLY REQUIRE_LOGIN FIRST_USER_FILE NO_AUTO_CREATE_TOPICS DEFAULT_PARTITIONS DEFAULT_MODE \
    DEFAULT_REPLICATION_FACTOR RETENTION RETENTION_BYTES SEGMENT_BYTES MAX_MESSAGE_BYTES RETENTION_INTERVAL \
    COMMIT_RETENTION REBALANCE_DELAY JOIN ID SITE PEERS PEERS_FILE DISCOVERY BOOTSTRAP EDGE PEER_ADDRESS ADVERTISE \
    ADVERTISE_HTTP RACK FAILURE_TIMEOUT REBUILD_AFTER REBUILD_RATE SCRUB_RATE CLUSTER_DIR LOG_LEVEL STORAGE_KEY";

pub fn all() -> Vec<String> {
    SUFFIXES
        .split(' ')
        .map(|suffix| format!("HARK_{suffix}"))
        .collect()
}

/// Returns the names of the variables that are set and not empty.
pub fn in_environment() -> Vec<String> {
    let mut names = all();
    names.retain(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
    names
}

//! The refusal of the group protocol of KIP-848.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ConsumerGroupHeartbeatRequest};

use crate::server::{Server, text};

#[tokio::test(start_paused = true)]
async fn only_librdkafka_is_offered_the_heartbeat_and_it_is_refused() {
    let server = Server::start().await;
    let mut connection = server.connect();
    for (name, version, is_offered) in [
        ("librdkafka", "2.12.0", true),
        ("confluent-kafka-python", "2.12.0-rdkafka-2.12.0", true),
        ("apache-kafka-java", "4.1.0", false),
        ("kgo", "1.20.0", false),
    ] {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text(name))
            .with_client_software_version(text(version));
        let apis = connection.call(3, &request).await.api_keys;
        let key = ApiKey::ConsumerGroupHeartbeat as i16;
        assert_eq!(
            apis.iter().any(|it| it.api_key == key),
            is_offered,
            "{name}"
        );
    }
    for version in 0..=1 {
        let request = ConsumerGroupHeartbeatRequest::default();
        let refused = connection.call(version, &request).await;
        assert_eq!(refused.error_code, ResponseError::UnsupportedVersion.code());
        assert!(refused.error_message.unwrap().contains("group.protocol"));
    }
}

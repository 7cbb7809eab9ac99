//! One example for each named schema. Adding the example also adds the schema to the document.

use http_api::*;
use serde_json::json;

use super::schemas::Components;

const TIME: i64 = 1_767_225_600_000;
const ID: &str = "000102030405060708090a0b0c0d0e0f";
const CURSOR: &str = "AQABAgMEBQYHCAkKCwwNDg8BAAB6oS-5";

pub(super) fn all() -> Components {
    let mut components = Components::new();
    for add in [
        publishing,
        transactions,
        reading,
        groups,
        queues,
        topics,
        mqtt,
        cluster,
        monitoring,
        users,
    ] {
        add(&mut components);
    }
    components
}

#[rustfmt::skip]
fn publishing(schemas: &mut Components) {
    schemas.add::<ErrorBody>(&json!({
        "code": "invalid_json", "message": "expected value at column 1", "line": 3, "acknowledged": 2,
    }));
    schemas.add::<ErrorAnswer>(&json!({
        "error": {"code": "unknown_topic",
        "message": "topic 'orders' does not exist; create it first, or list the topics"},
    }));

    schemas.add::<Headers>(&json!({"trace": "9f", "via": ["a", "b"], "raw": {"base64": "/w=="}, "none": null}));
    schemas.add::<PublishRequest>(&json!({
        "topic": "orders", "message": "hello", "key": "customer-7", "headers": {"trace": "9f"},
    }));
    schemas.add::<PublishLine<'_>>(&json!({
        "message": "aGVsbG8=", "key": "customer-7", "partition": 1, "message_encoding": "base64",
    }));

    schemas.add::<Receipt>(&json!({
        "topic": "orders", "partition": 3, "offset": 41, "timestamp": TIME, "mode": "leader", "epoch": 0, "copies": 1,
        "nodes": [0],
    }));
    schemas.add::<ScheduleReceipt>(&json!({"topic": "orders", "id": "order-17", "deliver_at": TIME, "copies": 3}));
    let scheduled = schemas.add::<ScheduledMessageAnswer<'_>>(&json!({
        "id": "order-17", "deliver_at": TIME, "key": "customer-7", "message": "hello", "headers": {},
    }));
    schemas.add::<ScheduledAnswer<'_>>(&json!({"messages": [scheduled], "total": 1}));
    schemas.add::<BatchReceipt>(&json!({
        "topic": "orders", "partition": 3, "offset": 41, "timestamp": TIME, "mode": "leader", "epoch": 0, "copies": 1,
        "duplicate": true, "last_offset": 49,
    }));
    schemas.add::<LineResults>(&json!({"results": [{"error": {"code": "invalid_json", "message": "expected value"}}]}));
    schemas.add::<PartitionReceipt>(&json!({"partition": 0, "count": 2, "first_offset": 10, "last_offset": 12}));
    schemas.add::<BulkReceipt>(&json!({
        "topic": "orders", "count": 2, "partitions": [{"partition": 0, "count": 2, "first_offset": 10,
        "last_offset": 11}],
    }));

    let topic = schemas.add::<ProducerTopic>(&json!({
        "name": "orders", "id": "00112233445566778899aabbccddeeff", "partitions": 8, "max_message_bytes": 1_114_112,
        "mode": "leader", "is_new": false,
    }));
    schemas.add::<ProducerAnswer>(&json!({"producer_id": 1000, "epoch": 0, "topic": topic}));
}

#[rustfmt::skip]
fn reading(schemas: &mut Components) {
    let record = schemas.add::<RecordAnswer<'_>>(&json!({
        "partition": 3, "offset": 41, "timestamp": TIME, "key": "customer-7", "message": "hello",
        "headers": {"trace": "9f", "via": ["a", "b"]},
    }));
    schemas.add::<GapAnswer>(&json!({"partition": 0, "from": 0, "to": 100, "reason": "deleted"}));
    schemas.add::<UnavailableAnswer>(&json!({"partition": 1, "node": 2, "reason": "node 2 is down"}));
    schemas.add::<PollAnswer<'_>>(&json!({
        "records": [record], "cursor": CURSOR, "generation": 2, "assignment": {"orders": [0, 3]},
    }));
    let part = schemas.add::<BatchesPart>(&json!({"partition": 3, "from": 41, "bytes": 1093}));
    schemas.add::<BatchesAnswer>(&json!({"batches": [part], "cursor": CURSOR}));
    schemas.add::<LastAnswer<'_>>(&json!({"topic": "orders", "record": record}));
    let browsed = schemas.add::<BrowsedRecordAnswer<'_>>(&json!({
        "partition": 3, "offset": 41, "timestamp": TIME, "key": null, "message": "hel", "headers": {}, "size": 5,
        "truncated": true,
    }));
    schemas.add::<BrowseAnswer<'_>>(&json!({"records": [browsed], "next": null, "head": CURSOR, "scanned": 1}));
    schemas.add::<SocketFrame<'_>>(&json!({"record": record, "cursor": CURSOR}));
}

#[rustfmt::skip]
fn groups(schemas: &mut Components) {
    schemas.add::<SubscribeRequest>(&json!({"group": "billing", "consumer": "c1", "topics": ["orders"]}));
    schemas.add::<AssignmentAnswer>(&json!({
        "group": "billing", "consumer": "c1", "generation": 1, "assignment": {"orders": [0, 1]},
    }));
    schemas.add::<SubscriptionAnswer>(&json!({"node": 2, "topics": ["news"], "subscribed": true}));
    schemas.add::<UnsubscribeRequest>(&json!({"group": "billing", "consumer": "c1"}));
    schemas.add::<CommitRequest>(&json!({"group": "billing", "consumer": "c1", "cursor": CURSOR}));
    schemas.add::<CommitAnswer>(&json!({"group": "billing", "consumer": "c1"}));
    schemas.add::<ResetRequest>(&json!({"topic": "orders", "from": "earliest"}));
    schemas.add::<GroupAnswer>(&json!({
        "name": "billing", "state": "stable", "generation": 2, "members": [{"member_id": "c1-0", "consumer": "c1",
        "assignment": {"orders": [0, 1]}, "client": "127.0.0.1:50312", "last_heard": TIME}],
        "commits": [{"topic": "orders", "partition": 0, "offset": 40, "end": 42, "lag": 2}],
        "uncommitted": [{"topic": "orders", "partition": 1, "offset": 0, "end": 7, "lag": 7}], "lag": 9,
        "last_commit": TIME, "oldest_unread": TIME, "allowed": ["read", "describe", "describe-configs"],
    }));
    schemas.add::<GroupsAnswer>(&json!({
        "groups": [{"name": "billing", "state": "stable", "generation": 2, "members": [{"member_id": "c1-0",
        "consumer": "c1", "assignment": {"orders": [0, 1]}}], "commits": [{"topic": "orders", "partition": 0,
        "offset": 40, "end": 42, "lag": 2}], "lag": 2}],
    }));
}

#[rustfmt::skip]
fn queues(schemas: &mut Components) {
    const LEASE: &str = "9d2c41e07b5a3f18-29-1-c4a7e2";
    let record = json!({"partition": 0, "offset": 41, "timestamp": TIME, "key": "ann", "message": "hello", "headers": {}});
    let leased = schemas.add::<LeasedRecordAnswer<'_>>(&json!({
        "partition": 0, "offset": 41, "timestamp": TIME, "key": "ann", "message": "hello", "headers": {"trace": "9f"},
        "lease": LEASE, "lease_ms": 30_000, "attempt": 1,
    }));
    schemas.add::<TakeRequest>(&json!({"topic": "jobs", "group": "mail", "consumer": "worker-1", "ack": [LEASE]}));
    schemas.add::<TakeAnswer<'_>>(&json!({"records": [leased], "results": [{"ok": true}]}));

    schemas.add::<AckRequest>(&json!({"group": "mail", "leases": [LEASE]}));
    schemas.add::<NackRequest>(&json!({"group": "mail", "leases": [LEASE], "delay_ms": 5000, "reason": "timeout"}));
    schemas.add::<ExtendRequest>(&json!({"group": "mail", "leases": [LEASE], "lease_ms": 60_000}));
    schemas.add::<RejectRequest>(&json!({"group": "mail", "leases": [LEASE], "reason": "no such address"}));
    schemas.add::<LeasesAnswer>(&json!({
        "results": [{"ok": true}, {"ok": false, "error": {"code": "lease_lost", "message": "the lease has ended"}}],
    }));

    let config = schemas.add::<QueueConfigRequest>(&json!({"max_attempts": 5, "failed_topic": "jobs-failed"}));
    schemas.add::<CreateGroupRequest>(&json!({"name": "mail", "kind": "queue", "topic": "jobs", "config": config}));
    schemas.add::<QueueAnswer>(&json!({
        "topic": "jobs", "backlog": 5200, "ready": 1000, "blocked": 12, "leased": 20, "waiting": 3, "failed": 1,
        "waiting_takes": 0, "is_full": false,
        "totals": {"acked": 90_000, "nacked": 41, "expired": 2, "failed": 1, "lost": 0},
        "config": {"lease_ms": 30_000, "max_attempts": 5, "retry_ms": 1000, "retry_max_ms": 300_000, "key_order": true,
        "failed_topic": "jobs-failed", "paused": false, "max_open": 100_000},
    }));

    schemas.add::<QueueMessagesAnswer<'_>>(&json!({"messages": [{
        "partition": 0, "offset": 41, "state": "failed", "attempts": 5, "consumer": "worker-1", "reason": "timeout",
        "record": record,
    }]}));
    schemas.add::<RedriveRequest>(&json!({"max": 100}));
    schemas.add::<DiscardRequest>(&json!({"messages": [{"partition": 0, "offset": 41}]}));
    schemas.add::<RedriveAnswer>(&json!({"count": 100, "remaining": 12}));
}

#[rustfmt::skip]
fn topics(schemas: &mut Components) {
    let config = schemas.add::<TopicConfig>(&json!({"retention_ms": 86_400_000}));
    schemas.add::<CreateTopicRequest>(&json!({
        "name": "orders", "partitions": 8, "replication_factor": 1, "config": config,
    }));
    schemas.add::<ConfigRequest>(&json!({"retention_ms": null, "segment_bytes": 1_048_576}));
    schemas.add::<ModeRequest>(&json!({"mode": "gossip"}));

    schemas.add::<DeleteRecordsRequest>(&json!({"partition": 0, "before": 100}));
    schemas.add::<EmptiedAnswer>(&json!({"topic": "orders", "records": 42}));
    schemas.add::<PreviewAnswer>(&json!({"warnings": ["Messages that all groups and queues have finished will be deleted."]}));
    schemas.add::<DeletedAnswer>(&json!({"deleted": "orders"}));

    schemas.add::<FollowerAnswer>(&json!({"node": 1, "lag": 12, "lag_ms": 4}));
    let partition = schemas.add::<PartitionAnswer>(&json!({
        "partition": 0, "leader": 3, "leader_http": "10.0.0.3:7070", "replicas": [3], "isr": [3], "start": 0, "end": 42,
        "bytes": 4096, "epoch": 0,
    }));
    schemas.add::<TopicAnswer>(&json!({
        "name": "orders", "id": ID, "mode": "leader", "replication_factor": 1, "created": TIME, "config": config,
        "effective": {"retention_ms": 86_400_000, "segment_bytes": 268_435_456, "max_message_bytes": 1_114_112},
        "partitions": [partition],
    }));

    let summary = schemas.add::<TopicSummary>(&json!({
        "name": "orders", "id": ID, "mode": "leader", "partitions": 1, "replication_factor": 1, "records": 42,
        "bytes": 4096, "created": TIME, "leaders": [3], "placement": [{"partition": 0, "leader": 3, "replicas": [3],
        "isr": [3]}], "health": "ok",
    }));
    schemas.add::<TopicsAnswer>(&json!({"topics": [summary], "total": 2, "next": "orders"}));
    schemas.add::<TopicNamesAnswer>(&json!({"topics": ["audit", "orders"]}));

    schemas.add::<ReplicasAnswer>(&json!({
        "topic": "orders", "mode": "leader", "partitions": [{"partition": 0, "leader": 3,
        "leader_http": "10.0.0.3:7070", "epoch": 0, "replicas": [3], "isr": [3], "start": 0, "high_watermark": 42}],
    }));

    let subscribers = schemas.add::<TopicSubscribersAnswer>(&json!({
        "topic": "news", "nodes": [0, 2], "subscribed": [0], "readers": [2],
        "homes": [1, 2, 4], "names": ["A", "C"], "mode": "gossip",
    }));
    schemas.add::<SubscribersAnswer>(&json!({
        "topics": [subscribers], "node_names": {"0": "A", "1": "B", "2": "C", "3": "D", "4": "E"},
    }));
}

#[rustfmt::skip]
fn monitoring(schemas: &mut Components) {
    let link = schemas.add::<LinkAnswer>(&json!({"node": 1, "liveness": "alive", "round_trip_us": 180}));
    let node = schemas.add::<NodeStatsAnswer>(&json!({
        "id": 0, "uptime_ms": 5000, "connections": 2, "partitions_led": 3, "counters": CountersAnswer::default(),
        "links": [link],
    }));
    let down = schemas.add::<UnavailableNodeAnswer>(&json!({"node": 2, "reason": "node 2 is down"}));
    schemas.add::<StatsAnswer>(&json!({"time": TIME, "nodes": [node], "unavailable": [down]}));

    let rates = json!({"records_published": 120.4, "bytes_published": 9632.5, "records_delivered": 240.8, "bytes_delivered": 19_264.5});
    schemas.add::<HistoryAnswer>(&json!({"samples": [{"time": TIME, "rates": rates, "disks": [{"node": 0, "used_percent": 20.5}]}]}));
    schemas.add::<TopicRatesAnswer>(&json!({"topics": [{"name": "orders", "rates": rates}]}));

    schemas.add::<ConnectionsAnswer>(&json!({"connections": [{
        "node": 0, "client": "10.0.0.9:50312", "protocol": "kafka", "user": "alice", "agent": "billing", "tls": true,
        "opened": TIME, "bytes_received": 4096, "bytes_sent": 812,
    }]}));

    let log = schemas.add::<LogProgressAnswer>(&json!({"partition": 0, "writer": 0, "records": 120}));
    let replica = schemas.add::<ReplicaProgressAnswer>(&json!({"partition": 0, "behind": 20}));
    let node = schemas.add::<NodeProgressAnswer>(&json!({
        "node": 1, "role": "assigned", "reachable": false, "heard": TIME, "logs": [replica],
    }));
    let state = schemas.add::<SwitchNodeAnswer>(&json!({"node": 1, "state": "switched"}));
    let group = schemas.add::<SwitchGroupAnswer>(&json!({"name": "billing", "remaining": 7}));
    let switch = schemas.add::<SwitchAnswer>(&json!({
        "from": "leader", "to": "gossip", "from_partitions": 8, "time": TIME, "done": false, "nodes": [state],
        "groups": [group], "groups_total": 1,
    }));
    schemas.add::<ProgressAnswer>(&json!({
        "topic": "orders", "mode": "gossip", "time": TIME, "node": 0, "logs": [log], "nodes": [node],
        "converged": false, "switch": switch, "node_names": {"0": "A", "1": "B"},
    }));
}

#[rustfmt::skip]
fn mqtt(schemas: &mut Components) {
    let session = json!({
        "client_id": "pump-7", "user": "pumps", "online": true, "node": 1, "since": TIME, "expiry_ms": 3_600_000,
        "subscription_count": 1,
    });
    let outage = json!({"partition": 3, "reason": "its leader has not answered in time"});
    let subscription = json!({"filter": "plant/7/#", "qos": 1});
    let lag = json!({"topic": "mqtt", "lag": 12});
    let message = json!({"name": "plant/7/temp", "topic": "mqtt", "bytes": 48, "timestamp": TIME});

    schemas.add::<MqttSessionQuery>(&json!({"prefix": "pump", "online": true, "after": "pump-6", "max": 1}));
    schemas.add::<MqttSessionSummary>(&session);
    schemas.add::<MqttCoordinatorOutage>(&outage);
    schemas.add::<MqttSessionsAnswer>(&json!({"sessions": [session], "next": "pump-7", "unavailable": [outage]}));
    schemas.add::<MqttSessionRequest>(&json!({"client_id": "pump-7"}));
    schemas.add::<MqttSubscription>(&subscription);
    schemas.add::<MqttTopicLag>(&lag);
    schemas.add::<MqttSessionAnswer>(&json!({
        "session": session, "will_topic": "plant/7/state", "subscriptions": [subscription], "open_outgoing": 2,
        "open_incoming": 0, "topics": [lag], "address": "10.0.7.21:50312", "protocol": "3.1.1", "keep_alive_seconds": 60,
        "last_disconnect_at": TIME, "last_disconnect_reason": "keep_alive_timeout",
    }));
    schemas.add::<MqttDeletedAnswer>(&json!({"deleted": "pump-7", "confirmed": true}));

    schemas.add::<MqttRetainedRequest>(&json!({"filter": "plant/+/temp", "after": "plant/6/temp", "max": 1}));
    schemas.add::<MqttRetainedMessage>(&message);
    schemas.add::<MqttRetainedAnswer>(&json!({"messages": [message], "next": "plant/7/temp", "unavailable": []}));
    schemas.add::<MqttSessionsDeletedAnswer>(&json!({"deleted": 100, "unconfirmed": 0, "next": "pump-7", "unavailable": []}));
    schemas.add::<MqttTreeRequest>(&json!({"prefix": "plant/7/", "max": 100}));
    schemas.add::<MqttTreeAnswer>(&json!({"branches": ["plant/7/valves/"], "messages": [message], "unavailable": []}));
    schemas.add::<MqttNameRequest>(&json!({"name": "plant/7/temp"}));
    schemas.add::<MqttRetainedDeletedAnswer>(&json!({"deleted": 1, "unavailable": []}));

    schemas.add::<MqttPublishRequest>(&json!({"name": "plant/7/temp", "messages": ["21"], "headers": {}, "retain": true}));
    schemas.add::<MqttPublishedAnswer>(&json!({"name": "plant/7/temp", "published": 1}));
    schemas.add::<MqttStreamRequest>(&json!({"filters": ["plant/#"], "skip_retained": false}));
}

#[rustfmt::skip]
fn cluster(schemas: &mut Components) {
    let broker = schemas.add::<BrokerEntry>(&json!({"id": 3, "peer": "10.0.0.3:7946", "http": "http://10.0.0.3:7070"}));
    schemas.add::<BrokerMap>(&json!({"version": 1, "brokers": [broker]}));
    schemas.add::<HealthAnswer>(&json!({"status": "ok"}));

    schemas.add::<ConfinementAnswer>(&json!({"node": 7, "topics": ["prices", "shop7.*"], "users": ["till7-*"]}));
    schemas.add::<ConfineNodeRequest>(&json!({"topics": ["prices", "shop7.*"], "users": ["till7-*"]}));
    schemas.add::<EdgeAnswer>(&json!({"last_seen": TIME, "unsent_messages": 12}));
    let disk = schemas.add::<DiskAnswer>(&json!({"used_bytes": 21_474_836_480_u64, "free_bytes": 85_899_345_920_u64}));

    let node = schemas.add::<NodeAnswer>(&json!({
        "id": 3, "corner": "011", "liveness": "alive", "since": TIME, "round_trip_us": 180, "version": "0.2.0",
        "health": "ok", "disk": disk, "controller": true, "role": "voter", "state": "active", "fenced": false,
        "neighbours": [1, 2], "peer": "10.0.0.3:7946", "http": "10.0.0.3:7070", "rack": "a", "slot": 2,
        "incarnation": 1,
    }));
    schemas.add::<ClusterAnswer>(&json!({
        "id": 3, "cluster": "00112233445566778899aabbccddeeff", "controller": 3, "term": 7, "revision": 42,
        "free_id": 0, "voters_changing": false, "has_majority": true, "silent_voters": [], "nodes": [node],
    }));

    schemas.add::<StatusAnswer>(&json!({
        "node": "hark", "version": "0.2.0", "storage_id": ID, "store": "log", "health": "ok", "started": TIME,
        "unsent_messages": 0, "discarded_messages": 0,
        "uptime_ms": 5000, "topics": 1, "partitions": 8, "partitions_led": 3, "partitions_lacking": 0,
        "partitions_unavailable": 0, "groups": 0, "connections": 2, "counters": {"records_published": 0,
        "bytes_published": 0, "publishes_failed": 0, "records_delivered": 0, "bytes_delivered": 0, "polls_waiting": 0,
        "bytes_in_flight": 0, "commits": 0, "calls_sent": 0, "calls_failed": 0, "calls_answered": 0, "bytes_copied": 0,
        "bytes_copied_again": 0}, "id": 3, "cluster": "00112233445566778899aabbccddeeff", "controller": 3, "term": 7,
        "revision": 42, "free_id": 0, "voters_changing": false, "has_majority": true, "silent_voters": [],
        "nodes": [node], "subscriptions": ["news"],
    }));
}

#[rustfmt::skip]
fn users(schemas: &mut Components) {
    schemas.add::<WhoamiAnswer>(&json!({
        "user": "alice", "admin": false, "login": "required", "cluster": "0123456789abcdef0123456789abcdef",
        "time": TIME, "servers": ["10.0.0.1:7070"], "allowed": ["describe", "describe-configs"],
        "can_create_topics": false,
    }));

    schemas.add::<CreateUserRequest>(&json!({"name": "alice", "password": "correct horse", "admin": false}));
    schemas.add::<ChangeUserRequest>(&json!({"password": "battery staple"}));
    schemas.add::<CreateTokenRequest>(&json!({"name": "ci", "expires_in_ms": 7_776_000_000_u64}));
    let token = schemas.add::<TokenAnswer>(&json!({"name": "ci", "created": TIME, "expires": 1_775_001_600_000_u64}));
    let user = schemas.add::<UserAnswer>(&json!({
        "name": "alice", "admin": false, "has_password": true, "tokens": [token],
    }));
    schemas.add::<UsersAnswer>(&json!({"users": [user]}));

    schemas.add::<SetIssuerRequest>(&json!({"name": "corp", "iss": "https://login.example.com", "audiences": ["hark"]}));
    let key = schemas.add::<IssuerKeyAnswer>(&json!({"id": "2026-01", "kind": "RSA"}));
    let issuer = schemas.add::<IssuerAnswer>(&json!({
        "name": "corp", "iss": "https://login.example.com", "audiences": ["hark"], "user_claim": "sub", "roles_claim": "roles",
        "keys_from": "https://login.example.com/.well-known/openid-configuration", "keys": [key], "fetch_error": null,
    }));
    schemas.add::<IssuersAnswer>(&json!({"issuers": [issuer]}));

    let limits = schemas.add::<QuotaValues>(&json!({"connections": 100, "bytes_in_per_second": 1_000_000}));
    let quotas = schemas.add::<UserQuotas>(&json!({"user": "alice", "limits": limits}));
    schemas.add::<QuotasAnswer>(&json!({"quotas": [quotas]}));
    schemas.add::<ChangeQuotasRequest>(&json!({"user": "alice", "set": limits, "remove": ["groups"]}));
    let budget = schemas.add::<BudgetAnswer>(&json!({
        "name": "connections", "in_bytes": false, "capacity": 2000, "used": 12, "full": false, "largest_user": "alice", "largest_used": 9,
    }));
    let usage = schemas.add::<UserUsage>(&json!({
        "user": "alice", "held": {"connections": 9}, "memory_bytes": 0, "limits": limits,
    }));
    schemas.add::<QuotaUsageAnswer>(&json!({"budgets": [budget], "users": [usage]}));

    let acl = schemas.add::<Acl>(&json!({
        "principal": "alice", "effect": "allow", "operation": "read", "resource": "topic", "name": "orders.*",
    }));
    schemas.add::<AclsAnswer>(&json!({"acls": [acl]}));
    let imported = schemas.add::<ImportedUser>(&json!({"name": "sensor"}));
    schemas.add::<ImportRequest>(&json!({"users": [imported], "acls": [acl], "dry_run": true}));
    schemas.add::<ImportAnswer>(&json!({
        "users_added": 1, "passwords_changed": 0, "passwords_kept": [], "acls_added": 1, "users_free": 127_999, "mqtt_acls_free": 256_000,
    }));
}

#[rustfmt::skip]
fn transactions(schemas: &mut Components) {
    schemas.add::<TransactCommit>(&json!({"group": "billing", "from": CURSOR, "cursor": CURSOR}));
    schemas.add::<TransactAck>(&json!({"group": "mailers", "leases": ["9e3779b97f4a7c14-12c-2-477b7f"]}));
    schemas.add::<TransactRequest>(&json!({
        "id": "order-17", "messages": [{"topic": "invoices", "message": "a"}, {"topic": "mail", "message": "b"}],
    }));
    schemas.add::<TransactAnswer>(&json!({"id": "order-17", "receipts": []}));
    let partition = schemas.add::<TransactionPartition>(&json!({"topic": "invoices", "partition": 0}));
    let open = schemas.add::<TransactionAnswer>(&json!({
        "id": "billing-1", "state": "open", "age_ms": 4200, "timeout_ms": 60_000,
        "partitions": [partition], "groups": ["billing"],
    }));
    schemas.add::<TransactionsAnswer>(&json!({"transactions": [open]}));
    schemas.add::<AbortTransaction>(&json!({"id": "billing-1"}));
}

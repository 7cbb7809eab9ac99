//! The table of operations. Operation ids are public: generated clients name their methods after them.

use door_http::batches::{BatchQuery, ProducerQuery};
use door_http::browse::BrowseQuery;
use door_http::fetch::FetchQuery;
use door_http::follow::FollowQuery;
use door_http::last::LastQuery;
use door_http::lists::{GroupsQuery, NamesQuery, TopicsQuery};
use door_http::poll::PollQuery;
use door_http::publish::{PublishQuery, RecordsQuery};
use door_http::scheduled::{CancelQuery, DelayedListQuery};
use http_api::*;
use serde_json::{Value, json};

use super::operation::{JSON, Operation, logins, op};
use super::schemas::reference;
use crate::access::{DeleteUserQuery, TokenQuery};
use crate::groups::GroupQuery;
use crate::history::HistoryQuery;
use crate::nodes::LossQuery;
use crate::queues::MessagesQuery;
use crate::status::ReadyQuery;
use crate::topics::{CreateQuery, DescribeQuery};

const OCTETS: &str = "application/octet-stream";

pub(super) fn by_tag() -> [(&'static str, Vec<Operation>); 9] {
    [
        ("publish", publish()),
        ("read", read()),
        ("groups", groups()),
        ("queues", queues()),
        ("topics", topics()),
        ("mqtt", mqtt()),
        ("cluster", cluster()),
        ("node", node()),
        ("users", users()),
    ]
}

fn binary(description: &str) -> Value {
    json!({"type": "string", "format": "binary", "description": description})
}

#[rustfmt::skip]
fn publish() -> Vec<Operation> {
    let accepted = "Accepted, but not yet on disk. Only with `acks=0`.";
    let id = "The message's id, quoted or not. A repeat within five minutes gets the first receipt. An NDJSON line without `id` gets `KEY:LINE`.";
    let if_match = "Like `if_version`: the `ETag` of the key's newest message, or `*` for `present`.";
    let if_none_match = "`*` publishes only if the key has no value.";

    vec![
        op("POST /publish", "publish", "Publish one message")
            .query::<PublishQuery>().request_header("Idempotency-Key", "acks", id).body::<PublishRequest>()
            .request_header("If-Match", "acks", if_match).request_header("If-None-Match", "acks", if_none_match)
            .ok_either::<Receipt, ScheduleReceipt>("The message is on disk. A delayed one gets a `ScheduleReceipt`.")
            .status::<BulkReceipt>(202, accepted),
        op("POST /topics/{topic}/records", "publishRecords", "Publish raw bytes, or many messages as NDJSON")
            .describe(&[
                "NDJSON is published as it arrives. The body size limit applies to each line, not to the whole body.",
                "An error response says how many leading lines are on disk; later lines may be stored too.",
                "The content type may also be `ndjson`, `jsonl` or `x-jsonlines`.",
            ])
            .query::<RecordsQuery>().request_header("Idempotency-Key", "acks", id).security(logins(&["tokenInQuery"]))
            .request_header("If-Match", "acks", if_match).request_header("If-None-Match", "acks", if_none_match)
            .body_as(OCTETS, binary("One message. Every content type other than NDJSON is treated this way."))
            .body_as("application/x-ndjson", reference::<PublishLine<'_>>())
            .response(200, "On disk: a `Receipt` or `ScheduleReceipt` for raw bytes, a `BulkReceipt` for NDJSON. With `each`, `LineResults`.", &[(JSON, json!({
                "oneOf": [reference::<Receipt>(), reference::<BulkReceipt>(), reference::<ScheduleReceipt>(), reference::<LineResults>()],
            }))])
            .status::<BulkReceipt>(202, accepted),
        op("HEAD /topics/{topic}/records", "probeRecords", "Check the right to publish, as some senders of webhooks do")
            .security(logins(&["tokenInQuery"])).response(200, "The caller may publish. The topic need not exist.", &[]),
        op("POST /transactions", "transact", "Publish messages and finish their input, all or nothing")
            .describe(&["After an error with status 503 the outcome is unknown. Repeat the request with the same `id`."])
            .body::<TransactRequest>().ok::<TransactAnswer>("The transaction is committed, and its messages can be read."),
        op("GET /admin/transactions", "listTransactions", "List the unfinished transactions")
            .ok::<TransactionsAnswer>("The transactions that the client may describe."),
        op("POST /admin/transactions/abort", "abortTransaction", "Abort a producer's open transaction")
            .body::<AbortTransaction>().ok::<AbortTransaction>("The transaction is aborted."),
        op("GET /topics/{topic}/scheduled", "listScheduled", "List a topic's scheduled messages")
            .query::<DelayedListQuery>().ok::<ScheduledAnswer<'_>>("One page of messages, soonest first."),
        op("DELETE /topics/{topic}/scheduled/{id}", "cancelScheduled", "Cancel a scheduled message")
            .query::<CancelQuery>().ok::<DeletedAnswer>("The message will never be delivered."),
        op("POST /producers", "newProducer", "Allocate an idempotent producer id")
            .describe(&["With `topic`, also returns the topic's metadata, and creates the topic as a publish would."])
            .query::<ProducerQuery>().ok::<ProducerAnswer>("The new producer id."),
        op("POST /topics/{topic}/batches", "publishBatch", "Publish one encoded batch idempotently")
            .describe(&[
                "The body is exactly one Kafka RecordBatch v2, optionally compressed.",
                "A batch with a producer id, epoch and sequence number can be retried safely: a duplicate is not",
                "appended again, and its receipt has `duplicate` set and the offsets of the original.",
                "Sequence numbers count a producer's records in one partition from 0, and wrap after 2147483647.",
                "Duplicates are detected among the producer's five most recent batches.",
            ])
            .query::<BatchQuery>().body_as(OCTETS, binary("One RecordBatch v2."))
            .ok::<BatchReceipt>("The batch is on disk.").status::<BulkReceipt>(202, accepted),
    ]
}

#[rustfmt::skip]
fn read() -> Vec<Operation> {
    let start = "Without `cursor` and `from`, reading starts at the next published record. If the topic does not exist \
                 yet but a publish would create it, the request waits for it and reads from its first record.";
    let in_body = "The parameters may be in the query, or in a JSON object in the body, which allows longer cursors.";
    let poll = |op: Operation| op.query::<PollQuery>().ok::<PollAnswer<'_>>("The records; none if the poll timed out.");
    let batches = |op: Operation| op.query::<FetchQuery>()
        .response(200, "The available batches.", &[(OCTETS, binary("A line of JSON, then record batches."))]);
    let browse = |op: Operation| op.query::<BrowseQuery>().ok::<BrowseAnswer<'_>>("One page of records.");
    let events = "One event per record: its data is a `Record`, and its id is the cursor after it. A `gap` event holds \
                  a `Gap`. An `unavailable` event holds `{\"unavailable\": [Unavailable, …]}`, and is sent whenever \
                  the set of unreadable partitions changes. An `error` event holds an `ErrorBody` and ends the stream. \
                  Comments are heartbeats.";
    let stream = |op: Operation| op.query::<FollowQuery>()
        .request_header("Last-Event-ID", "prefer", "A cursor. It takes precedence over the `cursor` parameter.")
        .response(200, events, &[("text/event-stream", reference::<String>())]);

    vec![
        poll(op("GET /poll", "poll", "Read records, with long polling")).describe(&[
            start,
            "In a group, reading continues at the committed offsets, `from` (default `earliest`) applies to partitions",
            "without a commit, and `cursor` is committed before anything is read.",
            "Because a group poll changes state, browsers must send it as POST.",
        ]),
        poll(op("POST /poll", "pollByPost", "Poll with POST, for long cursors and for groups in browsers"))
            .describe(&[in_body, "In the body, `partition` may be a list of numbers, and a list `topics` may replace `topic`."])
            .query_in_body(json!({"topics": {"type": "array", "items": {"type": "string"}, "description": "Names and patterns, instead of `topic`."}})),
        batches(op("GET /topics/{topic}/batches", "pollBatches", "Read stored batches, with long polling")).describe(&[
            "The fastest way to read, for clients that decode record batches. The response is one line of JSON",
            "(`BatchesAnswer`), followed by the Kafka RecordBatch v2 batches of each partition that it lists.",
            start,
        ]),
        batches(op("POST /topics/{topic}/fetch", "fetchBatches", "Read stored batches with POST, for long cursors"))
            .describe(&[in_body]).query_in_body(json!({})),
        stream(op("GET /topics/{topic}/stream", "stream", "Follow a topic with server-sent events"))
            .describe(&[
                start,
                "The first block holds only an id, so a client that disconnects early resumes where it started.",
                "With up to 64 partitions every event has an id; with more, only the last event of each burst does.",
                "If the client accepts only event streams, status 503 is sent as an `error` event in a stream that",
                "then ends, so that browsers reconnect.",
            ])
            .security(logins(&["tokenInQuery"])),
        stream(op("POST /topics/{topic}/stream", "streamWithBody", "Follow a topic with POST, for long cursors"))
            .describe(&[in_body]).query_in_body(json!({})),
        op("GET /topics/{topic}/ws", "socket", "Follow and publish over WebSocket")
            .describe(&[start, "With `from=none`, the client only publishes."])
            .query::<FollowQuery>().security(logins(&["tokenInQuery"]))
            .response(101, "Text frames: `SocketFrame` to the client, `PublishLine` from the client.", &[]),
        op("GET /topics/{topic}/last", "last", "Get the newest message of a topic, by timestamp and then by offset")
            .query::<LastQuery>().request_header("If-None-Match", "require_current", "The `ETag` of an earlier response for this key.")
            .response(304, "The key has not changed since the version in `If-None-Match`.", &[])
            .ok::<LastAnswer<'_>>("The newest message, or null.")
            .response_header("ETag", "With `key`: the version of the message, for `If-Match`."),
        browse(op("GET /topics/{topic}/browse", "browse", "Page through a topic, search it, or follow it")).describe(&[
            "Never creates a topic or joins a group. Give at most one of `from`, `cursor` and `since`.",
            "A search is bounded per request, so continue with `next` until it is null.",
        ]),
        browse(op("POST /topics/{topic}/browse", "browseByPost", "Browse with POST, for long cursors"))
            .describe(&[in_body]).query_in_body(json!({})),
    ]
}

#[rustfmt::skip]
fn groups() -> Vec<Operation> {
    vec![
        op("POST /subscribe", "subscribe", "Join a group, or subscribe a node to topics")
            .describe(&["A node can subscribe to a topic of either mode, even before the topic exists."])
            .body::<SubscribeRequest>()
            .ok_either::<AssignmentAnswer, SubscriptionAnswer>("The assignment, or the node's subscription."),
        op("POST /unsubscribe", "unsubscribe", "Leave a group, or unsubscribe a node from topics")
            .body::<UnsubscribeRequest>()
            .ok_either::<CommitAnswer, SubscriptionAnswer>("The consumer has left, or the node is unsubscribed."),
        op("POST /commit", "commit", "Commit a group's offsets")
            .body::<CommitRequest>().ok::<CommitAnswer>("The commit is on disk."),
        op("GET /admin/groups", "listGroups", "List groups").query::<GroupsQuery>().ok::<GroupsAnswer>("The groups."),
        op("GET /admin/groups/{group}", "describeGroup", "Describe a group")
            .query::<GroupQuery>().ok::<GroupAnswer>("The group."),
        op("DELETE /admin/groups/{group}", "deleteGroup", "Delete a group without members")
            .query::<GroupQuery>().ok::<DeletedAnswer>("The group is deleted."),
        op("POST /admin/groups/{group}/reset", "resetGroup", "Reset the offsets of a group without members")
            .query::<GroupQuery>().body::<ResetRequest>().ok::<GroupAnswer>("The updated group."),
    ]
}

#[rustfmt::skip]
fn queues() -> Vec<Operation> {
    const RESULTS: &str = "At least one answer is on disk.";
    vec![
        op("POST /take", "take", "Wait for messages of a queue, and lease them")
            .body::<TakeRequest>().ok::<TakeAnswer<'_>>("The leases are on disk."),
        op("POST /ack", "ack", "Finish leased messages").body::<AckRequest>().ok::<LeasesAnswer>(RESULTS),
        op("POST /nack", "nack", "Give leased messages back for another attempt")
            .body::<NackRequest>().ok::<LeasesAnswer>(RESULTS),
        op("POST /extend", "extend", "Restart leases").body::<ExtendRequest>().ok::<LeasesAnswer>(RESULTS),
        op("POST /reject", "reject", "Fail leased messages without another attempt")
            .body::<RejectRequest>().ok::<LeasesAnswer>(RESULTS),
        op("POST /admin/groups", "createQueue", "Create a queue")
            .body::<CreateGroupRequest>().status::<GroupAnswer>(201, "The queue exists with these settings."),
        op("PATCH /admin/groups/{group}", "configureQueue", "Change the settings of a queue, or pause it")
            .query::<GroupQuery>().body::<QueueConfigRequest>().ok::<GroupAnswer>("The updated queue."),
        op("GET /admin/groups/{group}/messages", "listQueueMessages", "List the open or failed messages of a queue")
            .query::<MessagesQuery>().ok::<QueueMessagesAnswer<'_>>("One page of messages."),
        op("POST /admin/groups/{group}/purge", "purgeQueue", "Give up the messages of a queue that are neither leased nor failed")
            .query::<GroupQuery>().ok::<GroupAnswer>("The updated queue."),
        op("POST /admin/groups/{group}/redrive", "redrive", "Deliver failed messages again, to this queue only")
            .query::<GroupQuery>().body::<RedriveRequest>().body_is_optional().ok::<RedriveAnswer>("The counts."),
        op("POST /admin/groups/{group}/discard", "discardMessages", "Give up chosen messages of a queue")
            .query::<GroupQuery>().body::<DiscardRequest>().ok::<RedriveAnswer>("The counts."),
        op("DELETE /admin/groups/{group}/failed", "discardFailed", "Give up the failed messages of a queue")
            .query::<GroupQuery>().ok::<RedriveAnswer>("The counts."),
    ]
}

#[rustfmt::skip]
fn topics() -> Vec<Operation> {
    vec![
        op("GET /topic-names", "topicNames", "List the topic names known to this node")
            .query::<NamesQuery>().ok::<TopicNamesAnswer>("The names."),
        op("GET /subscribers", "subscribers", "List topics with their subscribed nodes")
            .ok::<SubscribersAnswer>("The topics."),
        op("GET /topics", "listTopicsAlias", "List topics (an alias of GET /admin/topics)")
            .query::<TopicsQuery>().ok::<TopicsAnswer>("The topics."),
        op("GET /admin/topics", "listTopics", "List topics").query::<TopicsQuery>().ok::<TopicsAnswer>("The topics."),
        op("POST /admin/topics", "createTopic", "Create a topic, from query parameters or a body")
            .query::<CreateQuery>().body::<CreateTopicRequest>().body_is_optional()
            .status::<TopicAnswer>(201, "The new topic."),
        op("GET /admin/topics/{topic}", "describeTopic", "Describe a topic")
            .query::<DescribeQuery>().ok::<TopicAnswer>("The topic."),
        op("PATCH /admin/topics/{topic}", "configureTopic", "Change a topic's settings")
            .body::<ConfigRequest>().ok::<TopicAnswer>("The updated topic."),
        op("DELETE /admin/topics/{topic}", "deleteTopic", "Delete a topic and its records permanently")
            .ok::<DeletedAnswer>("The topic is deleted."),
        op("POST /admin/topics/{topic}/mode", "switchMode", "Change the mode of a topic while it is in use")
            .body::<ModeRequest>().ok::<TopicAnswer>("The updated topic."),
        op("GET /admin/topics/{topic}/progress", "topicProgress", "Show how far each node is behind on a topic")
            .ok::<ProgressAnswer>("The progress of the replicas, and of the latest change of mode or partitions."),
        op("POST /admin/topics/{topic}/delete-records", "deleteRecords", "Delete records before an offset")
            .body::<DeleteRecordsRequest>().ok::<PartitionAnswer>("The updated partition."),
        op("POST /admin/topics/{topic}/empty", "emptyTopic", "Delete all records of a topic permanently")
            .ok::<EmptiedAnswer>("The records are deleted."),
        op("POST /admin/topics/{topic}/preview", "previewSettings", "Find out whether a change of settings would delete messages")
            .body::<ConfigRequest>().ok::<PreviewAnswer>("The warnings. Nothing was changed."),
        op("GET /replicas/{topic}", "replicas", "List the replicas of a topic").ok::<ReplicasAnswer>("The replicas."),
    ]
}

#[rustfmt::skip]
fn mqtt() -> Vec<Operation> {
    let in_body = "Takes the parameters in the body, which allows longer values.";
    let sessions = "One page of sessions.";
    let retained = "One page of messages, without their payloads.";
    let events = "An unnamed event holds a `Record` whose key is the name. A retained message has the header `mqtt-retain`, and \
                  the event `live` follows the last of them. An `error` event holds an `ErrorBody` and ends the stream.";
    let repeat = "Repeat it with `next` as `after`, until there is none.";

    vec![
        op("POST /mqtt/publish", "publishMqtt", "Publish to an MQTT name")
            .describe(&["Needs the right that an MQTT client needs. After an error, some of the messages may be stored."])
            .body::<MqttPublishRequest>().ok::<MqttPublishedAnswer>("The messages are on disk."),
        op("POST /mqtt/stream", "streamMqtt", "Follow MQTT filters with server-sent events")
            .describe(&["An event's `id` is a cursor. With it in `cursor` or `Last-Event-ID`, a stream of the same filters continues on any node."])
            .body::<MqttStreamRequest>().response(200, events, &[("text/event-stream", reference::<String>())]),
        op("GET /admin/mqtt/sessions", "listMqttSessions", "List MQTT sessions")
            .query::<MqttSessionQuery>().ok::<MqttSessionsAnswer>(sessions),
        op("POST /admin/mqtt/sessions", "listMqttSessionsWithBody", "List MQTT sessions, with a body")
            .describe(&[in_body]).body::<MqttSessionQuery>().ok::<MqttSessionsAnswer>(sessions),
        op("POST /admin/mqtt/sessions/describe", "describeMqttSession", "Describe an MQTT session")
            .body::<MqttSessionRequest>().ok::<MqttSessionAnswer>("The session."),
        op("POST /admin/mqtt/sessions/delete", "deleteMqttSession", "Delete an MQTT session without its will")
            .body::<MqttSessionRequest>().ok::<MqttDeletedAnswer>("The session has ended."),
        op("POST /admin/mqtt/sessions/delete-matching", "deleteMqttSessions", "Delete a page of MQTT sessions without their wills")
            .describe(&["Needs at least one condition. A session that no longer meets them stays.", repeat])
            .body::<MqttSessionQuery>().ok::<MqttSessionsDeletedAnswer>("The sessions have ended."),
        op("GET /admin/mqtt/retained", "listMqttRetained", "List retained MQTT messages")
            .query::<MqttRetainedRequest>().ok::<MqttRetainedAnswer>(retained),
        op("POST /admin/mqtt/retained", "listMqttRetainedWithBody", "List retained MQTT messages, with a body")
            .describe(&[in_body]).body::<MqttRetainedRequest>().ok::<MqttRetainedAnswer>(retained),
        op("POST /admin/mqtt/retained/tree", "listMqttRetainedLevel", "List one level of the retained MQTT names")
            .body::<MqttTreeRequest>().ok::<MqttTreeAnswer>("One page of the level."),
        op("POST /admin/mqtt/retained/read", "readMqttRetained", "Read a retained MQTT message")
            .body::<MqttNameRequest>().ok::<RecordAnswer<'_>>("The message, with its name as the key."),
        op("POST /admin/mqtt/retained/delete", "deleteMqttRetained", "Delete a page of retained MQTT messages")
            .describe(&["`filter` is required. Subscribers get an empty message for each name.", repeat])
            .body::<MqttRetainedRequest>().ok::<MqttRetainedDeletedAnswer>("The messages are deleted."),
    ]
}

#[rustfmt::skip]
fn cluster() -> Vec<Operation> {
    let updated = "The updated cluster.";
    vec![
        op("GET /admin/nodes", "listNodes", "List the nodes").ok::<ClusterAnswer>("This node's view of the cluster."),
        op("GET /admin/stats", "clusterStats", "Get the counters and links of all nodes")
            .ok::<StatsAnswer>("The nodes that responded within half a second, and the others."),
        op("GET /admin/history", "history", "Get the last 15 minutes of the cluster, a topic or a group")
            .query::<HistoryQuery>().ok::<HistoryAnswer>("The samples of the nodes that responded."),
        op("GET /admin/rates", "topicRates", "Get the current rates of all topics").ok::<TopicRatesAnswer>("The rates."),
        op("GET /admin/connections", "listConnections", "List the connections of clients")
            .ok::<ConnectionsAnswer>("The connections."),
        op("POST /admin/backup", "backup", "Answer one call of `hark backup` or `hark restore`")
            .describe(&["Only for administrators. The page on formats describes the calls."])
            .body_as(OCTETS, binary("One call.")).response(200, "The call has succeeded.", &[(OCTETS, binary("Its response."))]),
        op("DELETE /admin/nodes/{node}", "removeNode", "Remove a node permanently; its id is never reused")
            .query::<LossQuery>().ok::<ClusterAnswer>(updated),
        op("POST /admin/nodes/{node}/drain", "drainNode", "Move a node's replicas away, and assign it no new ones")
            .ok::<ClusterAnswer>(updated),
        op("POST /admin/nodes/{node}/activate", "activateNode", "Let a drained node receive replicas again")
            .ok::<ClusterAnswer>(updated),
        op("POST /admin/nodes/{node}/confine", "confineNode", "Confine an edge node to some topics and users")
            .body::<ConfineNodeRequest>().ok::<ClusterAnswer>(updated),
        op("POST /admin/nodes/{node}/unconfine", "unconfineNode", "Give an edge node all topics and users again")
            .ok::<ClusterAnswer>(updated),
        op("POST /admin/nodes/{node}/replace", "replaceNode", "Let a stopped node restart with an empty data directory")
            .query::<LossQuery>().ok::<ClusterAnswer>(updated),
    ]
}

#[rustfmt::skip]
fn node() -> Vec<Operation> {
    let text = |content_type| (content_type, reference::<String>());
    vec![
        op("GET /", "index", "List all routes").response(200, "A plain-text page.", &[text("text/plain")])
            .response(302, "A client that accepts `text/html` is sent to the web console at `ui/`.", &[]),
        op("POST /internal/brokers", "receiveBrokers", "Receive the broker map from a discovery service")
            .describe(&["The map only suggests addresses. Nodes at those addresses must still authenticate."])
            .body::<BrokerMap>().ok::<HealthAnswer>("The map was accepted."),
        op("GET /status", "status", "Get the node's status").ok::<StatusAnswer>("The status."),
        op("GET /metrics", "metrics", "Get the node's Prometheus metrics")
            .describe(&["Returns OpenMetrics if the `accept` header prefers it, or else Prometheus text."])
            .response(200, "The metrics.", &[text("text/plain"), text("application/openmetrics-text")]),
        op("GET /healthz", "healthz", "Check liveness").security(json!([]))
            .ok::<HealthAnswer>("The process is running."),
        op("GET /readyz", "readyz", "Check readiness")
            .describe(&[
                "A node is not ready until it has registered with its cluster after starting, nor while it cannot",
                "reach a majority of the voters. It serves reads even then.",
            ])
            .query::<ReadyQuery>().security(json!([]))
            .ok::<HealthAnswer>("The node is ready. With `disk_full`, it still serves reads."),
        op("GET /openapi.json", "openapi", "Get this document")
            .response(200, "The OpenAPI document.", &[(JSON, json!({"type": "object"}))]),
    ]
}

#[rustfmt::skip]
fn users() -> Vec<Operation> {
    vec![
        op("GET /whoami", "whoami", "Get the client's identity and the node addresses")
            .ok::<WhoamiAnswer>("The identity."),
        op("GET /admin/users", "listUsers", "List users and their tokens").ok::<UsersAnswer>("The users."),
        op("POST /admin/users", "addUser", "Add a user; once one exists, clients must log in")
            .body::<CreateUserRequest>().status::<UserAnswer>(201, "The new user."),
        op("PATCH /admin/users/{user}", "changeUser", "Change a user's password or administrator status")
            .body::<ChangeUserRequest>().ok::<UserAnswer>("The updated user."),
        op("DELETE /admin/users/{user}", "deleteUser", "Delete a user, including tokens and rules")
            .query::<DeleteUserQuery>().ok::<DeletedAnswer>("The user is deleted."),
        op("POST /admin/users/{user}/tokens", "addToken", "Create a token")
            .body::<CreateTokenRequest>().status::<TokenAnswer>(201, "The new token, with its secret."),
        op("DELETE /admin/users/{user}/tokens", "revokeToken", "Revoke a token")
            .query::<TokenQuery>().ok::<DeletedAnswer>("The token is revoked."),
        op("GET /admin/issuers", "listIssuers", "List the issuers of JSON Web Tokens").ok::<IssuersAnswer>("The issuers."),
        op("POST /admin/issuers", "setIssuer", "Trust an issuer's tokens, or replace its settings")
            .body::<SetIssuerRequest>().ok::<IssuerAnswer>("The issuer."),
        op("DELETE /admin/issuers/{issuer}", "deleteIssuer", "Delete an issuer, including the rules for its users and roles")
            .ok::<DeletedAnswer>("The issuer is deleted."),
        op("GET /admin/quotas", "listQuotas", "List quotas").ok::<QuotasAnswer>("The quotas that were set."),
        op("POST /admin/quotas", "changeQuotas", "Set or remove quotas of a user")
            .body::<ChangeQuotasRequest>().ok::<UserQuotas>("The user's own quotas."),
        op("GET /admin/quotas/usage", "describeQuotaUsage", "Show who holds the node's budgets")
            .query::<crate::quotas::UsageQuery>().ok::<QuotaUsageAnswer>("The budgets, and the largest users."),
        op("GET /admin/acls", "listAcls", "List access rules").ok::<AclsAnswer>("The rules."),
        op("POST /admin/acls", "addAcl", "Add an access rule").body::<Acl>().ok::<Acl>("The added rule.")
            .response_header(WARNING_HEADER, "A reason why the rule will not work as expected. May be repeated."),
        op("DELETE /admin/acls", "removeAcl", "Remove an access rule").query::<Acl>().ok::<Acl>("The removed rule."),
        op("POST /admin/import", "importAccess", "Add many users with hashed passwords, and many rules")
            .body::<ImportRequest>().ok::<ImportAnswer>("What has changed, or would."),
    ]
}

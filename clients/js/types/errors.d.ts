/**
 * A code of the server. Each has a page in docs/errors, and later releases may add others.
 * @typedef {(
 *   "body_incomplete" | "body_timeout" | "body_too_large" | "busy" | "cluster_unavailable" | "commit_conflict" |
 *   "commit_failed" | "condition_failed" | "coordinator_unavailable" | "cross_origin" | "damaged" | "disk_full" |
 *   "empty_publish" | "forbidden_host" | "foreign_cursor" | "group_not_empty" | "id_reused" | "internal_error" |
 *   "invalid_batch" | "invalid_cursor" | "invalid_from" | "invalid_group_name" | "invalid_host" | "invalid_json" |
 *   "invalid_lease" | "invalid_node_id" | "invalid_partitions" | "invalid_path" | "invalid_query" |
 *   "invalid_replication_factor" | "invalid_request" | "invalid_session_timeout" | "invalid_setting" |
 *   "invalid_topic_name" | "json_too_deep" | "last_user" | "leader_unavailable" | "lease_lost" | "limit_reached" |
 *   "message_too_large" | "method_not_allowed" | "mode_not_available" | "no_place" | "node_in_use" | "not_a_member" |
 *   "not_authenticated" | "not_authorized" | "not_found" | "not_registered" | "offset_out_of_range" |
 *   "out_of_order_sequence" | "outcome_unknown" | "partly_published" | "producer_fenced" | "read_failed" |
 *   "rebalanced" | "reserved_name" | "shutting_down" | "store_stopped" | "tls_required" | "token_exists" |
 *   "too_many_connections" | "too_many_logins" | "too_many_partitions" | "too_many_topics" | "topic_changed" |
 *   "topic_exists" | "topic_full" | "topic_replaced" | "undecodable" | "unknown_group" | "unknown_issuer" |
 *   "unknown_message" | "unknown_node" | "unknown_partition" | "unknown_rule" | "unknown_token" | "unknown_topic" |
 *   "unknown_user" | "unsupported_media_type" | "unsupported_transfer_coding" | "user_exists" | "websocket_required" |
 *   "wrong_group_kind" | "wrong_topic"
 * )} ServerCode
 */
export type ServerCode = ("body_incomplete" | "body_timeout" | "body_too_large" | "busy" | "cluster_unavailable" | "commit_conflict" | "commit_failed" | "condition_failed" | "coordinator_unavailable" | "cross_origin" | "damaged" | "disk_full" | "empty_publish" | "forbidden_host" | "foreign_cursor" | "group_not_empty" | "id_reused" | "internal_error" | "invalid_batch" | "invalid_cursor" | "invalid_from" | "invalid_group_name" | "invalid_host" | "invalid_json" | "invalid_lease" | "invalid_node_id" | "invalid_partitions" | "invalid_path" | "invalid_query" | "invalid_replication_factor" | "invalid_request" | "invalid_session_timeout" | "invalid_setting" | "invalid_topic_name" | "json_too_deep" | "last_user" | "leader_unavailable" | "lease_lost" | "limit_reached" | "message_too_large" | "method_not_allowed" | "mode_not_available" | "no_place" | "node_in_use" | "not_a_member" | "not_authenticated" | "not_authorized" | "not_found" | "not_registered" | "offset_out_of_range" | "out_of_order_sequence" | "outcome_unknown" | "partly_published" | "producer_fenced" | "read_failed" | "rebalanced" | "reserved_name" | "shutting_down" | "store_stopped" | "tls_required" | "token_exists" | "too_many_connections" | "too_many_logins" | "too_many_partitions" | "too_many_topics" | "topic_changed" | "topic_exists" | "topic_full" | "topic_replaced" | "undecodable" | "unknown_group" | "unknown_issuer" | "unknown_message" | "unknown_node" | "unknown_partition" | "unknown_rule" | "unknown_token" | "unknown_topic" | "unknown_user" | "unsupported_media_type" | "unsupported_transfer_coding" | "user_exists" | "websocket_required" | "wrong_group_kind" | "wrong_topic");
export type ErrorCode = ServerCode | "unreachable" | "invalid_response" | "untrusted_certificate" | "token_unavailable" | "timeout" | "rejected" | "responder_failed" | "client_closed" | "producer_closed" | "gap" | "outdated";
/**
 * A code of the server, or one of the client itself.
 * @typedef {ServerCode | "unreachable" | "invalid_response" | "untrusted_certificate" | "token_unavailable" | "timeout" | "rejected" | "responder_failed" | "client_closed" | "producer_closed" | "gap" | "outdated"} ErrorCode
 */
/** A failure of Hark, or of the connection to it. Compare `code`; the message is for people. */
export declare class HarkError extends Error {
    /** @readonly */
    readonly code: ErrorCode;
    /**
     * The HTTP status, if there was a response.
     * @readonly
     */
    readonly status: number | undefined;
    /** @override */
    name: string;
    /**
     * @param {ErrorCode} code
     * @param {string} message
     * @param {{status?: number, cause?: unknown}} [details]
     */
    constructor(code: ErrorCode, message: string, details?: {
        status?: number;
        cause?: unknown;
    });
}
/** The login is missing or wrong, or lacks a right. */
export declare class AuthError extends HarkError {
    /** @override */
    name: string;
}
/** The topic, group or partition does not exist. */
export declare class NotFoundError extends HarkError {
    /** @override */
    name: string;
}
/** The request conflicts with the state of Hark, as with a failed condition, a lost lease or a reused id. */
export declare class ConflictError extends HarkError {
    /** @override */
    name: string;
}
/** The request is invalid, so repeating it does not help. */
export declare class InvalidError extends HarkError {
    /** @override */
    name: string;
}
/** The retries have ended without success. The request may have taken effect. */
export declare class UnavailableError extends HarkError {
    /** @override */
    name: string;
}
/** A subscription or a request got no message within its `timeoutMs`. */
export declare class TimeoutError extends HarkError {
    /** @override */
    name: string;
}
/**
 * Converts a response's body to an error. A proxy's response has no error code. If Hark has responded before, the addresses
 * are right, so a proxy's web page or status 404 means that the node is unavailable.
 * @param {number} status
 * @param {string} text
 * @param {string} server
 * @param {boolean} hasReachedHark
 */
export declare function errorOfResponse(status: number, text: string, server: string, hasReachedHark: boolean): AuthError;
/** @param {string} text */
export declare function parseJson(text: string): any;
/**
 * @param {unknown} error
 * @param {ErrorCode[]} codes
 */
export declare const hasCode: (error: unknown, ...codes: ErrorCode[]) => boolean;
export declare const clientClosed: () => InvalidError;

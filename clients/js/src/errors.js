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

/**
 * A code of the server, or one of the client itself.
 * @typedef {ServerCode | "unreachable" | "invalid_response" | "untrusted_certificate" | "token_unavailable" | "timeout" | "rejected" | "responder_failed" | "client_closed" | "producer_closed" | "gap" | "outdated"} ErrorCode
 */

/** A failure of Hark, or of the connection to it. Compare `code`; the message is for people. */
export class HarkError extends Error {
	/** @override */
	name = "HarkError";

	/**
	 * @param {ErrorCode} code
	 * @param {string} message
	 * @param {{status?: number, cause?: unknown}} [details]
	 */
	constructor(code, message, details = {}) {
		super(`${message} (${code})`, details);
		/** @readonly */
		this.code = code;
		/**
		 * The HTTP status, if there was a response.
		 * @readonly
		 */
		this.status = details.status;
	}
}

/** The login is missing or wrong, or lacks a right. */
export class AuthError extends HarkError {
	/** @override */
	name = "AuthError";
}

/** The topic, group or partition does not exist. */
export class NotFoundError extends HarkError {
	/** @override */
	name = "NotFoundError";
}

/** The request conflicts with the state of Hark, as with a failed condition, a lost lease or a reused id. */
export class ConflictError extends HarkError {
	/** @override */
	name = "ConflictError";
}

/** The request is invalid, so repeating it does not help. */
export class InvalidError extends HarkError {
	/** @override */
	name = "InvalidError";
}

/** The retries have ended without success. The request may have taken effect. */
export class UnavailableError extends HarkError {
	/** @override */
	name = "UnavailableError";
}

/** A subscription or a request got no message within its `timeoutMs`. */
export class TimeoutError extends HarkError {
	/** @override */
	name = "TimeoutError";
}

/**
 * Converts a response's body to an error. A proxy's response has no error code. If Hark has responded before, the addresses
 * are right, so a proxy's web page or status 404 means that the node is unavailable.
 * @param {number} status
 * @param {string} text
 * @param {string} server
 * @param {boolean} hasReachedHark
 */
export function errorOfResponse(status, text, server, hasReachedHark) {
	const error = parseJson(text)?.error;
	if (error?.code) {
		const ErrorClass = classOf(status);
		return new ErrorClass(error.code, error.message, { status });
	}

	const isNodeAbsent = hasReachedHark && (status < 400 || status === 404);
	const ErrorClass = isNodeAbsent ? UnavailableError : classOf(status);
	const foreign = `${server} responded with status ${status}, but not as Hark does: ${JSON.stringify(text.slice(0, 200))}`;
	return new ErrorClass("invalid_response", foreign, { status });
}

/** @param {string} text */
export function parseJson(text) {
	try {
		return JSON.parse(text);
	} catch {
		return undefined;
	}
}

/** @param {number} status */
function classOf(status) {
	if (status === 401 || status === 403) return AuthError;
	if (status === 404) return NotFoundError;
	if (status === 409 || status === 412) return ConflictError;
	const isTransient = status >= 500 || status === 408 || status === 429;
	return isTransient ? UnavailableError : InvalidError;
}

/**
 * @param {unknown} error
 * @param {ErrorCode[]} codes
 */
export const hasCode = (error, ...codes) => error instanceof HarkError && codes.includes(error.code);

export const clientClosed = () => new InvalidError("client_closed", "the client is closed; create another");

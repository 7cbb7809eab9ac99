/// <reference lib="esnext.disposable" />

/** An empty node on free ports. It ends with `stop`, with the scope of `await using`, or with this process. */
export interface HarkNode extends AsyncDisposable {
	/** The URL for HTTP and gRPC clients, as in `http://127.0.0.1:40123`. */
	readonly url: string;
	/** The `host:port` for Kafka clients. */
	readonly kafka: string;
	/** The `host:port` for MQTT clients. */
	readonly mqtt: string;
	/** Returns the node's log so far, by default only warnings and errors. This also works after `stop`. */
	messages(): string;
	/** Ends the node and deletes its data. Further calls do nothing. */
	stop(): Promise<void>;
}

/** The path of the `hark` program of this package. */
export const program: string;

/**
 * Starts a node with these options of `hark serve`, and waits until it is ready. Rejects with the node's messages if it
 * exits, or after `timeout` milliseconds (30,000 by default).
 */
export function startNode(options?: readonly string[], settings?: { timeout?: number }): Promise<HarkNode>;

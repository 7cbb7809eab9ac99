// Types that many files of the console share.

/** Anything that Preact can render. */
type Child = import("preact").ComponentChildren;

/** The colour of a state. No state is shown by colour alone. */
type Tone = "good" | "info" | "warn" | "bad";

type Scalar = string | number | boolean | null | undefined;

/** A `hark` command. An option that is `true` is a flag, and a list repeats its option. */
interface Command {
	name: string;
	args?: string[];
	options?: Record<string, Scalar | string[]>;
	/** A shell command whose output is piped in. */
	input?: string;
}

/** A request to the node that returns a `T`, with the `hark` command that does the same. */
interface Call<T = unknown> {
	method: "GET" | "POST" | "PATCH" | "DELETE";
	/** Relative to the node's address. */
	path: string;
	query?: Record<string, Scalar>;
	body?: object;
	/** A string explains why there is no such command. */
	hark: Command | string;
	/** The file from which the shown commands read `body.message`. */
	file?: string;
	/** Only carries the type. */
	response?: T;
}

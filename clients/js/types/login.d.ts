export type LoginOptions = {
    token?: string | (() => string | Promise<string>);
    user?: string;
    password?: string;
};
/** The credentials of a client. Concurrent requests share one call of the token function. */
export declare class Login {
    #private;
    /** @param {LoginOptions} options */
    constructor({ token, user, password }: LoginOptions);
    /** Returns the value of the header `authorization`, which is empty without a login. */
    authorization(): Promise<string>;
    /**
     * Makes the next request renew a token that a node has refused.
     * @param {string} refused
     */
    invalidate(refused: string): void;
}

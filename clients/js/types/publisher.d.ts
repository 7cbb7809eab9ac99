export class Publisher {
    /** @param {Connection} connection */
    constructor(connection: Connection);
    /** @param {string} topic @param {unknown} value @param {PublishOptions} options @returns {Promise<Receipt>} */
    publish(topic: string, value: unknown, options: PublishOptions): Promise<Receipt>;
    #private;
}
import type { PublishOptions } from "./index.js";
import type { Receipt } from "./index.js";
import type { Connection } from "./connection.js";

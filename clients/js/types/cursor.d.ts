export type Positions = Map<number, number>;
export type VarintReader = () => number;
/** The number of hexadecimal digits of a topic's id that every cursor has. */
export declare const ID_DIGITS = 16;
/**
 * Returns the positions in each topic, by the first digits of the topic's id.
 * @param {string} cursor
 * @returns {Map<string, Positions>}
 */
export declare function decodeCursor(cursor: string): Map<string, Positions>;
/**
 * Returns whether the cursor's topic did not exist when it was made.
 * @param {string} cursor
 */
export declare const awaitsTopic: (cursor: string) => boolean;

/**
 * Returns the positions in each topic, by the first digits of the topic's id.
 * @param {string} cursor
 * @returns {Map<string, Positions>}
 */
export function decodeCursor(cursor: string): Map<string, Positions>;
/** The number of hexadecimal digits of a topic's id that every cursor has. */
export const ID_DIGITS: 16;
export function awaitsTopic(cursor: string): boolean;
/**
 * The next offset of each partition.
 */
export type Positions = Map<number, number>;
export type VarintReader = () => number;

// Registers the codecs that kafkajs leaves to the application. These packages need no compiler.

import { createRequire } from "node:module";
import * as zstd from "@bokuweb/zstd-wasm";
import kafkajs from "kafkajs";
import * as lz4 from "lz4-napi";

/** @typedef {(bytes: Buffer) => Uint8Array} Transform */

/** @type {Record<"compress" | "uncompress", Transform>} */
const snappy = createRequire(import.meta.url)("snappyjs");
await zstd.init();

const { None, GZIP, Snappy, LZ4, ZSTD } = kafkajs.CompressionTypes;

/** @type {Record<string, import("kafkajs").CompressionTypes>} */
export const CODECS = { none: None, gzip: GZIP, snappy: Snappy, lz4: LZ4, zstd: ZSTD };

/** @param {Transform} compress @param {Transform} decompress */
const codec = (compress, decompress) => () => ({
	compress: async (/** @type {{buffer: Buffer}} */ encoder) => Buffer.from(compress(encoder.buffer)),
	decompress: async (/** @type {Buffer} */ bytes) => Buffer.from(decompress(bytes)),
});

kafkajs.CompressionCodecs[Snappy] = codec(snappy.compress, snappy.uncompress);
kafkajs.CompressionCodecs[LZ4] = codec(lz4.compressFrameSync, lz4.decompressFrameSync);
kafkajs.CompressionCodecs[ZSTD] = codec(zstd.compress, zstd.decompress);

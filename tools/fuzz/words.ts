/**
 * The fuzzer's dictionary of numbers and byte strings that are likely to trigger special cases, such as boundary values
 * and opcodes.
 */
import * as limits from '../../src/protocol/limits.ts';
import * as opcodes from '../../src/protocol/opcode.ts';
import { number } from './world/frames.ts';

/** Every opcode of the protocol. */
export const OPCODES: readonly number[] = Object.values(opcodes).filter((value) => typeof value === 'number');

const edges: readonly number[] = [
  ...Object.values(limits).filter((value) => typeof value === 'number'),
  0,
  2 ** 7,
  2 ** 8,
  2 ** 15,
  2 ** 16,
  2 ** 24,
  2 ** 31,
  2 ** 32,
];

/** The boundary values, each together with the integers just below and above it. */
export const NUMBERS: readonly number[] = [...new Set(edges.flatMap((edge) => [edge - 1, edge, edge + 1]))].map(
  (value) => value >>> 0,
);

export const WORDS: readonly Uint8Array[] = [
  ...OPCODES.map((opcode) => number(4, opcode)),
  ...['keyval', '127.0.0.1:6234', '{', '}', ',', '"', '\\', '\n', '0', '-1', 'null', '\u00e9', '\ufeff'].map((text) =>
    new TextEncoder().encode(text),
  ),
  new Uint8Array([0xff, 0xff, 0xff, 0xff, 0xff, 0xff]),
  new Uint8Array([0xc3]),
  new Uint8Array(16),
];

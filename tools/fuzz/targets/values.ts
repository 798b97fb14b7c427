/** Fuzzes the formats of edited values: packed collections, which any client can forge (Y4), and patches (Y7). */
import { Arena } from '../../../src/base/arena.ts';
import { headerOf, Packed, PackedError, pack, packedTypeOf } from '../../../src/base/packed.ts';
import { AtomicKind } from '../../../src/protocol/atomic-codec.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { encodePatch, PATCH_KEEPS_TTL } from '../../../src/protocol/patch-codec.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { ReplicationLog } from '../../../src/replication/replication-log.ts';
import { isEntry } from '../../../src/state/entry-check.ts';
import { PartitionState } from '../../../src/state/partition-state.ts';
import * as bodies from '../../../test/helpers/bodies.ts';
import { TYPES } from '../redis/collections.ts';
import { mustHold, STATELESS, type Target } from '../target.ts';
import { bytes, number } from '../world/frames.ts';
import { SESSION } from './requests.ts';

export function packedTarget(): Target {
  const elements = ['', 'a', 'b', 'c'.repeat(128)].map((member, at) => ({ member, value: `${at}`, score: at % 2 }));
  return {
    ...STATELESS,
    name: 'packed',
    seeds: TYPES.flatMap((type) => [pack(type, elements), pack(type, elements.slice(0, 3))]),
    words: [
      ...[headerOf('string'), '\x01a', '\x80\0', '\x80\x80\x01'].map((text) => Buffer.from(text, 'latin1')),
      ...[Number.NaN, -0, Number.POSITIVE_INFINITY].map((score) => new Uint8Array(Float64Array.of(score).buffer)),
    ],
    run(input) {
      const packed = tryOpen(input);
      if (packed === null) return undefined;
      const decoded = Array.from({ length: packed.length }, (_, at) => packed.elementAt(at));
      mustHold(Buffer.compare(pack(packed.type, decoded), input) === 0, 'only the canonical encoding is accepted');
      mustHold(
        decoded.every(({ member, score }, at) => packed.hasMemberAt(at, member) && !Number.isNaN(score)),
        'every element is usable',
      );
      return undefined;
    },
  };
}

function tryOpen(value: Uint8Array): Packed | null {
  try {
    const type = packedTypeOf(value);
    return type === null || type === 'string' ? null : new Packed(type, value);
  } catch (error) {
    if (error instanceof PackedError) return null;
    throw error;
  }
}

const ATTACHMENT: bigint = (1n << 32n) + 1n;
const REVISION: bigint = ATTACHMENT + 1n;
const KEY: Buffer = Buffer.from('k');
/** The value that is patched. Two copies of it do not fit an arena block. */
const OLD: Buffer = Buffer.alloc(20_000, 'a pattern whose period is prime');

/**
 * Returns the target for patches. An input is the argument of a patch, which a replica validates and applies to a key
 * that holds `OLD`.
 */
export function patchTarget(): Target {
  const arena = new Arena({ low: 1, high: 2 });
  const all = { start: 0, end: OLD.length };
  return {
    ...STATELESS,
    name: 'patch',
    seeds: [[], [{ start: 9, end: 12 }, bytes('new'), { start: 0, end: 5 }], [all, bytes('!'), all]].flatMap((parts) =>
      [0, 50, PATCH_KEEPS_TTL].map((ttlMs) => bytes(number(6, ttlMs), encodePatch(REVISION, OLD.length, parts))),
    ),
    words: [number(4, OLD.length), number(8, 0xffffffff)],
    run(input) {
      const expected = expectedValue(Buffer.from(input)) ?? OLD;
      mustHold(valueAfter(arena, input).equals(expected), 'a patch stores exactly its parts, or has no effect');
      return undefined;
    },
  };
}

function valueAfter(arena: Arena, argument: Uint8Array): Buffer {
  const state = new PartitionState(arena, () => new Uint8Array(0));
  const log = new ReplicationLog();
  const apply = (kind: number, request: Uint8Array): void => {
    const entry = Buffer.concat([bodies.u8(kind), bodies.u48(1000), request.subarray(4)]);
    if (isEntry(entry, 0, entry.length)) state.apply(log, log.appendRaw(1, log.next + 1, entry, 0, entry.length));
  };
  const write = (sequence: number, payload: Uint8Array): Uint8Array =>
    bodies.write({ attachment: ATTACHMENT, key: KEY, sequence, payload });
  apply(EntryKind.attach, bodies.attach({ partition: 0, session: SESSION }));
  apply(WriteKind.put, write(1, OLD));
  apply(WriteKind.atomic, write(2, bodies.operationsPayload([[AtomicKind.patch, KEY, argument]])));
  const slot = state.keys.find(KEY, 0, KEY.length);
  const value = Buffer.alloc(state.keys.valueLength(slot));
  state.keys.copyValue(slot, value, 0);
  state.discard();
  return value;
}

/** Interprets a patch as docs/internals/protocol.md describes it. Returns null if it must fail. */
function expectedValue(patch: Buffer): Buffer | null {
  if (patch.length < 22 || patch.readBigUInt64BE(6) !== REVISION || patch.readUInt32BE(14) !== OLD.length) return null;
  const ttlMs = patch.readUIntBE(0, 6);
  if (ttlMs > 2 ** 47 && ttlMs !== PATCH_KEEPS_TTL) return null;
  const parts: Buffer[] = [];
  for (let rest = patch.subarray(22); rest.length > 0;) {
    if (rest.length < 8) return null;
    const [length, offset] = [rest.readUInt32BE(0), rest.readUInt32BE(4)];
    const [source, start] = offset === 0xffffffff ? [rest, 8] : [OLD, offset];
    if (start + length > source.length) return null;
    parts.push(source.subarray(start, start + length));
    rest = rest.subarray(source === OLD ? 8 : 8 + length);
  }
  const value = Buffer.concat(parts);
  return value.length === patch.readUInt32BE(18) && value.length <= 2 ** 20 ? value : null;
}

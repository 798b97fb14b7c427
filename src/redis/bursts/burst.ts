/** Builds the request and the replies of a burst from bytes (X29). Each function empties the buffers that it uses. */
import { bytesEqual, copyBytes, hashBytes, readU32, writeU16, writeU32, writeU48 } from '../../base/bytes.ts';
import { countSyncRead, partitionAt } from '../../gateway/local-reads.ts';
import type { Node } from '../../node/node.ts';
import { NOT_NOW } from '../../node/partition/partition-reads.ts';
import * as wire from '../../protocol/atomic-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { BATCH_UNITS_MAX } from '../execution/batches.ts';
import { hasWaves } from '../execution/waves.ts';
import { encodeReply, OK, type Protocol } from '../reply.ts';
import type { PlainCommands } from './plain-commands.ts';
import { REPLY_BYTES_MAX, ReplyWriter } from './reply-writer.ts';

/**
 * A burst of reads takes no further command once it has this many keys. Commands whose values do not fit into the
 * primary's reply stay in the input, and start the next burst.
 */
const READS_MAX = 256;
/** The size of the request or of the replies at which a burst takes no further command. */
const BYTES_MAX: number = 512 * 1024;
const SPARE_BYTES: number = 2 * INLINE_VALUE_BYTES_MAX;
const REVISION_BYTES = 8;
const OK_TEXT = encodeReply(OK, 2);

/** Consecutive commands of one connection. */
export interface Burst {
  /** The offset in the input after each command. */
  readonly ends: number[];
  /** The name of the last command. */
  name: string;
  /** The replies, which are valid once the request has succeeded. It is null if they depend on the primary's reply. */
  text: string | null;
  /** The operations of an MGET if `text` is null, and otherwise of an ATOM. It is null if no request is needed. */
  operations: Uint8Array | null;
  /** For each command of a request that only reads, the length of its reply's array, or 0 for a GET. */
  readonly arrays: number[];
  /** The number of keys of a burst that only reads. */
  readCount: number;
  /** True if its request may name keys of several partitions. */
  spans: boolean;
}

const replies = new ReplyWriter();
const request: Buffer = Buffer.allocUnsafeSlow(BYTES_MAX + SPARE_BYTES);

/** Appends the head and the key of an operation at `at`, and returns the offset of its argument. */
function addOperation(at: number, kind: number, { key, keyLength }: PlainCommands, argumentBytes: number): number {
  const keyStart = wire.writeOperationHead(request, at, kind, keyLength, argumentBytes);
  copyBytes(key, 0, keyLength, request, keyStart);
  return keyStart + keyLength;
}

function takeRequest(count: number, length: number): Uint8Array {
  writeU16(request, 0, count);
  return Buffer.copyBytesFrom(request, 0, length);
}

/**
 * Returns the burst that starts with the current command. It may have no command, and leaves the cursor at the one that
 * follows it. With `isOneSlot`, all keys are known to be in one partition.
 */
export function takeBurst(node: Node, commands: PlainCommands, protocol: Protocol, isOneSlot: boolean): Burst {
  const burst: Burst = { ends: [], name: '', text: null, operations: null, arrays: [], readCount: 0, spans: false };
  const partition = partitionAt(node, commands.key, commands.keyLength);
  const partitionOfKey = (): number => (isOneSlot ? partition : partitionAt(node, commands.key, commands.keyLength));
  if (!commands.isRead) takeWrites(node, commands, protocol, partitionOfKey, burst);
  else if (node.context.primaries[partition]) readLocally(node, commands, protocol, partitionOfKey, burst);
  else takeReads(node, commands, partitionOfKey, burst);
  return burst;
}

/** Adds the current read to a burst, and moves to the next command. Returns true if the burst may take that one too. */
function addRead(burst: Burst, commands: PlainCommands): boolean {
  burst.ends.push(commands.end);
  burst.name = commands.name;
  burst.readCount += commands.keyCount;
  return burst.readCount < READS_MAX && commands.next() && commands.isRead;
}

function readLocally(
  node: Node,
  commands: PlainCommands,
  protocol: Protocol,
  partitionOf: () => number,
  burst: Burst,
): void {
  const tryRead = (): boolean => {
    const primary = node.context.primaries[partitionOf()];
    if (!primary || node.context.stopping || replies.length >= BYTES_MAX) return false;
    const key = commands.key.subarray(0, commands.keyLength);
    const slot = primary.reads.slotNow(key);
    if (slot === NOT_NOW || !replies.tryAddSlot(primary.state.keys, slot, protocol)) return false;
    countSyncRead(node, key);
    commands.nextKey();
    return true;
  };
  while (replies.tryAddRead(arrayLengthOf(commands), tryRead) && addRead(burst, commands));
  burst.text = replies.take();
}

function arrayLengthOf({ name, keyCount }: PlainCommands): number {
  return name === 'mget' ? keyCount : 0;
}

/** The reads before the first SET are a burst of their own, so that a stalled write does not delay them (X25). */
function takeReads({ context }: Node, commands: PlainCommands, partitionOf: () => number, burst: Burst): void {
  const first = partitionOf();
  const partitions = hasWaves(context) && context.settings.reads !== 'strict' ? context.clusterMap?.partitions : null;
  let at = wire.ATOMIC_COUNT_BYTES;
  const tryAddKeys = (): boolean => {
    let end = at;
    do {
      const partition = partitionOf();
      if (partition !== first && !(partitions && partitions[partition]?.primary === partitions[first]?.primary))
        return false;
      burst.spans ||= partition !== first;
      end = addOperation(end, wire.AtomicKind.getEntry, commands, 0);
    } while (commands.nextKey());
    at = end;
    burst.arrays.push(arrayLengthOf(commands));
    return true;
  };
  while (tryAddKeys() && addRead(burst, commands));
  burst.operations = takeRequest(burst.readCount, at);
}

/** Returns the replies for the primary's reply to a burst that reads, up to the first command that it cannot serve. */
export function repliesOfRead(burst: Burst, reply: Uint8Array, protocol: Protocol): { text: string; count: number } {
  let at = wire.FAILED_REASON;
  const tryAddValue = (): boolean => {
    if (at >= reply.length || replies.length >= REPLY_BYTES_MAX) return false;
    const size = readU32(reply, at + wire.ENTRY_SIZE);
    if ((readU32(reply, at) | readU32(reply, at + 4)) === 0) replies.addText(encodeReply(null, protocol));
    else if (!replies.tryAddValue(reply, at + wire.ENTRY_VALUE, size)) return false;
    at += wire.ENTRY_VALUE + size;
    return true;
  };
  const failed = burst.arrays.findIndex((length) => !replies.tryAddRead(length, tryAddValue));
  return { text: replies.take(), count: failed < 0 ? burst.arrays.length : failed };
}

/** Takes a SET and the commands after it. Their GETs use this node's replica, and the commit checks those keys (X25). */
function takeWrites(
  node: Node,
  commands: PlainCommands,
  protocol: Protocol,
  partitionOf: () => number,
  burst: Burst,
): void {
  const partition = partitionOf();
  const replica = node.dataPlane.staleReads.readable(partition)?.state.keys;
  const { key, bytes } = commands;
  /** The offset of the last put of each key, by the key's hash. */
  const puts = new Map<number, number>();
  const replaced: number[] = [];
  let [at, count] = [wire.ATOMIC_COUNT_BYTES, 0];
  do {
    const { keyLength, valueStart, valueEnd } = commands;
    const hash = hashBytes(key, 0, keyLength) >> 1;
    const put = puts.get(hash);
    const earlier = put === undefined ? null : operationAt(put);
    if (earlier !== null && !hasKey(earlier, key, keyLength)) break;
    if (commands.name !== 'get') {
      if (put !== undefined) replaced.push(put);
      puts.set(hash, at);
      at = addOperation(at, wire.AtomicKind.put, commands, wire.TTL_BYTES + valueEnd - valueStart);
      writeU48(request, at, commands.ttlMs);
      copyBytes(bytes, valueStart, valueEnd, request, at + wire.TTL_BYTES);
      at += wire.TTL_BYTES + valueEnd - valueStart;
      count += 1;
      replies.addText(OK_TEXT);
    } else if (earlier !== null) {
      replies.tryAddValue(request, earlier.keyEnd + wire.TTL_BYTES, earlier.end - earlier.keyEnd - wire.TTL_BYTES);
    } else {
      const slot = replica?.find(key, 0, keyLength) ?? -1;
      if (replica === undefined || !replies.tryAddSlot(replica, slot, protocol)) break;
      at = addOperation(at, wire.AtomicKind.checkRevision, commands, REVISION_BYTES);
      writeU32(request, at, slot < 0 ? 0 : replica.epoch(slot));
      writeU32(request, at + 4, slot < 0 ? 0 : replica.operation(slot));
      at += REVISION_BYTES;
      count += 1;
    }
    burst.ends.push(commands.end);
    burst.name = commands.name;
  } while (
    burst.ends.length < BATCH_UNITS_MAX &&
    at + replies.length < BYTES_MAX &&
    commands.next() &&
    commands.name !== 'mget' &&
    partitionOf() === partition
  );
  burst.text = replies.take();
  burst.operations = takeRequest(count - replaced.length, removeOperations(replaced, at));
}

const reader = new wire.AtomicReader();

function operationAt(offset: number): wire.AtomicReader {
  return reader.seek(request, offset);
}

function hasKey({ keyStart, keyEnd }: wire.AtomicReader, key: Uint8Array, keyLength: number): boolean {
  return keyEnd - keyStart === keyLength && bytesEqual(request, keyStart, key, 0, keyLength);
}

/** Removes the operations at these offsets, because a transaction writes a key once. Returns the new length. */
function removeOperations(offsets: number[], length: number): number {
  offsets.sort((one, other) => one - other);
  let to = offsets[0] ?? length;
  for (const [index, offset] of offsets.entries()) {
    const [start, end] = [operationAt(offset).end, offsets[index + 1] ?? length];
    request.copyWithin(to, start, end);
    to += end - start;
  }
  return to;
}

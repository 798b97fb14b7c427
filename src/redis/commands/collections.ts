/** Helper functions for the commands on hashes, lists, sets and sorted sets. */
import { INT64_MIN } from '../../base/int64.ts';
import { COLLECTION_BYTES_MAX, type CollectionType, type Element } from '../../base/packed.ts';
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { syntaxError, TooLargeError } from '../errors.ts';
import { type Collection, indexesBelow } from '../execution/collection.ts';
import { Glob } from '../glob.ts';
import { formatDouble, type Reply, ReplyDouble, ReplyError, ReplyPairs } from '../reply.ts';
import { integerOf, optionOf } from './arguments.ts';
import { type Args, type Call, type DataCommand, READ, READ_WRITE } from './command.ts';

const WARN_AGAIN_MS = 60_000;
const SCAN_COUNT_MIN = 1000;
/** The limits of a reply that repeats elements, which the collection's size does not bound. */
const REPEATS_MAX = 100_000;
const REPEATED_BYTES_MAX: number = 8 * COLLECTION_BYTES_MAX;

/** Defines a command that opens collections. It needs `read` if its reply or another key can reveal elements. */
export function collectionCommand(
  name: string,
  arity: number,
  rights: DataCommand['rights'],
  effect: DataCommand['effect'],
  run: DataCommand['run'],
): DataCommand {
  const runAndWarn: DataCommand['run'] = (overlay, args, call) => {
    overlay.largestSavedBytes = 0;
    const reply = run(overlay, args, call);
    if (2 * overlay.largestSavedBytes > COLLECTION_BYTES_MAX) warnOfSize(call, overlay.largestSavedBytes);
    return reply;
  };
  return { form: 'data', name, arity, rights, effect, opensCollections: true, run: runAndWarn };
}

/** Defines a command that removes elements and returns them. */
export function popCommand(name: string, arity: number, run: DataCommand['run']): DataCommand {
  return { ...collectionCommand(name, arity, READ_WRITE, 'remove', run), returnsValues: true };
}

/** Reports a collection that approaches its limit (Y9). The log names no key, because keys can be secret. */
function warnOfSize({ connection, command, prefix }: Call, bytes: number): void {
  const { node, stats } = connection.gateway;
  const { log, nowMs } = node.context;
  if (nowMs < stats.largeCollectionAtMs + WARN_AGAIN_MS) return;
  stats.largeCollectionAtMs = nowMs;
  log.write('warn', 'Redis collection uses more than half of its size limit', {
    from: connection.remoteAddress,
    command: command.name,
    database: DATABASE_PREFIXES.indexOf(prefix),
    bytes,
    maxBytes: COLLECTION_BYTES_MAX,
  });
}

/** Returns the next cursor and the elements of a page. Members with the same position share a page. */
function pageOf(collection: Collection, cursor: number, count: number): [number, Element[]] {
  const positions = collection.positions();
  const left = Int32Array.from(positions.filter((position) => position >= cursor)).sort();
  const last = left[count - 1] ?? Number.POSITIVE_INFINITY;
  const page: Element[] = [];
  positions.forEach((position, index) => {
    if (position >= cursor && position <= last) page.push(collection.elementAt(index));
  });
  return [left[page.length] ?? 0, page];
}

function scanOptionsOf(args: Args): { glob: Glob; count: number } {
  let [pattern, count] = ['*', SCAN_COUNT_MIN];
  for (let at = 3; at < args.length; at += 2) {
    const [option, value] = [optionOf(args[at]), args[at + 1]];
    if (value !== undefined && option === 'match') pattern = value;
    else if (value !== undefined && option === 'count' && integerOf(value) > 0) count = Number(value);
    else throw syntaxError();
  }
  // In Redis, several stars do not match an empty member.
  return { glob: new Glob(pattern.replace(/^\*{2,}$/, '?*')), count: Math.max(count, SCAN_COUNT_MIN) };
}

/** Defines HSCAN, SSCAN or ZSCAN. */
export function scanCommand(name: string, type: CollectionType): DataCommand {
  const itemsOf = ({ member, value, score = 0 }: Element): Reply[] =>
    type === 'set' ? [member] : [member, value ?? formatDouble(score)];
  return collectionCommand(name, -3, READ, 'read', (overlay, args) => {
    const [, key = '', cursor = ''] = args;
    if (!/^(?:[+-]?\d{1,20})?$/.test(cursor) || BigInt(cursor) >= 2n ** 64n) throw new ReplyError('ERR invalid cursor');
    const collection = overlay.open(key, type);
    if (collection.length === 0) return ['0', []];
    const { glob, count } = scanOptionsOf(args);
    const [next, page] = pageOf(collection, Number(cursor), count);
    return [`${next}`, page.filter(({ member }) => glob.matches(member)).flatMap(itemsOf)];
  });
}

/** @throws TooLargeError if a reply that repeats elements is too large. */
export function requireReplyFits(repeats: number, bytes: number): void {
  if (repeats <= REPEATS_MAX && bytes <= REPEATED_BYTES_MAX) return;
  const limit = repeats > REPEATS_MAX ? `${REPEATS_MAX} elements` : `${REPEATED_BYTES_MAX} bytes`;
  throw new TooLargeError(`a reply that repeats elements may have at most ${limit}; request fewer`);
}

/** Returns up to `count` different random indexes, or exactly `-count` indexes that may repeat. */
export function drawIndexes({ length }: Collection, count: number, { connection }: Call): number[] {
  const { random } = connection.gateway.node.context.ports;
  if (length === 0 || count >= length) return indexesBelow(length);
  requireReplyFits(-count, 0);
  if (count <= 1) return Array.from({ length: Math.abs(count) }, () => random.u32() % length);
  // This is the start of a Fisher-Yates shuffle.
  const left = indexesBelow(length);
  return indexesBelow(count).map((at) => {
    const drawn = at + (random.u32() % (length - at));
    const index = left[drawn] as number;
    left[drawn] = left[at] as number;
    return index;
  });
}

/**
 * Parses an integer that the command may negate.
 * @throws ReplyError unless the text and its negation are 64-bit integers.
 */
export function negatableOf(text: string): bigint {
  if (integerOf(text) !== INT64_MIN) return BigInt(text);
  throw new ReplyError(`ERR value is out of range, value must between ${INT64_MIN + 1n} and ${-INT64_MIN - 1n}`);
}

/** Returns a member with its value or score. */
export function pairOf({ member, value, score = 0 }: Element): [Reply, Reply] {
  return [member, value ?? new ReplyDouble(score)];
}

/** Defines HRANDFIELD, SRANDMEMBER or ZRANDMEMBER. With `pairOption`, the reply includes values or scores. */
export function randomCommand(name: string, type: CollectionType, pairOption?: string): DataCommand {
  const command = collectionCommand(name, -2, READ, 'read', (overlay, args, call) => {
    const [, key = '', countText, option] = args;
    if (option !== undefined && pairOption === undefined) throw syntaxError();
    const count = negatableOf(countText ?? '1');
    if (option !== undefined) {
      if (args.length > 4 || optionOf(option) !== pairOption) throw syntaxError();
      if (2n * count <= INT64_MIN || -2n * count <= INT64_MIN) throw new ReplyError('ERR value is out of range');
    }
    const collection = overlay.open(key, type);
    const indexes = drawIndexes(collection, Number(count), call);
    const bytes = count < 0 ? indexes.reduce((sum, index) => sum + collection.bytesAt(index), 0) : 0;
    requireReplyFits(0, bytes);
    if (option !== undefined) return new ReplyPairs(indexes.map((index) => pairOf(collection.elementAt(index))));
    const members = indexes.map((index) => collection.memberAt(index));
    return countText === undefined ? (members[0] ?? null) : members;
  });
  return { ...command, isSlow: true };
}

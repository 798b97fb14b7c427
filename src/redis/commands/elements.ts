/** What the commands of lists, sets and sorted sets share: counts, lists of keys, pops and stored results. */
import type { CollectionType, Element } from '../../base/packed.ts';
import { syntaxError } from '../errors.ts';
import { Collection } from '../execution/collection.ts';
import { NO_TTL, type Overlay } from '../execution/overlay.ts';
import { NULL_ARRAY, type Reply, ReplyError } from '../reply.ts';
import { optionOf, tryInteger } from './arguments.ts';
import { collectionCommand, popCommand } from './collections.ts';
import { type Args, type DataCommand, READ, READ_WRITE, WRITE } from './command.ts';

/** The options that name the first and the last end of a collection. */
export type Ends = readonly [first: string, last: string];

/**
 * Parses a count.
 * @throws ReplyError with `problem` unless the text is an integer of at least `min`.
 */
export function countOf(text: string, problem: string = 'value is out of range, must be positive', min = 0): number {
  const count = tryInteger(text);
  if (count === null || count < min) throw new ReplyError(`ERR ${problem}`);
  return Number(count);
}

export function keyCountOf(text: string): number {
  return countOf(text, 'numkeys should be greater than 0', 1);
}

/**
 * Returns the indexes of the keys that precede and follow their count in `args[countAt]`. It returns none if the count
 * is invalid or leaves fewer than `requiredAfter` arguments, which the command reports when it runs.
 */
export function countedKeyIndexes(args: Args, countAt: number, requiredAfter = 0): number[] {
  const last = countAt + Number(tryInteger(args[countAt] as string) ?? 0);
  if (last <= countAt || last + requiredAfter >= args.length) return [];
  return [...args.keys()].slice(1, last + 1).filter((at) => at !== countAt);
}

/**
 * Returns true if the argument names the last end of a collection.
 * @throws ReplyError unless the argument is one of the two options.
 */
export function isLastEnd(argument: string | undefined, ends: Ends): boolean {
  if (!ends.includes(optionOf(argument))) throw syntaxError();
  return optionOf(argument) === ends[1];
}

export function membersOf(elements: readonly Element[]): string[] {
  return elements.map(({ member }) => member);
}

/** Removes up to `count` elements from one end of a list or sorted set, and returns them from the outermost on. */
export function pop(overlay: Overlay, key: string, type: CollectionType, isLast: boolean, count: number): Element[] {
  const collection = overlay.open(key, type);
  const start = isLast ? Math.max(collection.length - count, 0) : 0;
  const popped = collection.elements(start, start + count);
  if (popped.length === 0) return popped;
  collection.splice(start, popped.length);
  overlay.save(key, collection);
  return isLast ? popped.reverse() : popped;
}

/** Defines LMPOP or ZMPOP. */
export function multiPopCommand(
  name: string,
  type: CollectionType,
  ends: Ends,
  replyOf: (popped: Element[]) => Reply,
): DataCommand {
  const command = popCommand(name, -4, (overlay, args, { keys, prefix }) => {
    const [end, option, value, extra] = args.slice(2 + keyCountOf(args[1] as string));
    const isLast = isLastEnd(end, ends);
    if (option !== undefined && (optionOf(option) !== 'count' || value === undefined)) throw syntaxError();
    const count = countOf(value ?? '1', 'count should be greater than 0', 1);
    if (extra !== undefined) throw syntaxError();
    const key = keys.find((one) => overlay.has(one));
    return key === undefined ? NULL_ARRAY : [key.slice(prefix.length), replyOf(pop(overlay, key, type, isLast, count))];
  });
  return { ...command, keyIndexes: (args) => countedKeyIndexes(args, 1, 1) };
}

/** Defines a command that moves an element from its first key to its second, so it both removes and pushes (X8). */
export function moveCommand(name: string, arity: number, run: DataCommand['run']): DataCommand {
  return {
    ...popCommand(name, arity, run),
    effect: 'several',
    keyIndexes: () => [1, 2],
    rightsOfKey: (at) => (at === 0 ? READ_WRITE : WRITE),
  };
}

/**
 * Defines a command that replaces its first key, of any type and with its TTL, by a result from the other keys.
 * `resultOf` must return unique elements in the order of `type`.
 */
export function storeCommand(
  name: string,
  arity: number,
  type: CollectionType,
  resultOf: (overlay: Overlay, args: Args) => readonly Element[],
): DataCommand {
  const command = collectionCommand(name, arity, READ_WRITE, 'remove', (overlay, args) => {
    const result = new Collection(type);
    result.splice(0, 0, resultOf(overlay, args));
    overlay.save(args[1] as string, result, NO_TTL);
    return result.length;
  });
  return { ...command, rightsOfKey: (at) => (at === 0 ? WRITE : READ) };
}

/** Defines a command that reports on one collection, and checks its type before any argument. */
export function readCommand(
  name: string,
  arity: number,
  type: CollectionType,
  replyOf: (collection: Collection, members: Args) => Reply,
): DataCommand {
  return collectionCommand(name, arity, READ, 'read', (overlay, args) =>
    replyOf(overlay.open(args[1] as string, type), args.slice(2)),
  );
}

/** Defines a command that removes the members that it names. */
export function removeCommand(name: string, type: CollectionType): DataCommand {
  return collectionCommand(name, -3, WRITE, 'remove', (overlay, args) => {
    const collection = overlay.open(args[1] as string, type);
    const removed = collection.remove(args.slice(2));
    if (removed > 0) overlay.save(args[1] as string, collection);
    return removed;
  });
}

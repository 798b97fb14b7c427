/** The commands of lists that never wait. */
import { arityError, syntaxError } from '../errors.ts';
import type { Collection } from '../execution/collection.ts';
import type { Overlay } from '../execution/overlay.ts';
import { NULL_ARRAY, OK, type Reply, ReplyError } from '../reply.ts';
import { integerOf, optionOf } from './arguments.ts';
import { collectionCommand, negatableOf, popCommand } from './collections.ts';
import { type Args, type Command, type DataCommand, READ, WRITE } from './command.ts';
import {
  countOf,
  type Ends,
  isLastEnd,
  membersOf,
  moveCommand,
  multiPopCommand,
  pop,
  readCommand,
} from './elements.ts';
import { rankRange } from './ranges.ts';

const ENDS: Ends = ['left', 'right'];

function pushing(name: string, isLast: boolean, creates: boolean): DataCommand {
  return collectionCommand(name, -3, WRITE, 'push', (overlay, args) => {
    const list = overlay.open(args[1] as string, 'list');
    if (list.length === 0 && !creates) return 0;
    const added = args.slice(2).map((member) => ({ member }));
    if (isLast) list.splice(list.length, 0, added);
    else list.splice(0, 0, added.reverse());
    overlay.save(args[1] as string, list);
    return list.length;
  });
}

function popping(name: string, isLast: boolean): DataCommand {
  return popCommand(name, -2, (overlay, [, key = '', count, extra]) => {
    if (extra !== undefined) throw arityError(name);
    const popped = membersOf(pop(overlay, key, 'list', isLast, countOf(count ?? '1')));
    if (count === undefined) return popped[0] ?? null;
    return popped.length > 0 || overlay.has(key) ? popped : NULL_ARRAY;
  });
}

function move(overlay: Overlay, [, sourceKey = '', targetKey = '']: Args, fromLast: boolean, toLast: boolean): Reply {
  const source = overlay.open(sourceKey, 'list');
  if (source.length === 0) return null;
  const target = overlay.open(targetKey, 'list');
  const index = fromLast ? source.length - 1 : 0;
  const member = source.memberAt(index);
  // Both edits precede the saves, or rotating a list of one element would delete the key and its TTL.
  source.splice(index, 1);
  target.splice(toLast ? target.length : 0, 0, [{ member }]);
  overlay.save(targetKey, target);
  overlay.save(sourceKey, source);
  return member;
}

/** Resolves an index that may count from the end. Returns null if it is outside the list. */
function indexIn({ length }: Collection, text: string): number | null {
  const index = Number(integerOf(text));
  return index >= -length && index < length ? (index + length) % length : null;
}

/** The options of LPOS. A count or length of 0 is no limit. */
interface Search {
  /** The first match to return, counted from 1, or from -1 to search backwards. */
  rank: number;
  count?: number;
  maxLength?: number;
}

/** Returns the indexes at which a list has `member`, in the order of the search. */
function find(list: Collection, member: string, { rank, count = 1, maxLength }: Search): number[] {
  const { length } = list;
  const found: number[] = [];
  const steps = Math.min(maxLength || length, length);
  for (let step = 0, matches = 0; step < steps; step += 1) {
    const index = rank < 0 ? length - 1 - step : step;
    if (!list.hasMemberAt(index, member) || ++matches < Math.abs(rank)) continue;
    if (found.push(index) === count) break;
  }
  return found;
}

function rankOf(text: string): number {
  const rank = negatableOf(text);
  if (rank !== 0n) return Number(rank);
  throw new ReplyError(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
  );
}

function locate(overlay: Overlay, args: Args): Reply {
  const search: Search = { rank: 1 };
  for (let at = 3; at < args.length; at += 2) {
    const [option, value] = [optionOf(args[at]), args[at + 1]];
    if (value === undefined) throw syntaxError();
    if (option === 'rank') search.rank = rankOf(value);
    else if (option === 'count') search.count = countOf(value, "COUNT can't be negative");
    else if (option === 'maxlen') search.maxLength = countOf(value, "MAXLEN can't be negative");
    else throw syntaxError();
  }
  const found = find(overlay.open(args[1] as string, 'list'), args[2] as string, search);
  return search.count === undefined ? (found[0] ?? null) : found;
}

function insert(overlay: Overlay, [, key = '', side, pivot = '', member = '']: Args): Reply {
  const isAfter = isLastEnd(side, ['before', 'after']);
  const list = overlay.open(key, 'list');
  const [index] = find(list, pivot, { rank: 1 });
  if (index === undefined) return list.length === 0 ? 0 : -1;
  list.splice(isAfter ? index + 1 : index, 0, [{ member }]);
  overlay.save(key, list);
  return list.length;
}

function replace(overlay: Overlay, [, key = '', indexText = '', member = '']: Args): Reply {
  const list = overlay.open(key, 'list');
  if (list.length === 0) throw new ReplyError('ERR no such key');
  const index = indexIn(list, indexText);
  if (index === null) throw new ReplyError('ERR index out of range');
  list.splice(index, 1, [{ member }]);
  overlay.save(key, list);
  return OK;
}

function remove(overlay: Overlay, [, key = '', countText = '', member = '']: Args): Reply {
  const count = Number(integerOf(countText));
  const list = overlay.open(key, 'list');
  const found = find(list, member, { rank: count < 0 ? -1 : 1, count: Math.abs(count) });
  list.removeAt(found);
  if (found.length > 0) overlay.save(key, list);
  return found.length;
}

/** Runs LTRIM. As in Redis, it aborts a WATCH even if it removes nothing. */
function trim(overlay: Overlay, [, key = '', first = '', last = '']: Args): Reply {
  const range = rankRange(first, last);
  const list = overlay.open(key, 'list');
  const [start, end] = range(list);
  list.splice(end, list.length - end);
  list.splice(0, start);
  overlay.save(key, list);
  return OK;
}

export const listCommands: readonly Command[] = [
  pushing('lpush', false, true),
  pushing('rpush', true, true),
  pushing('lpushx', false, false),
  pushing('rpushx', true, false),
  popping('lpop', false),
  popping('rpop', true),
  multiPopCommand('lmpop', 'list', ENDS, membersOf),
  moveCommand('lmove', 5, (overlay, args) => move(overlay, args, isLastEnd(args[3], ENDS), isLastEnd(args[4], ENDS))),
  moveCommand('rpoplpush', 3, (overlay, args) => move(overlay, args, true, false)),
  readCommand('llen', 2, 'list', (list) => list.length),
  readCommand('lindex', 3, 'list', (list, [text = '']) => {
    const index = list.length === 0 ? null : indexIn(list, text);
    return index === null ? null : list.memberAt(index);
  }),
  collectionCommand('lrange', 4, READ, 'read', (overlay, [, key = '', first = '', last = '']) => {
    const range = rankRange(first, last);
    const list = overlay.open(key, 'list');
    return list.members(...range(list));
  }),
  collectionCommand('lpos', -3, READ, 'read', locate),
  collectionCommand('linsert', 5, WRITE, 'push', insert),
  collectionCommand('lset', 4, WRITE, 'write', replace),
  collectionCommand('lrem', 4, WRITE, 'remove', remove),
  collectionCommand('ltrim', 4, WRITE, 'remove', trim),
];

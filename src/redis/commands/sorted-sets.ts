/** The commands of sorted sets, except those that combine several. */
import type { Element } from '../../base/packed.ts';
import { arityError, syntaxError } from '../errors.ts';
import type { Overlay } from '../execution/overlay.ts';
import { NULL_ARRAY, type Reply, ReplyDouble, ReplyError, ReplyPairs } from '../reply.ts';
import { integerOf, optionOf } from './arguments.ts';
import { collectionCommand, pairOf, popCommand, randomCommand, scanCommand } from './collections.ts';
import { type Args, type Command, type DataCommand, type Effect, READ, READ_WRITE, WRITE } from './command.ts';
import { countOf, membersOf, multiPopCommand, pop, readCommand, removeCommand, storeCommand } from './elements.ts';
import { memberRange, type RangeParser, rankRange, scoreRange } from './ranges.ts';
import { scoreOf } from './scores.ts';

const ADD_FLAGS: ReadonlySet<string> = new Set(['nx', 'xx', 'gt', 'lt', 'ch', 'incr']);

function scoreReplyOf(element: Element | undefined): Reply {
  return element === undefined ? null : new ReplyDouble(element.score as number);
}

export function elementsReplyOf(elements: readonly Element[], hasScores: boolean): Reply {
  return hasScores ? new ReplyPairs(elements.map(pairOf)) : membersOf(elements);
}

/** Returns the flags of ZADD or ZINCRBY, and the index of the first score. */
function addFlagsOf(args: Args, isIncrement: boolean): { flags: Set<string>; start: number } {
  const flags = new Set(isIncrement ? ['incr'] : []);
  let start = 2;
  for (; ADD_FLAGS.has(optionOf(args[start])); start += 1) flags.add(optionOf(args[start]));
  return { flags, start };
}

function addedElementsOf(flags: ReadonlySet<string>, pairs: Args): Element[] {
  if (pairs.length === 0 || pairs.length % 2 === 1) throw syntaxError();
  if (flags.has('nx') && flags.has('xx'))
    throw new ReplyError('ERR XX and NX options at the same time are not compatible');
  if (['nx', 'gt', 'lt'].filter((flag) => flags.has(flag)).length > 1)
    throw new ReplyError('ERR GT, LT, and/or NX options at the same time are not compatible');
  if (flags.has('incr') && pairs.length > 2)
    throw new ReplyError('ERR INCR option supports a single increment-element pair');
  const elements: Element[] = [];
  for (let at = 0; at < pairs.length; at += 2)
    elements.push({ member: pairs[at + 1] as string, score: scoreOf(pairs[at] as string) });
  return elements;
}

/** Returns a member's new score, or null if a flag prevents the change. */
function nextScoreOf(flags: ReadonlySet<string>, current: number | undefined, given: number): number | null {
  if (current === undefined) return flags.has('xx') ? null : given;
  if (flags.has('nx')) return null;
  const score = flags.has('incr') ? current + given : given;
  if (Number.isNaN(score)) throw new ReplyError('ERR resulting score is not a number (NaN)');
  return (flags.has('gt') && score <= current) || (flags.has('lt') && score >= current) ? null : score;
}

function add(overlay: Overlay, args: Args, isIncrement: boolean): Reply {
  const { flags, start } = addFlagsOf(args, isIncrement);
  const given = addedElementsOf(flags, args.slice(start));
  const set = overlay.open(args[1] as string, 'zset');
  const changed = new Map<string, Element>();
  let changes = 0;
  let score: number | null = null;
  for (const { member, score: amount = 0 } of given) {
    const current = (changed.get(member) ?? set.get(member))?.score;
    score = nextScoreOf(flags, current, amount);
    if (score === null || score === current) continue;
    changed.set(member, { member, score });
    changes += 1;
  }
  const added = set.put([...changed.values()]);
  if (changes > 0) overlay.save(args[1] as string, set);
  if (flags.has('incr')) return score === null ? null : new ReplyDouble(score);
  return flags.has('ch') ? changes : added;
}

function adding(name: string, arity: number, isIncrement: boolean): DataCommand {
  const increments = (args: Args): boolean => addFlagsOf(args, isIncrement).flags.has('incr');
  // Decrementing a counter can release a lock (X8).
  const effectOf = (args: Args): Effect => (args.at(-2)?.startsWith('-') && increments(args) ? 'remove' : 'write');
  const rightsOf: DataCommand['rights'] = (args) => (increments(args) ? READ_WRITE : WRITE);
  return collectionCommand(name, arity, rightsOf, effectOf, (overlay, args) => add(overlay, args, isIncrement));
}

/** The choices that a command's name makes. Its options can make only the others. */
interface QueryForm {
  by?: RangeParser;
  isReversed?: boolean;
  hasScores?: boolean;
}

interface Query extends QueryForm {
  offset: number;
  /** The maximum number of elements. A negative count is no limit. */
  count: number;
}

function queryOf(options: Args, form: Readonly<QueryForm>): Query {
  const query: Query = { ...form, offset: 0, count: -1 };
  for (let at = 0; at < options.length; at += 1) {
    const option = optionOf(options[at]);
    if (option === 'withscores' && form.hasScores === undefined) query.hasScores = true;
    else if (option === 'rev' && query.isReversed === undefined) query.isReversed = true;
    else if (option === 'byscore' && query.by === undefined) query.by = scoreRange;
    else if (option === 'bylex' && query.by === undefined) query.by = memberRange;
    else if (option === 'limit' && at + 2 < options.length) {
      query.offset = Number(integerOf(options[++at] as string));
      query.count = Number(integerOf(options[++at] as string));
    } else throw syntaxError();
  }
  return query;
}

/** Returns the elements that a query selects, in ascending order. */
function select(overlay: Overlay, [key = '', from = '', to = '']: Args, query: Query): Element[] {
  const { by = rankRange, isReversed, hasScores, count } = query;
  if (by === rankRange && count !== -1)
    throw new ReplyError('ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX');
  if (by === memberRange && hasScores)
    throw new ReplyError('ERR syntax error, WITHSCORES not supported in combination with BYLEX');
  const range = isReversed && by !== rankRange ? by(to, from) : by(from, to);
  const set = overlay.open(key, 'zset');
  const [first, limit] = range(set, isReversed);
  const start = by === rankRange ? first : first + query.offset;
  if (start < first || start >= limit) return [];
  const end = count < 0 ? limit : Math.min(start + count, limit);
  return isReversed ? set.elements(set.length - end, set.length - start) : set.elements(start, end);
}

function querying(name: string, form: QueryForm): DataCommand {
  return collectionCommand(name, -4, READ, 'read', (overlay, args) => {
    const query = queryOf(args.slice(4), form);
    const elements = select(overlay, args.slice(1), query);
    return elementsReplyOf(query.isReversed ? elements.reverse() : elements, query.hasScores === true);
  });
}

function rangeCounting(name: string, by: RangeParser): DataCommand {
  return collectionCommand(name, 4, READ, 'read', (overlay, [, key = '', min = '', max = '']) => {
    const range = by(min, max);
    const [start, end] = range(overlay.open(key, 'zset'));
    return end - start;
  });
}

function rangeRemoval(name: string, by: RangeParser): DataCommand {
  return collectionCommand(name, 4, WRITE, 'remove', (overlay, [, key = '', min = '', max = '']) => {
    const range = by(min, max);
    const set = overlay.open(key, 'zset');
    const [start, end] = range(set);
    if (start === end) return 0;
    set.splice(start, end - start);
    overlay.save(key, set);
    return end - start;
  });
}

function ranking(name: string, isReversed: boolean): DataCommand {
  return collectionCommand(name, -3, READ, 'read', (overlay, [, key = '', member = '', option, extra]) => {
    if (extra !== undefined) throw arityError(name);
    if (option !== undefined && optionOf(option) !== 'withscore') throw syntaxError();
    const set = overlay.open(key, 'zset');
    const element = set.get(member);
    if (element === undefined) return option === undefined ? null : NULL_ARRAY;
    const rank = isReversed ? set.length - 1 - set.rankOf(element) : set.rankOf(element);
    return option === undefined ? rank : [rank, scoreReplyOf(element)];
  });
}

function popping(name: string, isLast: boolean): DataCommand {
  return popCommand(name, -2, (overlay, [, key = '', count, extra]) => {
    if (extra !== undefined) throw syntaxError();
    const popped = pop(overlay, key, 'zset', isLast, countOf(count ?? '1'));
    return count === undefined ? popped.flatMap(pairOf) : elementsReplyOf(popped, true);
  });
}

export const sortedSetCommands: readonly Command[] = [
  adding('zadd', -4, false),
  adding('zincrby', 4, true),
  readCommand('zcard', 2, 'zset', (set) => set.length),
  readCommand('zscore', 3, 'zset', (set, [member = '']) => scoreReplyOf(set.get(member))),
  readCommand('zmscore', -3, 'zset', (set, members) => members.map((member) => scoreReplyOf(set.get(member)))),
  ranking('zrank', false),
  ranking('zrevrank', true),
  rangeCounting('zcount', scoreRange),
  rangeCounting('zlexcount', memberRange),
  querying('zrange', {}),
  querying('zrevrange', { by: rankRange, isReversed: true }),
  querying('zrangebyscore', { by: scoreRange, isReversed: false }),
  querying('zrevrangebyscore', { by: scoreRange, isReversed: true }),
  querying('zrangebylex', { by: memberRange, isReversed: false }),
  querying('zrevrangebylex', { by: memberRange, isReversed: true }),
  {
    ...storeCommand('zrangestore', -5, 'zset', (overlay, args) =>
      select(overlay, args.slice(2), queryOf(args.slice(5), { hasScores: false })),
    ),
    keyIndexes: () => [1, 2],
  },
  scanCommand('zscan', 'zset'),
  randomCommand('zrandmember', 'zset', 'withscores'),
  removeCommand('zrem', 'zset'),
  rangeRemoval('zremrangebyrank', rankRange),
  rangeRemoval('zremrangebyscore', scoreRange),
  rangeRemoval('zremrangebylex', memberRange),
  popping('zpopmin', false),
  popping('zpopmax', true),
  multiPopCommand('zmpop', 'zset', ['min', 'max'], (popped) => popped.map(pairOf)),
];

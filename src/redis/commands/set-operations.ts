/** Unions, intersections and differences of sets and sorted sets. Each walks its inputs once. */
import { compareElements, type Element } from '../../base/packed.ts';
import { KeyvalError } from '../../errors.ts';
import { syntaxError } from '../errors.ts';
import type { Collection } from '../execution/collection.ts';
import type { Overlay } from '../execution/overlay.ts';
import { type Reply, ReplyError, ReplySet } from '../reply.ts';
import { integerOf, optionOf } from './arguments.ts';
import { collectionCommand } from './collections.ts';
import { type Args, type Command, type DataCommand, READ } from './command.ts';
import { countedKeyIndexes, countOf, keyCountOf, storeCommand } from './elements.ts';
import { scoreOf } from './scores.ts';
import { elementsReplyOf } from './sorted-sets.ts';

/**
 * The maximum number of input elements of one command, which could otherwise walk millions of short members. The limit
 * with scores is lower, because they double the cost.
 */
const INPUT_MEMBERS_MAX = 200_000;
const INPUT_SCORES_MAX = 100_000;

type Scores = Map<string, number>;
type Aggregate = (total: number, score: number) => number;

interface Input {
  readonly set: Collection;
  readonly weight: number;
}

/** Returns the result after one more input. It may change `scores`. */
type Operation = (scores: Scores, input: Input, aggregate: Aggregate) => Scores;

interface Options {
  weights: readonly number[];
  aggregate: Aggregate;
  hasScores: boolean;
  limit: number;
}

const sum: Aggregate = (total, score) => zeroIfNaN(total + score);
/**
 * The functions of the AGGREGATE option. Unlike `Math.min` and `Math.max`, Redis ignores a NaN and retains the first of
 * two zeros.
 */
const AGGREGATES: ReadonlyMap<string, Aggregate> = new Map([
  ['sum', sum],
  // biome-ignore lint/complexity/useMathMinMax: Math.min treats NaN and -0 differently.
  ['min', (total, score) => (score < total ? score : total)],
  // biome-ignore lint/complexity/useMathMinMax: Math.max treats NaN and -0 differently.
  ['max', (total, score) => (score > total ? score : total)],
]);
const DEFAULTS: Readonly<Options> = { weights: [], aggregate: sum, hasScores: false, limit: Number.POSITIVE_INFINITY };

function zeroIfNaN(score: number): number {
  return Number.isNaN(score) ? 0 : score;
}

function weightedScoreAt({ set, weight }: Input, index: number): number {
  return set.type === 'set' ? weight : weight * set.scoreAt(index);
}

function unite(scores: Scores, input: Input, aggregate: Aggregate): Scores {
  input.set.members().forEach((member, index) => {
    const total = scores.get(member);
    const score = zeroIfNaN(weightedScoreAt(input, index));
    scores.set(member, total === undefined ? score : aggregate(total, score));
  });
  return scores;
}

function intersect(scores: Scores, input: Input, aggregate: Aggregate): Scores {
  const shared: Scores = new Map();
  input.set.members().forEach((member, index) => {
    const total = scores.get(member);
    if (total !== undefined) shared.set(member, aggregate(total, weightedScoreAt(input, index)));
  });
  return shared;
}

function subtract(scores: Scores, { set }: Input): Scores {
  for (const member of set.members()) scores.delete(member);
  return scores;
}

/**
 * Applies a set operation to all inputs, and returns the resulting members with their scores.
 * @throws KeyvalError KV_TOO_LARGE if the inputs have too many elements, which fails the entire unit.
 */
function combine(
  operation: Operation,
  sets: readonly Collection[],
  { weights, aggregate }: Options,
  elementsMax: number = INPUT_SCORES_MAX,
): Scores {
  const elements = sets.reduce((total, { length }) => total + length, 0);
  if (elements > elementsMax)
    throw new KeyvalError(
      'KV_TOO_LARGE',
      `the inputs of this command may have at most ${elementsMax} elements in total, got ${elements}; combine fewer or smaller keys`,
    );
  const inputs = sets.map((set, at) => ({ set, weight: weights[at] ?? 1 }));
  // Redis starts with the smallest input, and the order affects how a sum is rounded.
  if (operation !== subtract) inputs.sort((one, other) => one.set.length - other.set.length);
  let scores: Scores = new Map();
  for (const input of inputs) scores = (input === inputs[0] ? unite : operation)(scores, input, aggregate);
  return scores;
}

/**
 * Combines inputs whose scores do not matter, so that repeating one has no effect unless it is subtracted from itself.
 */
function combineMembers(operation: Operation, sets: readonly Collection[]): string[] {
  if (operation === subtract && sets.includes(sets[0] as Collection, 1)) return [];
  return [...combine(operation, [...new Set(sets)], DEFAULTS, INPUT_MEMBERS_MAX).keys()];
}

/** Opens each key once. A set is valid wherever a sorted set is. */
function openAll(overlay: Overlay, keys: Args, type: 'set' | 'zset'): Collection[] {
  const opened = new Map<string, Collection>();
  for (const key of new Set(keys)) opened.set(key, overlay.open(key, overlay.typeOf(key) === 'set' ? 'set' : type));
  return keys.map((key) => opened.get(key) as Collection);
}

function optionsOf(args: Args, keyCount: number, allowed: readonly string[]): Options {
  const options = { ...DEFAULTS };
  let at = 0;
  const next = (): string => args[at++] as string;
  while (at < args.length) {
    const option = optionOf(next());
    const valueCount = option === 'weights' ? keyCount : Number(option !== 'withscores');
    if (!allowed.includes(option) || at + valueCount > args.length) throw syntaxError();
    if (option === 'withscores') options.hasScores = true;
    else if (option === 'limit') options.limit = countOf(next(), "LIMIT can't be negative") || DEFAULTS.limit;
    else if (option === 'aggregate') options.aggregate = aggregateOf(next());
    else options.weights = Array.from({ length: keyCount }, () => scoreOf(next(), 'weight value is not a float'));
  }
  return options;
}

function aggregateOf(name: string): Aggregate {
  const aggregate = AGGREGATES.get(optionOf(name));
  if (aggregate === undefined) throw syntaxError();
  return aggregate;
}

/** Parses a sorted-set command from the number of its inputs on. A wrong type is reported before an invalid option. */
function operandsOf(overlay: Overlay, name: string, args: Args, allowed: readonly string[]): [Collection[], Options] {
  const count = Number(integerOf(args[0] as string));
  if (count < 1) throw new ReplyError(`ERR at least 1 input key is needed for '${name}' command`);
  if (count >= args.length) throw syntaxError();
  return [openAll(overlay, args.slice(1, 1 + count), 'zset'), optionsOf(args.slice(1 + count), count, allowed)];
}

function sortedElementsOf(scores: Scores): Element[] {
  return Array.from(scores, ([member, score]) => ({ member, score })).sort(compareElements);
}

/** Defines a reading command whose first argument is the number of its keys. */
function countedReading(name: string, run: DataCommand['run']): DataCommand {
  return { ...collectionCommand(name, -3, READ, 'read', run), keyIndexes: (args) => countedKeyIndexes(args, 1) };
}

/** Defines ZUNION, ZINTER or ZDIFF, and its STORE form. */
function onSortedSets(name: string, operation: Operation, allowed: readonly string[]): DataCommand[] {
  const reading = countedReading(name, (overlay, args) => {
    const [sets, options] = operandsOf(overlay, name, args.slice(1), [...allowed, 'withscores']);
    return elementsReplyOf(sortedElementsOf(combine(operation, sets, options)), options.hasScores);
  });
  const storing = storeCommand(`${name}store`, -4, 'zset', (overlay, args) => {
    const scores = combine(operation, ...operandsOf(overlay, `${name}store`, args.slice(2), allowed));
    // Adding 0 turns -0 into 0.
    return sortedElementsOf(scores).map(({ member, score = 0 }) => ({ member, score: score + 0 }));
  });
  return [reading, { ...storing, keyIndexes: (args) => countedKeyIndexes(args, 2) }];
}

/** Defines SUNION, SINTER or SDIFF, and its STORE form. */
function onSets(name: string, operation: Operation): DataCommand[] {
  const resultOf = (overlay: Overlay, keys: Args): string[] =>
    combineMembers(operation, openAll(overlay, keys, 'set')).sort();
  return [
    collectionCommand(name, -2, READ, 'read', (overlay, args) => new ReplySet(resultOf(overlay, args.slice(1)))),
    storeCommand(`${name}store`, -3, 'set', (overlay, args) =>
      resultOf(overlay, args.slice(2)).map((member) => ({ member })),
    ),
  ].map((command) => ({ ...command, keyIndexes: (args) => [...args.keys()].slice(1) }));
}

function countShared(sets: readonly Collection[], { limit }: Options): Reply {
  return Math.min(combineMembers(intersect, sets).length, limit);
}

export const setOperationCommands: readonly Command[] = [
  ...onSets('sunion', unite),
  ...onSets('sinter', intersect),
  ...onSets('sdiff', subtract),
  ...onSortedSets('zunion', unite, ['weights', 'aggregate']),
  ...onSortedSets('zinter', intersect, ['weights', 'aggregate']),
  ...onSortedSets('zdiff', subtract, []),
  countedReading('zintercard', (overlay, args) =>
    countShared(...operandsOf(overlay, 'zintercard', args.slice(1), ['limit'])),
  ),
  countedReading('sintercard', (overlay, args, { keys }) => {
    const count = keyCountOf(args[1] as string);
    if (count > args.length - 2) throw new ReplyError("ERR Number of keys can't be greater than number of args");
    const options = optionsOf(args.slice(2 + count), count, ['limit']);
    return countShared(openAll(overlay, keys, 'set'), options);
  }),
].map((command) => ({ ...command, isSlow: true }));

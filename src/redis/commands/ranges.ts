/** Ranges of ranks, scores and members. They are parsed before a key is opened, because their errors come first. */
import type { Collection } from '../execution/collection.ts';
import { ReplyError } from '../reply.ts';
import { integerOf } from './arguments.ts';
import { scoreLimitOf } from './scores.ts';

/**
 * Returns the indexes of the elements in a range, with `start <= end` and without `end` itself. If `isReversed`, they
 * count from the last element.
 */
type Range = (collection: Collection, isReversed?: boolean) => [start: number, end: number];

/**
 * Parses the two limits of a range.
 * @throws ReplyError if a limit is invalid.
 */
export type RangeParser = (min: string, max: string) => Range;

export function rankRange(min: string, max: string): Range {
  const [first, last] = [Number(integerOf(min)), Number(integerOf(max))];
  return ({ length }) => {
    const start = Math.max(first < 0 ? length + first : first, 0);
    const end = Math.min((last < 0 ? length + last : last) + 1, length);
    return start < end ? [start, end] : [0, 0];
  };
}

/** Returns true if a score or member precedes the point at which a range starts or ends. */
type Precedes<T> = (value: T) => boolean;

function precedes<T>(limit: T, includesLimit: boolean): Precedes<T> {
  return includesLimit ? (value) => value <= limit : (value) => value < limit;
}

function scoreBound(text: string, isMax: boolean): Precedes<number> {
  const isExclusive = text.startsWith('(');
  return precedes(scoreLimitOf(isExclusive ? text.slice(1) : text), isExclusive !== isMax);
}

function memberBound(text: string, isMax: boolean): Precedes<string> {
  if (/^[+-](?:\0|$)/.test(text)) return () => text.startsWith('+');
  if (!/^[([]/.test(text)) throw new ReplyError('ERR min or max not valid string range item');
  return precedes(text.slice(1), text.startsWith('(') !== isMax);
}

function searchedRange<T>(min: Precedes<T>, max: Precedes<T>, valueAt: (set: Collection, at: number) => T): Range {
  return (set, isReversed) => {
    const start = set.search((at) => min(valueAt(set, at)));
    const end = set.search((at) => at < start || max(valueAt(set, at)));
    return isReversed ? [set.length - end, set.length - start] : [start, end];
  };
}

export function scoreRange(min: string, max: string): Range {
  return searchedRange(scoreBound(min, false), scoreBound(max, true), (set, at) => set.scoreAt(at));
}

export function memberRange(minText: string, maxText: string): Range {
  const [min, max] = [memberBound(minText, false), memberBound(maxText, true)];
  return (set, isReversed) => {
    const { length } = set;
    if (length === 0 || min(set.memberAt(length - 1)) || !max(set.memberAt(0))) return [0, 0];
    if (set.scoreAt(0) === set.scoreAt(length - 1))
      return searchedRange(min, max, (_, at) => set.memberAt(at))(set, isReversed);
    // With different scores, the members are not sorted and the result is unspecified. Redis walks a small set.
    const members = isReversed ? set.members().reverse() : set.members();
    const start = members.findIndex((member) => (isReversed ? max(member) : !min(member)));
    const end = members.findIndex((member, at) => at >= start && (isReversed ? min(member) : !max(member)));
    return [start, end < 0 ? length : end];
  };
}

import test from 'ava';
import { Glob } from '../../src/redis/glob.ts';
import fc from '../helpers/fast-check.ts';

/** Interprets a pattern directly, and tries every length for a star. */
function matchesNaively(pattern: string, text: string): boolean {
  if (pattern === '') return text === '';
  if (pattern[0] === '*')
    return matchesNaively(pattern.slice(1), text) || (text !== '' && matchesNaively(pattern, text.slice(1)));
  const [byte] = text;
  if (byte === undefined) return false;
  let [end, isAccepted] = [1, pattern[0] === '?' || pattern[0] === byte];
  if (pattern[0] === '\\' && pattern.length > 1) [end, isAccepted] = [2, pattern[1] === byte];
  else if (pattern[0] === '[') [end, isAccepted] = readSet(pattern, byte);
  return isAccepted && matchesNaively(pattern.slice(end), text.slice(1));
}

/** Returns the end of the set with which a pattern starts, and whether it accepts a byte. */
function readSet(pattern: string, byte: string): [number, boolean] {
  const isNegated = pattern[1] === '^';
  let [at, isListed] = [isNegated ? 2 : 1, false];
  while (at < pattern.length && pattern[at] !== ']') {
    const [first = '', second, third] = pattern.slice(at, at + 3);
    let [from, to, length] = [first, first, 1];
    if (first === '\\' && second !== undefined) [from, to, length] = [second, second, 2];
    else if (second === '-' && third !== undefined) [to, length] = [third, 3];
    isListed ||= (from <= byte && byte <= to) || (to <= byte && byte <= from);
    at += length;
  }
  return [at + 1, isListed !== isNegated];
}

const textOf = (units: Iterable<string>, maxLength: number, minLength = 0) =>
  fc.string({ unit: fc.constantFrom(...units), minLength, maxLength, size: 'max' });

test('a glob agrees with a naive matcher, and every match starts with its prefix', async (t) => {
  const texts = fc.array(textOf('ab-]^\\*\n\xff', 3), { minLength: 20, maxLength: 20 });
  await fc.assert(
    fc.property(textOf('ab**?[[]]^-\\\n\xff', 7), texts, (pattern, candidates) => {
      const glob = new Glob(pattern);
      return [...candidates, pattern, glob.prefix].every((text) =>
        matchesNaively(pattern, text) ? glob.matches(text) && text.startsWith(glob.prefix) : !glob.matches(text),
      );
    }),
    { numRuns: 2000 },
  );
  t.pass();
});

test('a glob with more than 32 wildcards agrees with a naive matcher', async (t) => {
  const part = textOf('aaab?', 84, 20);
  await fc.assert(
    fc.property(fc.tuple(part, part, part), textOf('ab', 3), fc.nat(), (parts, filler, seed) => {
      const pattern = parts.join('*');
      const match = parts.join(filler).replaceAll('?', 'b');
      const changed = [...match].with(seed % match.length, 'c').join('');
      const glob = new Glob(pattern);
      return glob.matches(match) && glob.matches(changed) === matchesNaively(pattern, changed);
    }),
  );
  t.pass();
});

test('the prefix ends at the first wildcard that is not escaped', (t) => {
  const prefixes = ['a:*:b', 'a\\*b?', 'a[b]', 'a\\', '*'].map((pattern) => new Glob(pattern).prefix);
  t.deepEqual(prefixes, ['a:', 'a*b', 'a', 'a\\', '']);
});

test('a pattern that would make a matcher backtrack fails to match the longest key', (t) => {
  for (const pattern of [`${'*a'.repeat(127)}b`, `*${'a'.repeat(254)}b`])
    t.false(new Glob(pattern).matches('a'.repeat(65_535)));
});

test('an oversized pattern is rejected', (t) => {
  t.throws(() => new Glob('?'.repeat(257)), { message: /at most 256 bytes from its first wildcard/ });
  t.throws(() => new Glob('a'.repeat(200_000)), { message: /got 200000/ });
});

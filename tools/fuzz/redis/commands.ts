/** Generates single Redis commands, valid and invalid, whose replies do not depend on timing. */
import { type CollectionType, headerOf, pack } from '../../../src/base/packed.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { COLLECTION_PATTERNS, TYPES } from './collections.ts';

/** A command's name and arguments, with one byte in each character. */
export type Args = readonly string[];

/** A valid deadline in 1970. */
export const PAST = '1000';
const HOUR_MS = 3_600_000;
const YEAR_2100_MS = 4_102_444_800_000;

const words = (text: string): string[] => text.trim().split(/\s+/);
const LIMITS = words(
  '9223372036854775807 9223372036854775806 -9223372036854775808 -9223372036854775807 9007199254740993 4294967296',
);
const NOT_INTEGERS = [
  '',
  ' 1',
  '1 ',
  '1\0',
  ...words('+1 01 -0 - 1.0 1e3 abc 9223372036854775808 -9223372036854775809'),
];
const FLOATS = words(
  '0.1 0.2 -1.5 .5 5. 3.0e3 1E-5 1e17 1e-18 1e400 1e5000 123456789.123456789 inf -Infinity nan 1e .',
);
const NOT_OPTIONS = ['', 'bogus', 'n x', '\xff\xfe', 'a\r\nb'];
const SCORES = words(`0.1 0.2 -1.5 1e-5 1e-7 1.5e300 1e308 1e17 1e21 1700000000123 1700000000.123456 9007199254740993
  4611686018427387904 123456789012345678901 inf +inf -inf -0 5e-324 0x10`);
const MEMBERS = ['', ' ', '\0', '\xff', 'a\r\n', 'm'.repeat(128), ...words('a b c d aa ab B 1 2 10 -1 01 1.0')];
const GLOB_PARTS = ['*', '*', '?', 'a', '[a-z]', '[^a]', '\\*', '\xff', '[', '\\'];
/** Strings that start like a packed collection, or are one. */
export const MARKED: Args = [
  headerOf('hash').slice(0, -2),
  headerOf('list'),
  `${headerOf('string')}12`,
  Buffer.from(pack('set', [{ member: 'a' }])).toString('latin1'),
];

/** Returns the arguments for one word of a command's pattern. */
type Part = (source: CommandSource) => string | Args;

/**
 * The generators for the words of command patterns. In a pattern, `a:b` is a sequence and `a|b` a choice. A final `?`
 * makes the word optional, `*` repeats it up to three times, and `+` at least once. An unknown word stands for itself.
 */
const PARTS: Readonly<Record<string, Part>> = {
  key: (source) => source.key(),
  pair: (source) => [source.key(), source.value()],
  any: (source) => source.pick(source.isAtomic ? source.keys : source.allKeys),
  nearPair: (source) => [source.keyOf('string'), source.value()],
  /** Two keys in one slot, usually for the same type. */
  twins: (source) => {
    const type = source.pick(['string', source.type] as const);
    return [source.keyOf(type), source.keyOf(type)];
  },
  /** A key that usually has the type of the command. */
  own: (source) => source.keyOf(source.type),
  lex: (source) => source.fixedKey ?? source.lexKey,
  counted: (source) => source.countedKeys(),
  weighted: (source) => {
    const keys = source.countedKeys();
    return source.chance(0.5) ? keys : [...keys, 'weights', ...keys.slice(1).map(() => source.score())];
  },
  aggregate: (source) => ['aggregate', ...source.expand('SUM|MIN|MAX')],
  member: (source) => source.member(),
  field: (source) => [source.member(), source.value()],
  scored: (source) => [source.score(), source.member()],
  index: (source) => (source.chance(0.85) ? `${source.below(9) - 4}` : source.integer()),
  /**
   * An index within 32 bits. Redis 7.2 truncates the index of LSET to 32 bits and overwrites another item, whereas
   * keyval rejects it.
   */
  shortIndex: (source) => source.expand('index').map((index) => (LIMITS.includes(index) ? '2147483647' : index)),
  count: (source) => (source.chance(0.85) ? `${source.below(4)}` : source.integer()),
  /** The count of a random choice. Redis would try to serve a huge negative one. */
  sample: (source) => source.integer().replace(/^-9223372036854775807$/, '-300'),
  range: (source) =>
    source.chance(0.5) ? [`${source.below(2)}`, `${-1 - source.below(2)}`] : source.expand('index:index'),
  scores: (source) => [source.scoreBound('-inf'), source.scoreBound('+inf')],
  scoresDown: (source) => source.expand('scores').toReversed(),
  members: (source) => [source.memberBound('-'), source.memberBound('+')],
  membersDown: (source) => source.expand('members').toReversed(),
  limit: (source) => source.expand('LIMIT:count:index'),
  cursor: (source) => (source.chance(0.95) ? '0' : 'x'),
  glob: (source) => source.several(1, 3, () => source.pick(GLOB_PARTS)).join(''),
  timeout: (source) => (source.chance(0.9) ? '0.002' : source.pick(['-1', 'x', '', 'nan', '1e30'])),
  database: (source) => (source.chance(0.8) ? source.database : source.pick(['x', '-1', '16'])),
  value: (source) => source.value(),
  /** A client's name without zero bytes. Redis 7.2 validates a name only up to such a byte, but keyval rejects it. */
  name: (source) => source.value().replaceAll('\0', '\x01'),
  integer: (source) => source.integer(),
  float: (source) => (source.chance(0.7) ? source.pick(FLOATS) : source.integer()),
  offset: (source) => (source.chance(0.1) ? source.pick([...NOT_INTEGERS, '-1', '4294967296']) : `${source.below(40)}`),
  ex: (source) => source.time('ex'),
  px: (source) => source.time('px'),
  exat: (source) => source.time('exat'),
  pxat: (source) => source.time('pxat'),
  condition: (source) => source.anyCase(source.pick(['nx', 'xx', 'gt', 'lt'])),
  setOption: (source) => source.option(['nx', 'xx', 'get', 'keepttl']),
  getOption: (source) => source.option(['persist']),
  channel: (source) => source.channel,
};

const patterns = (text: string): string[][] => text.split(',').filter(Boolean).map(words);

const STRINGS = patterns(`
  set key value, set key integer, set key value setOption*, set key value setOption+, setnx key value,
  setex key ex value, psetex key px value, getset key value, getdel key, getex key getOption*, append key value,
  setrange key offset value, mset pair+, msetnx nearPair+, incr key, decr key, incrby key integer, decrby key integer,
  incrbyfloat key float, get key, mget any+, strlen key, getrange key integer integer`);
const GENERIC = patterns(`
  del any+, unlink any+, rename twins, renamenx twins, copy twins DB:database? REPLACE?, persist any, exists any+,
  expire any ex condition*, pexpire any px condition*, expireat any exat condition*, pexpireat any pxat condition*,
  touch any+, type any, ping value?, echo value`);
/** The reads whose replies depend on the server's clock or memory. */
export const MEASURES: readonly Args[] = patterns(
  'ttl any, pttl any, expiretime any, pexpiretime any, memory USAGE any SAMPLES:count?',
);
const COLLECTIONS = new Map(
  Object.values(COLLECTION_PATTERNS).flatMap((groups) => Object.values(groups).map((text) => [text, patterns(text)])),
);
export const PUBLISH: readonly Args[] = patterns('publish channel value');
export const SESSION: readonly Args[] = patterns(`
  client getname, client setname name, client bogus, unwatch, config get maxmemory-policy, config get bogus,
  bogus value*`);

/** Draws the commands of one round, which has its own keys and channel. */
export class CommandSource {
  readonly tag: string;
  readonly database: string;
  /** The start of `keys` and `channel`. It is a hash tag only in database 0. */
  readonly prefix: string;
  /** The keys that atomic commands use together. */
  readonly keys: Args;
  /** These keys, and some in other slots. */
  readonly allKeys: Args;
  readonly channel: string;
  /** True while the commands are for a script or a block, whose keys must share a slot. */
  isAtomic = false;
  /** The type of the round's collections. */
  readonly type: CollectionType;
  /** A sorted set with equal scores. It is not among `allKeys`, so no other command changes them. */
  readonly lexKey: string;
  /** If set, this key takes the place of every key for a collection. */
  fixedKey: string | null = null;
  readonly #keysByType: Readonly<Record<string, Args>>;
  readonly #members: Args;
  readonly #random: Prng;
  readonly #usedHours = new Set<number>();

  constructor(random: Prng, tag: string, database: number) {
    this.#random = random;
    this.tag = tag;
    this.database = `${database}`;
    this.prefix = database === 0 ? `{${tag}}` : `${tag}/`;
    this.type = this.pick([...TYPES, 'zset']);
    this.lexKey = `${this.prefix}lex`;
    this.#members = this.several(3, 12, () => this.pick(MEMBERS));
    const strings = [
      `${this.prefix}a`,
      `${this.prefix}\xff\0\r\n`,
      `${this.prefix}A`,
      `${this.prefix}\xc3\xa9 *`,
    ].slice(0, 1 + random.below(4));
    const collections = ['0', '1', '\xfe'].slice(random.below(3)).map((name) => this.prefix + this.type + name);
    // The operations on several sorted sets also accept sets.
    this.#keysByType = {
      string: strings,
      ...(this.type === 'zset' && { set: [`${this.prefix}set`] }),
      [this.type]: collections,
    };
    this.keys = Object.values(this.#keysByType).flat();
    this.allKeys = [...this.keys, ...[`${tag}:b`, `${tag}:{}\x80`].slice(0, random.below(3))];
    this.channel = `${this.prefix}\xfe`;
  }

  below(count: number): number {
    return this.#random.below(count);
  }

  chance(share: number): boolean {
    return chance(this.#random, share);
  }

  pick<T>(from: readonly T[]): T {
    return pick(this.#random, from);
  }

  /** Calls `make` from `least` to `most` times. */
  several<T>(least: number, most: number, make: () => T): T[] {
    return Array.from({ length: least + this.below(most - least + 1) }, make);
  }

  /** Returns a command for strings, for collections or for any key. With `isExact`, its reply has a defined order. */
  dataCommand(isExact = false): Args {
    if (this.chance(0.4)) return this.command(this.chance(0.6) ? STRINGS : GENERIC);
    return this.chance(0.2)
      ? this.collectionCommand('adds')
      : this.collectionCommand('exact', ...(isExact ? [] : ['unordered' as const]));
  }

  collectionCommand(...groups: (keyof (typeof COLLECTION_PATTERNS)['set'])[]): Args {
    return this.command(groups.flatMap((group) => COLLECTIONS.get(COLLECTION_PATTERNS[this.type][group]) ?? []));
  }

  /** Returns a command that follows one of the patterns. A few have a missing, surplus or invalid argument. */
  command(choices: readonly Args[]): Args {
    const [name = '', ...parts] = this.pick(choices);
    const args = [this.anyCase(name), ...parts.flatMap((part) => this.expand(part))];
    if (this.chance(0.02) && args.length > 1) args.pop();
    // After a command with several keys, the surplus argument or a timeout would be a key that other rounds use too.
    else if (this.chance(0.02) && name !== 'blpop')
      args.push(/(?:any|own|pair)\+/i.test(parts.join()) ? this.pick(this.keys) : this.pick(NOT_OPTIONS));
    return args;
  }

  /** Returns the arguments for one word of a pattern. */
  expand(word: string): Args {
    const once = (): Args => this.expand(word.slice(0, -1));
    if (word.endsWith('?')) return this.chance(0.5) ? once() : [];
    if (word.endsWith('+')) return this.several(1, 3, once).flat();
    if (word.endsWith('*')) return this.several(0, this.pick([0, 1, 1, 3]), once).flat();
    if (word.includes('|')) return this.expand(this.pick(word.split('|')));
    if (word.includes(':')) return word.split(':').flatMap((part) => this.expand(part));
    const part = PARTS[word]?.(this) ?? (/^[A-Z]/.test(word) ? this.anyCase(word.toLowerCase()) : word);
    return typeof part === 'string' ? [part] : part;
  }

  anyCase(word: string): string {
    if (this.chance(0.8)) return this.chance(0.5) ? word : word.toUpperCase();
    return word.replace(/./g, (letter) => (this.chance(0.5) ? letter.toUpperCase() : letter));
  }

  /** Returns a key that usually holds a string. */
  key(): string {
    const key = this.pick(this.allKeys);
    return this.isAtomic || this.keys.includes(key) ? this.keyOf('string') : key;
  }

  /** Returns one of `keys`, which usually has this type. */
  keyOf(type: string): string {
    return this.fixedKey ?? this.pick(this.chance(0.015) ? this.keys : (this.#keysByType[type] as Args));
  }

  /** Returns some keys after their number. */
  countedKeys(): Args {
    const keys = this.several(1, 3, () => this.keyOf(this.type === 'zset' && this.chance(0.15) ? 'set' : this.type));
    return [this.chance(0.04) ? this.pick(['0', '-1', '99', 'x', '1']) : `${keys.length}`, ...keys];
  }

  member(): string {
    return this.chance(0.95) ? this.pick(this.#members) : this.value();
  }

  score(): string {
    if (this.chance(0.7)) return `${this.below(7) - 2}`;
    if (this.chance(0.2)) return `${(this.below(2000) - 1000) / 7}e${this.below(50) - 25}`;
    return this.pick(this.chance(0.8) ? SCORES : [...FLOATS, ...NOT_INTEGERS]);
  }

  scoreBound(open: string): string {
    return this.chance(0.4) ? open : this.pick(['', '', '(']) + this.score();
  }

  memberBound(open: string): string {
    if (this.chance(0.06)) return this.pick(['-', '+', '', 'a', '+a']);
    return this.chance(0.4) ? open : this.pick(['[', '(']) + this.member();
  }

  integer(): string {
    return this.chance(0.8) ? `${this.below(41) - 20}` : this.pick(this.chance(0.5) ? LIMITS : NOT_INTEGERS);
  }

  value(): string {
    if (this.chance(0.04)) return this.pick(MARKED);
    if (this.chance(0.4)) return this.chance(0.8) ? this.integer() : this.pick(FLOATS);
    return String.fromCharCode(...this.several(0, this.chance(0.03) ? 600 : 12, () => this.below(256)));
  }

  /** Returns an option of SET or GETEX. */
  option(flags: Args): Args {
    if (this.chance(0.5)) return [this.anyCase(this.pick(flags))];
    const form = this.pick(['ex', 'px', 'exat', 'pxat']);
    return [this.anyCase(form), this.time(form)];
  }

  /** Returns an expiry time that is invalid, past, or hours away from now and from every other one in the round. */
  time(form: string): string {
    const isAbsolute = form.endsWith('at');
    if (this.chance(0.08)) return this.pick(['0', '-1', '-9223372036854775808', isAbsolute ? PAST : '-1000']);
    if (this.chance(0.05)) return this.pick([...NOT_INTEGERS, form === 'pxat' ? 'x' : '9223372036854775807']);
    let hours = 1 + this.below(100_000);
    while (this.#usedHours.has(hours)) hours += 1;
    this.#usedHours.add(hours);
    return `${((isAbsolute ? YEAR_2100_MS : 0) + hours * HOUR_MS) / (form.startsWith('p') ? 1 : 1000)}`;
  }
}

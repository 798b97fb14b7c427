/** Generates single Redis commands, valid and invalid, whose replies do not depend on timing. */
import type { Prng } from '../../../src/base/prng.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';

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

/** Returns the arguments for one word of a command's pattern. */
type Part = (source: CommandSource) => string | Args;

/** In a pattern, `*` repeats a part up to three times, `+` at least once, and an unknown word stands for itself. */
const PARTS: Readonly<Record<string, Part>> = {
  key: (source) => source.key(),
  pair: (source) => [source.key(), source.value()],
  /** A key in the slot that all atomic units use. */
  near: (source) => source.pick(source.keys),
  nearPair: (source) => [source.pick(source.keys), source.value()],
  value: (source) => source.value(),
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

const patterns = (text: string): string[][] => text.split(',').map(words);

export const WRITES: readonly Args[] = patterns(`
  set key value, set key integer, set key value setOption*, set key value setOption+, setnx key value,
  setex key ex value, psetex key px value, getset key value, getdel key, getex key getOption*, append key value,
  setrange key offset value, mset pair+, msetnx nearPair+, incr key, decr key, incrby key integer, decrby key integer,
  incrbyfloat key float, del key+, unlink key+, rename near near, renamenx near near, persist key,
  expire key ex condition*, pexpire key px condition*, expireat key exat condition*, pexpireat key pxat condition*`);
export const READS: readonly Args[] = patterns(
  'get key, mget key+, strlen key, getrange key integer integer, exists key+, type key, ping, ping value, echo value',
);
export const TTL_READS: readonly Args[] = patterns('ttl key, pttl key, expiretime key, pexpiretime key');
export const PUBLISH: readonly Args[] = patterns('publish channel value');
export const SESSION: readonly Args[] = patterns(`
  client getname, client setname value, client bogus, unwatch, config get maxmemory-policy, config get bogus,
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
  readonly #random: Prng;
  readonly #usedHours = new Set<number>();

  constructor(random: Prng, tag: string, database: number) {
    this.#random = random;
    this.tag = tag;
    this.database = `${database}`;
    this.prefix = database === 0 ? `{${tag}}` : `${tag}/`;
    this.keys = [`${this.prefix}a`, `${this.prefix}\xff\0\r\n`, `${this.prefix}A`, `${this.prefix}\xc3\xa9 *`].slice(
      0,
      1 + random.below(4),
    );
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

  /** Returns a command that follows one of the patterns. A few have a missing, surplus or invalid argument. */
  command(choices: readonly Args[]): Args {
    const [name = '', ...parts] = this.pick(choices);
    const args = [this.anyCase(name), ...parts.flatMap((part) => this.#expand(part))];
    if (this.chance(0.02) && args.length > 1) args.pop();
    // After a command with several keys, the surplus argument would be a key that other rounds use too.
    else if (this.chance(0.02))
      args.push(/key\+|pair\+/i.test(parts.join()) ? this.pick(this.keys) : this.pick(NOT_OPTIONS));
    return args;
  }

  #expand(word: string): Args {
    const part = PARTS[word.replace(/[*+]$/, '')];
    if (part === undefined) return [word];
    if (word.endsWith('+')) return this.several(1, 3, () => part(this)).flat();
    return word.endsWith('*') ? this.several(0, this.pick([0, 1, 1, 3]), () => part(this)).flat() : [part(this)].flat();
  }

  anyCase(word: string): string {
    if (this.chance(0.8)) return this.chance(0.5) ? word : word.toUpperCase();
    return word.replace(/./g, (letter) => (this.chance(0.5) ? letter.toUpperCase() : letter));
  }

  key(): string {
    return this.pick(this.isAtomic ? this.keys : this.allKeys);
  }

  integer(): string {
    return this.chance(0.8) ? `${this.below(41) - 20}` : this.pick(this.chance(0.5) ? LIMITS : NOT_INTEGERS);
  }

  value(): string {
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

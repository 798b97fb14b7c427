/** Decides whether keyval's reply equals that of Redis, and lists the differences that are accepted. */
import { isDeepStrictEqual } from 'node:util';
import { decodeReply, itemsOf } from '../../resp-client.ts';
import type { Args } from './commands.ts';
import { unwrap } from './scripts.ts';

/** A command with the raw replies of both servers. */
export interface Exchange {
  readonly args: Args;
  readonly redis: string;
  readonly keyval: string;
}

interface Context {
  /** The command that ran before. If a reply is random, that command has read all that it may contain. */
  readonly previous: Exchange;
  /** How long the round has run. The servers have set and read each TTL at most this far apart. */
  readonly elapsedMs: number;
}

interface Rule {
  readonly text: string;
  readonly commands: RegExp;
  /**
   * Returns true if this difference explains the replies. It is called only for different replies of the same RESP
   * type, other than errors and simple strings.
   */
  accepts(exchange: Exchange, context: Context): boolean;
}

/** Allows for clocks that count whole milliseconds, or that are read once per event-loop turn. */
const CLOCK_SLACK_MS = 50;
/** The name of the connection whose line of CLIENT LIST is compared. */
export const LISTED_NAME = 'listed';

const RULES: readonly Rule[] = [
  {
    text: 'HELLO reports another version and connection ID',
    commands: /^hello$/,
    accepts: equalBy((reply) => reply.replace(/\$\d+\r\n\d+\.\d+\.\d+\r\n/, '').replace(/id\r\n:\d+/, '')),
  },
  {
    text: 'keys, channels or members have another order',
    commands: /^(?:keys|pubsub channels|smembers|sinter|sunion|sdiff|hkeys|hvals|hgetall)$/,
    accepts: equalBy((reply, name) => sorted(reply, name === 'hgetall' ? 2 : 1)),
  },
  {
    text: 'the page of a scan has another order',
    commands: /^[hs]scan$/,
    accepts: equalBy((reply, name) => itemsOf(reply).map((item) => sorted(item, name === 'sscan' ? 1 : 2))),
  },
  {
    text: 'ZSCAN has another order, or other digits for the same scores',
    commands: /^zscan$/,
    accepts: equalBy((reply) => {
      const [cursor, ...page] = leavesOf(reply);
      const items = page.map((text, at) => (at % 2 === 0 ? text : `${Number(text.replace('inf', 'Infinity'))}`));
      return [shapeOf(reply), cursor, groupsOf(items, 2).sort()];
    }),
  },
  {
    text: 'a random choice has other existing elements',
    commands: /^(?:hrandfield|[sz]randmember|spop|randomkey)$/,
    accepts: isValidSample,
  },
  {
    text: 'a memory usage is another positive number',
    commands: /^memory usage$/,
    accepts: ({ keyval }) => /^:[1-9]/.test(keyval),
  },
  {
    text: 'CLIENT LIST has other connections, addresses and statistics',
    commands: /^client list$/,
    accepts: equalBy((reply) =>
      reply
        .split('\n')
        .filter((line) => line.includes(` name=${LISTED_NAME} `))
        .map((line) => line.match(/\b(?:(?:id|addr)=(?=\d)|(?:name|db|p?sub|multi|resp)=\S*)/g)?.sort()),
    ),
  },
  {
    text: 'a TTL or deadline differs by at most the duration of the round',
    commands: /^p?(?:ttl|expiretime)$/,
    accepts({ args, redis, keyval }, { elapsedMs }) {
      const [left, right] = [Number(decodeReply(redis)), Number(decodeReply(keyval))];
      const unitMs = nameOf(args).startsWith('p') ? 1 : 1000;
      return Math.min(left, right) >= 0 && Math.abs(left - right) <= Math.ceil((elapsedMs + CLOCK_SLACK_MS) / unitMs);
    },
  },
  {
    text: 'a score is the same double, but Redis does not print its shortest or nearest digits',
    commands: /^(?:z|eval)/,
    accepts: ({ redis, keyval }) => differsOnlyInDigits(redis, keyval),
  },
];
const NAMED_COMMAND = "a script's error names the unknown command";
const REST_OF_SET = 'a set lacks exactly the members that its own SPOP has returned';

export function nameOf(args: Args | undefined): string {
  return args?.[0]?.toLowerCase() ?? '';
}

function equalBy(normalize: (reply: string, name: string) => unknown): Rule['accepts'] {
  return ({ args, redis, keyval }) =>
    isDeepStrictEqual(normalize(redis, nameOf(args)), normalize(keyval, nameOf(args)));
}

function isAggregate(reply: string): boolean {
  return /^[*~%]\d/.test(reply);
}

export function groupsOf(items: readonly string[], size: number): string[] {
  return items.flatMap((_, at) => (at % size === 0 ? JSON.stringify(items.slice(at, at + size)) : []));
}

/** Sorts the groups of `size` items in an aggregate, and retains all types. */
function sorted(reply: string, size: number): string {
  return isAggregate(reply) ? reply[0] + groupsOf(itemsOf(reply), size).sort().join() : reply;
}

/** Returns the strings and doubles in a reply as text, because a script converts doubles to strings. */
function leavesOf(reply: string): string[] {
  if (isAggregate(reply)) return itemsOf(reply).flatMap(leavesOf);
  const value = decodeReply(reply);
  return value === null ? [] : [`${value}`.slice(reply.startsWith(',') ? 1 : 0)];
}

function shapeOf(reply: string): string {
  if (isAggregate(reply)) return `${reply[0]}[${itemsOf(reply).map(shapeOf)}]`;
  return decodeReply(reply) === null ? reply : reply.charAt(0);
}

function differsOnlyInDigits(redis: string, keyval: string): boolean {
  if (redis === keyval) return true;
  if (shapeOf(redis) !== shapeOf(keyval)) return false;
  if (isAggregate(redis)) {
    const items = itemsOf(keyval);
    return itemsOf(redis).every((item, at) => differsOnlyInDigits(item, items[at] as string));
  }
  const [left = '', right = ''] = [redis, keyval].flatMap(leavesOf);
  const digitsOf = (text: string): string => text.replace(/e.*|\D/g, '').replace(/^0+|0+$/g, '');
  if (!/^[$,]/.test(redis) || Number(left) !== Number(right)) return false;
  return digitsOf(left) !== digitsOf(right) && digitsOf(right) === digitsOf(`${Number(right)}`);
}

function isValidSample({ args, redis, keyval }: Exchange, { previous }: Context): boolean {
  const size = args.length > 3 ? 2 : 1;
  const omitsValues = size === 1 && /^[hz]/.test(nameOf(args));
  const all = leavesOf(previous.keyval).filter((_, at) => !omitsValues || at % 2 === 0);
  const sample = groupsOf(leavesOf(keyval), size);
  const existing = new Set(groupsOf(all, size));
  if (shapeOf(redis) !== shapeOf(keyval) || !sample.every((one) => existing.has(one))) return false;
  return Number(args[2]) < 0 || new Set(sample).size === sample.length;
}

/** Compares the replies of one conversation, in their order. */
export class Comparer {
  #previous: Exchange = { args: [], redis: '_\r\n', keyval: '_\r\n' };
  #queued: Args[] = [];

  /** Returns the accepted differences between the replies, or null if there is another one. */
  acceptedDifferences(exchange: Exchange, elapsedMs: number): string[] | null {
    const { args, redis, keyval } = exchange;
    if (nameOf(args) === 'multi' && redis === '+OK\r\n') this.#queued = [];
    if (redis === '+QUEUED\r\n') this.#queued.push(args);
    if (nameOf(args) !== 'exec' || redis === keyval || !/^\*\d/.test(redis) || !/^\*\d/.test(keyval))
      return this.#compare({ ...exchange, args: unwrap(args) }, elapsedMs);
    const [left, right] = [itemsOf(redis), itemsOf(keyval)];
    if (left.length !== right.length) return null;
    const found = left.map((item, at) =>
      this.#compare({ args: unwrap(this.#queued[at] ?? []), redis: item, keyval: right[at] as string }, elapsedMs),
    );
    return found.every((one) => one !== null) ? found.flat() : null;
  }

  #compare(exchange: Exchange, elapsedMs: number): string[] | null {
    const { args, redis, keyval } = exchange;
    const previous = this.#previous;
    this.#previous = exchange;
    if (redis[0] !== keyval[0]) return null;
    if (nameOf(previous.args) === 'spop' && previous.redis !== previous.keyval) {
      const membersAt = (server: 'redis' | 'keyval'): string[] =>
        [previous[server], exchange[server]].flatMap(leavesOf).sort();
      return isDeepStrictEqual(membersAt('redis'), membersAt('keyval')) ? [REST_OF_SET] : null;
    }
    if (redis === keyval) return [];
    if (keyval === redis.replace(/^-ERR Unknown Redis command called from script/, `$&: '${args[0]}'`))
      return [NAMED_COMMAND];
    const names = [nameOf(args), `${nameOf(args)} ${nameOf(args.slice(1))}`];
    const rule = RULES.find(({ commands }) => names.some((name) => commands.test(name)));
    return !/^[-+]/.test(redis) && rule?.accepts(exchange, { previous, elapsedMs }) ? [rule.text] : null;
  }
}

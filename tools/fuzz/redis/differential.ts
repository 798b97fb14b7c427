/** Sends the same seeded rounds to keyval and to Redis, and compares the replies, the messages and the final state. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import { decodeReply, encodeCommand, RespClient } from '../../resp-client.ts';
import { TYPES } from './collections.ts';
import { type Args, CommandSource } from './commands.ts';
import { Comparer, groupsOf, LISTED_NAME, nameOf } from './compare.ts';
import { encodeInline } from './inline.ts';
import { planRound } from './round.ts';

/** The options that keyval's nodes need for database 0. */
export const NODE_ARGS: Args = ['--redis-flush', '--redis-cross-slot', 'split'];
/**
 * The options of the Redis server. They raise `hz`, because an idle Redis notices the timeout of a BLPOP only at that
 * frequency. They also keep sorted sets in the compact encoding, which stores the score -0 as 0, as keyval does.
 */
export const REDIS_ARGS: Args = '--hz 200 --zset-max-listpack-entries 10000 --zset-max-listpack-value 100000'.split(
  ' ',
);
/** This many rounds run concurrently. Then the entire databases are compared and flushed. */
const ROUNDS_PER_WAVE = 48;
const DIFFERENCES_MAX = 20;
const SILENCE_MS_MAX = 60_000;
const LAST_MESSAGE = 'the round has ended';

export interface Servers {
  readonly redis: string;
  readonly keyval: readonly string[];
  readonly database: number;
}

export interface Difference {
  /** The hash tag of the round. */
  readonly round: string;
  /** The round's commands up to the one whose replies differ. */
  readonly commands: readonly Args[];
  readonly redis: string;
  readonly keyval: string;
}

export class Report {
  /** How often each command was compared. */
  readonly commands: Map<string, number> = new Map();
  /** How many replies had each accepted difference. */
  readonly accepted: Map<string, number> = new Map();
  readonly differences: Difference[] = [];
  total = 0;
  /** The number of commands with an argument or a reply above 64 KiB. */
  large = 0;
  wrongType = 0;
}

function count(counts: Map<string, number>, name: string): void {
  counts.set(name, (counts.get(name) ?? 0) + 1);
}

/** A connection to each server. */
type Pair = readonly [redis: RespClient, keyval: RespClient];

/** The connections of one round. It records only its first difference, because later ones may be consequences. */
class Conversation implements Disposable {
  readonly #servers: Servers;
  readonly #report: Report;
  readonly #name: string;
  readonly #clients = new DisposableStack();
  readonly #startMs = performance.now();
  readonly #sent: Args[] = [];
  readonly #comparer = new Comparer();
  /** True if short commands are sent as lines of text. */
  isInline = false;
  hasDiffered = false;

  constructor(servers: Servers, report: Report, name: string) {
    this.#servers = servers;
    this.#report = report;
    this.#name = name;
  }

  async connect(node: number, protocol: string): Promise<Pair> {
    const open = async (address: string): Promise<RespClient> => {
      const client = this.#clients.use(await RespClient.connect(address));
      client.socket.setTimeout(SILENCE_MS_MAX, () => client.socket.destroy());
      return client;
    };
    const { redis, keyval } = this.#servers;
    const pair = [await open(redis), await open(keyval[node % keyval.length] as string)] as const;
    await this.send(pair, [
      ['hello', protocol],
      ['select', `${this.#servers.database}`],
    ]);
    return pair;
  }

  /** Sends commands to both servers in one packet, and compares the replies. */
  async send(pair: Pair, commands: readonly Args[]): Promise<void> {
    const packet = commands
      .map((args) => (this.isInline && args.join().length < 4096 ? encodeInline(args) : encodeCommand(args)))
      .join('');
    const replies = await onBoth(pair, (client) => {
      client.socket.write(packet, 'latin1');
      return Promise.all(commands.map(() => client.nextRaw().catch(String)));
    });
    for (const [at, args] of commands.entries()) this.compare(args, replies[0][at] as string, replies[1][at] as string);
  }

  /** Compares the elements of a complete scan, whose first command is `args`. */
  async scan(pair: Pair, args: Args): Promise<void> {
    this.compare(args, ...(await onBoth(pair, (client) => scanAll(client, args))));
  }

  compare(args: Args, redis: string, keyval: string): void {
    if (this.hasDiffered) return;
    this.#sent.push(args);
    this.#report.total += 1;
    if ([...args, redis].some(({ length }) => length > 65_536)) this.#report.large += 1;
    count(this.#report.commands, nameOf(args));
    if (redis.startsWith('-WRONGTYPE')) this.#report.wrongType += 1;
    const accepted = this.#comparer.acceptedDifferences({ args, redis, keyval }, performance.now() - this.#startMs);
    for (const name of accepted ?? []) count(this.#report.accepted, name);
    this.hasDiffered = accepted === null;
    if (accepted === null) this.#report.differences.push({ round: this.#name, commands: this.#sent, redis, keyval });
  }

  [Symbol.dispose](): void {
    this.#clients.dispose();
  }
}

function onBoth<T>([redis, keyval]: Pair, action: (client: RespClient) => Promise<T>): Promise<[T, T]> {
  return Promise.all([action(redis), action(keyval)]);
}

/** Returns whether the servers still have the same data. */
async function playRound(servers: Servers, report: Report, seed: number, round: number): Promise<boolean> {
  const source = new CommandSource(new Prng(seed).fork(`${round}`), `<${round}>`, servers.database);
  using conversation = new Conversation(servers, report, source.tag);
  conversation.isInline = source.chance(0.1);
  const connect = (node: number): Promise<Pair> => conversation.connect(node, source.pick(['2', '3']));
  const own = await connect(round);
  const other = await connect(round + 1);
  // PUBLISH counts only the subscribers of its own node.
  const subscriber = await connect(round);
  const subscribe = source.chance(0.5) ? ['subscribe', source.channel] : ['psubscribe', `${source.prefix}*`];
  await conversation.send(subscriber, [subscribe]);
  let blocked: Promise<void> | undefined;
  for (const { isOther, commands, pauseMs, mode } of planRound(source)) {
    const sent = commands.flatMap((args) => withCompanion(args, source.database));
    const pair = isOther ? other : own;
    if (mode === 'blocked') blocked = conversation.send(pair, sent);
    else if (mode === 'scan') await conversation.scan(pair, sent[0] as Args);
    else await conversation.send(pair, sent);
    if (conversation.hasDiffered) return false;
    if (mode !== 'blocked') await blocked;
    if (pauseMs !== undefined) await delay(pauseMs);
  }
  await conversation.send(own, [['publish', source.channel, LAST_MESSAGE], ['quit']]);
  if (!conversation.hasDiffered)
    conversation.compare(subscribe, ...(await onBoth(subscriber, (client) => readMessages(client).catch(String))));
  await conversation.send(subscriber, [['reset']]);
  return !conversation.hasDiffered;
}

/** Returns a command together with any other that it needs to be comparable. */
function withCompanion(args: Args, database: string): Args[] {
  // RESET selects database 0.
  if (nameOf(args) === 'reset') return [args, ['select', database]];
  // Redis's MEMORY USAGE reports an expired key until another command or a background task has removed it.
  const isUsage = /^memory$/i.test(args[0] as string) && args.length > 2;
  return isUsage ? [['exists', args[2] as string], args] : [args];
}

async function readMessages(client: RespClient): Promise<string> {
  let messages = '';
  while (!messages.includes(LAST_MESSAGE)) messages += await client.nextRaw();
  return messages;
}

/** Returns the sorted elements of a complete scan, as one simple string. */
async function scanAll(client: RespClient, args: Args): Promise<string> {
  const keys = new Set<string>();
  let cursor = '0';
  do {
    client.send(args.with(args.indexOf('0'), cursor));
    const reply = await client.nextRaw();
    if (reply.startsWith('-')) return reply;
    const page = decodeReply(reply) as [string, string[]];
    for (const key of groupsOf(page[1], /^[hz]/.test(nameOf(args)) ? 2 : 1)) keys.add(key);
    cursor = page[0];
  } while (cursor !== '0');
  return `+${[...keys].sort()}\r\n`;
}

async function compareAndFlush(servers: Servers, report: Report, wave: number, hasDiffered: boolean): Promise<void> {
  using conversation = new Conversation(servers, report, `after wave ${wave}`);
  conversation.hasDiffered = hasDiffered;
  const pair = await conversation.connect(wave, wave % 4 < 2 ? '2' : '3');
  const types = ['string', 'stream', ...TYPES].map((type) => ['type', type, 'count', '100']);
  for (const options of [[], ['count', '7', 'match', '*[aA]'], ...types])
    await conversation.scan(pair, ['scan', '0', ...options]);
  for (const node of [wave, wave + 1])
    for (const command of [
      ['subscribe', `channel${node}`],
      ['psubscribe', 'shared*'],
      ['psubscribe', `${node}*`],
    ])
      await conversation.send(await conversation.connect(node, '2'), [command]);
  await conversation.send(pair, [
    ['pubsub', 'numpat'],
    ['pubsub', 'channels'],
    ['client', 'setname', LISTED_NAME],
    ['client', 'list'],
  ]);
  const flush = wave % 2 === 0 || servers.database > 0 ? ['flushdb'] : ['flushall', 'sync'];
  await conversation.send(pair, [
    ['keys', '*'],
    ['randomkey'],
    ['dbsize'],
    flush,
    ['dbsize'],
    ['randomkey'],
    ['script', 'flush'],
  ]);
}

/** Compares at least `commands` commands, unless there are many differences. It flushes both servers. */
export async function compareServers(
  servers: Servers,
  seed: number,
  commands: number,
  report: Report = new Report(),
): Promise<Report> {
  for (let wave = 0; report.total < commands && report.differences.length < DIFFERENCES_MAX; wave += 1) {
    const rounds = Array.from({ length: ROUNDS_PER_WAVE }, (_, at) => wave * ROUNDS_PER_WAVE + at);
    const areEqual = await Promise.all(rounds.map((round) => playRound(servers, report, seed, round)));
    await compareAndFlush(servers, report, wave, areEqual.includes(false));
  }
  return report;
}

function shorten(text: string): string {
  return text.length > 4096 ? `${text.slice(0, 200)}... (${text.length} bytes)` : text;
}

export function differenceText({ round, commands, redis, keyval }: Difference, shown: number): string {
  const lines = commands.slice(-shown).map((args) => `  ${JSON.stringify(args.map(shorten))}`);
  const replies = [`  Redis:  ${JSON.stringify(shorten(redis))}`, `  keyval: ${JSON.stringify(shorten(keyval))}`];
  return [`The replies to the last of these commands differ in round ${round}:`, ...lines, ...replies].join('\n');
}

/** Writes the command that repeats a run and all its differences, with every command of their rounds. Returns the path. */
export function saveDifferences(
  { differences }: Pick<Report, 'differences'>,
  run: { readonly seed: number; readonly database: number; readonly commands: number; readonly nodes: number },
  folder: string,
): string {
  const { seed, database, commands, nodes } = run;
  const replay = `npm run fuzz -- redis --seed ${seed} --database ${database} --commands ${commands} --nodes ${nodes}`;
  const texts = differences.map((difference) => differenceText(difference, difference.commands.length));
  const path = join(folder, `seed-${seed}-database-${database}-${Date.now()}.txt`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(path, `${[replay, ...texts].join('\n\n')}\n`);
  return path;
}

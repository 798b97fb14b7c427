/** Plans a round: a conversation of two connections about a few keys, which ends by reading all of them. */
import { hash } from 'node:crypto';
import { addAll, readAll, TYPES } from './collections.ts';
import { type Args, type CommandSource, MARKED, MEASURES, PAST, PUBLISH, SESSION } from './commands.ts';
import { listingScript, randomScript, wrap } from './scripts.ts';

/** Commands that one connection sends in one packet. The next step starts after their replies. */
export interface Step {
  /** True for the second connection, which uses another node. */
  readonly isOther: boolean;
  readonly commands: readonly Args[];
  /** How long to wait afterwards, so that a key expires. */
  readonly pauseMs?: number;
  /**
   * With `scan`, the only command is repeated until its cursor is 0. With `blocked`, the next step causes its reply.
   */
  readonly mode?: 'scan' | 'blocked';
}

const EPISODES = 30;
const MIB = 1024 * 1024;
/** The share of the episodes that use a large collection, and in a numbered database also a large string. */
const LARGE_SHARE = 0.003;

const own = (...commands: Args[]): Step => ({ isOther: false, commands });
const other = (...commands: Args[]): Step => ({ isOther: true, commands });

function atomically<T>(source: CommandSource, make: () => T): T {
  const { isAtomic } = source;
  source.isAtomic = true;
  const made = make();
  source.isAtomic = isAtomic;
  return made;
}

function withKey<T>(source: CommandSource, key: string, make: () => T): T {
  source.fixedKey = key;
  const made = make();
  source.fixedKey = null;
  return made;
}

function plainCommand(source: CommandSource): Args {
  return source.chance(0.1) ? source.command([...MEASURES, ...PUBLISH]) : source.dataCommand();
}

function evaluation(source: CommandSource): Args {
  if (source.chance(0.005)) return wrap(source, ['bogus']);
  if (source.chance(0.4))
    return wrap(
      source,
      atomically(source, () => plainCommand(source)),
    );
  const script = atomically(source, () => randomScript(source));
  return [source.anyCase(source.chance(0.1) ? 'eval_ro' : 'eval'), script.source, ...script.args];
}

function anyCommand(source: CommandSource): Args {
  if (source.chance(0.1)) return evaluation(source);
  return source.chance(0.02) ? source.command(SESSION) : plainCommand(source);
}

function block(source: CommandSource): Args[] {
  const misplaced = [['multi'], ['watch', source.keys[0] as string], ['select', source.database], ['exec', 'now']];
  const queued = atomically(source, () =>
    source.several(0, 6, () => (source.chance(0.02) ? source.pick(misplaced) : anyCommand(source))),
  );
  return [[source.anyCase('multi')], ...queued, [source.anyCase(source.chance(0.1) ? 'discard' : 'exec')]];
}

function changeOf(source: CommandSource): Args {
  const drawn = source.dataCommand();
  // For a SET with a past deadline, only Redis creates the key, which then expires.
  return /^set$/i.test(drawn[0] as string) && drawn.includes(PAST) ? drawn.slice(0, 3) : drawn;
}

/** Several changes end by deleting the watched keys, because keyval does not notice those that restore a deadline. */
function watchedBlock(source: CommandSource): Step[] {
  const keys = source.several(1, 2, () => source.pick(source.keys));
  const [remove, watch] = [
    ['del', ...keys],
    ['watch', ...keys],
  ];
  const isUndone = source.chance(0.4);
  const changes = isUndone
    ? [...source.several(1, 3, () => withKey(source, source.pick(keys), () => changeOf(source))), remove]
    : [changeOf(source)];
  const unwatch = source.chance(0.1) ? [['unwatch']] : [];
  return [
    isUndone ? own(remove, watch) : own(watch),
    (source.chance(0.7) ? other : own)(...changes),
    own(...unwatch, ...block(source), ['unwatch']),
  ];
}

function loadedScript(source: CommandSource): Step[] {
  const script = atomically(source, () => randomScript(source));
  const sha = hash('sha1', Buffer.from(script.source, 'latin1'));
  const unknown = 'f'.repeat(40);
  const name = source.chance(0.2) ? 'evalsha_ro' : 'evalsha';
  const call = [name, source.chance(0.1) ? unknown : source.anyCase(sha), ...script.args];
  return [
    (source.chance(0.5) ? other : own)(['script', source.anyCase('load'), script.source]),
    own(['script', 'exists', sha, unknown], ...(source.chance(0.2) ? [['multi'], call, ['exec']] : [call])),
  ];
}

function expiry(source: CommandSource): Step[] {
  const key = source.pick(source.allKeys);
  return [
    {
      ...own(
        source.pick([
          ['pexpire', key, '1'],
          ['psetex', key, '1', 'brief'],
        ]),
      ),
      pauseMs: 5,
    },
  ];
}

function connectionCommand(source: CommandSource): Args {
  const glob = source.expand('glob');
  return source.pick([
    ['hello', source.pick(['2', '3', '3', '4', 'x']), ...source.pick([[], ['setname', 'me'], ['bogus']])],
    ['select', source.pick([source.database, 'x'])],
    ['keys', `${source.prefix}${glob.join('')}`],
    ['keys', `*${source.tag}*`],
    ['pubsub', 'channels', `${source.prefix}${glob.join('')}`],
    ['pubsub', 'numsub', ...source.several(0, 2, () => source.pick([source.channel, source.prefix]))],
    source.pick([
      ['pubsub'],
      ['pubsub', 'bogus'],
      ['pubsub', 'numpat', 'x'],
      ['randomkey', 'x'],
      ['client', 'list', 'x'],
      ['memory', 'bogus'],
    ]),
    source.pick([['reset'], ['exec'], ['discard'], ['script', 'bogus'], ['script', 'load'], ['cluster', 'info']]),
    source.pick([
      ['scan', 'x'],
      ['scan', '0', 'count', '0'],
      ['scan', '0', 'match'],
      ['flushdb', 'x'],
      ['wait', 'x', '0'],
    ]),
  ]);
}

/** Uses a value of up to 1 MiB. It has its own keys, because random commands could exceed the limits with it. */
function largeValues(source: CommandSource): Step[] {
  const [from, to, small] = [`${source.prefix}from`, `${source.prefix}to`, source.key()];
  const size = source.pick([65_536, 65_537, MIB, 1 + source.below(MIB), 1 + source.below(MIB / 4)]);
  const value = ''.padEnd(size, `<${source.value()}>`);
  const write = source.pick([
    [['set', from, value]],
    [['mset', small, source.value(), from, value]],
    [['multi'], ['set', from, value, 'ex', source.time('ex')], ['incr', small], ['exec']],
    [
      // Without its first byte, the value could start with the type mark, whose header counts against the limit.
      ['set', from, value.slice(0, -1)],
      ['append', from, '!'],
    ],
    [['eval', "return redis.call('set', KEYS[1], ARGV[1])", '1', from, value]],
  ]);
  const uses = [
    [['rename', from, to]],
    [['getset', from, source.value()]],
    [['setrange', from, `${source.below(size)}`, '!']],
    [['set', to, value, 'keepttl', 'get']],
    [['multi'], ['strlen', from], ['getdel', to], ['get', small], ['get', from], ['exec']],
    [['eval', "return redis.call('set', KEYS[2], redis.call('get', KEYS[1]) or '')", '2', from, to]],
    [['publish', source.channel, value]],
  ];
  return [
    own(...write, ...source.several(1, 3, () => source.pick(uses)).flat()),
    other(['mget', from, small, to], ['del', from, to]),
  ];
}

/** Sends commands as they are, in a block, or each in a script. */
function inAnyForm(source: CommandSource, ...commands: Args[]): Step {
  const sent = source.chance(0.3) ? commands.map((args) => wrap(source, args)) : commands;
  return source.chance(0.3) ? own(['multi'], ...sent, ['exec']) : own(...sent);
}

/** Reads a collection before and after a random choice. It uses a copy, because SPOP makes the servers differ. */
function randomChoice(source: CommandSource): Step[] {
  const copy = `${source.prefix}copy`;
  const read = readAll(source.type, copy);
  const choice = withKey(source, copy, () => source.collectionCommand('random'));
  return [own(['copy', source.keyOf(source.type), copy]), inAnyForm(source, read, choice, read), own(['del', copy])];
}

function blockedPop(source: CommandSource): Step[] {
  const [empty, key] = [`${source.prefix}empty`, source.keyOf('list')];
  return [
    own(['del', key]),
    { ...own(['blpop', ...source.pick([[key], [empty, key]]), source.pick(['0', '100'])]), mode: 'blocked' },
    other(['lpush', key, ...source.expand('member+')]),
  ];
}

function wrongType(source: CommandSource): Step[] {
  const key = `${source.prefix}wrong`;
  const type = source.pick(TYPES);
  const create = type === source.type ? ['set', key, source.value()] : addAll(type, key, ['a']);
  const command = atomically(source, () => withKey(source, key, () => source.dataCommand()));
  return [inAnyForm(source, create, command, readAll(type, key), ['del', key])];
}

/** Assembles a string that starts with the mark of collections from two halves. */
function assembledMark(source: CommandSource): Step[] {
  const [key, text, cut] = [source.keyOf('string'), source.pick(MARKED), source.below(13)];
  const complete = [
    ...source.pick([
      ['append', key],
      ['setrange', key, `${cut}`],
    ]),
    text.slice(cut),
  ];
  return [inAnyForm(source, ['set', key, text.slice(0, cut)], complete, ['type', key], ['strlen', key], ['get', key])];
}

/** Edits a collection above 64 KiB from two nodes. */
function largeCollection(source: CommandSource): Step[] {
  const { type } = source;
  const key = `${source.prefix}large`;
  const [count, length] = source.pick([
    [1400, 50],
    [200, 400],
    [4, 17_000],
    [30, 20_000],
  ] as const);
  const members = Array.from({ length: count }, (_, at) => `${at}`.padEnd(length, '.'));
  const drawn = withKey(source, key, () => source.several(4, 12, () => source.collectionCommand('adds', 'exact')));
  // The scores differ, so ranges by member are undefined.
  const edits = drawn.filter((args) => !args.some((arg) => /bylex$|^zlex/i.test(arg)));
  const removal = { hash: ['hdel', key], list: ['lrem', key, '0'], set: ['srem', key], zset: ['zrem', key] }[type];
  return [
    own(addAll(type, key, members), [...removal, source.pick(members)]),
    ...(type === 'list' ? [] : [{ ...other([`${type[0]}scan`, key, '0', 'count', '500']), mode: 'scan' } as const]),
    ...edits.map((args) => ({ ...inAnyForm(source, args), isOther: source.chance(0.3) })),
    other(['type', key], ['get', key], readAll(type, key), ['del', key]),
  ];
}

/** Gives a key its usual type again, which a command for another type may have changed. */
function refill(source: CommandSource): Step[] {
  const type = source.type === 'zset' && source.chance(0.3) ? 'set' : source.type;
  const key = source.keyOf(type);
  return [
    own(
      ['del', key],
      addAll(
        type,
        key,
        source.several(2, 10, () => source.member()),
      ),
    ),
  ];
}

/** Sends plain GETs and SETs, which form bursts if no other command is in their packet. */
function plainRun(source: CommandSource): Step[] {
  const draw = (key: string): Args =>
    source.pick([
      ['get', key],
      ['get', key],
      ['set', key, source.value()],
      ['set', key, source.value(), 'ex', source.time('ex')],
      ['psetex', key, source.time('px'), source.value()],
    ]);
  return [other, own, other].map((send) => send(...source.several(2, 12, () => draw(source.pick(source.keys)))));
}

function episode(source: CommandSource): Step[] {
  if (source.database !== '0' && source.chance(LARGE_SHARE)) return largeValues(source);
  if (source.chance(LARGE_SHARE)) return largeCollection(source);
  if (source.chance(0.05)) return source.type === 'list' ? blockedPop(source) : randomChoice(source);
  if (source.chance(0.12)) return source.pick([refill, refill, refill, wrongType, wrongType, assembledMark])(source);
  if (source.database !== '0' && source.chance(0.05)) {
    const commands = [source.dataCommand(true), listingScript(source)];
    return [own(...(source.chance(0.3) ? [['multi'], ...commands, ['exec']] : commands))];
  }
  const draw = source.below(100);
  if (draw < 5) return plainRun(source);
  if (draw < 50) return [own(...source.several(1, 20, () => anyCommand(source)))];
  if (draw < 65) return [own(...block(source))];
  if (draw < 80) return watchedBlock(source);
  if (draw < 87) return loadedScript(source);
  if (draw < 92) return [other(source.dataCommand())];
  return draw < 94 ? expiry(source) : [own(connectionCommand(source))];
}

/** Merges the consecutive steps of a connection. */
function pipelined(steps: readonly Step[]): Step[] {
  const merged: Step[] = [];
  for (const step of steps) {
    const last = merged.at(-1);
    if (last?.isOther !== step.isOther || last.pauseMs !== undefined || last.mode || step.mode || merged.at(-2)?.mode)
      merged.push(step);
    else merged[merged.length - 1] = { ...step, commands: [...last.commands, ...step.commands] };
  }
  return merged;
}

export function planRound(source: CommandSource): Step[] {
  const reads = (key: string): Args[] => [
    ['type', key],
    ['pexpiretime', key],
    ['get', key],
    readAll(source.type, key),
    ...(source.type === 'zset' ? [readAll('set', key)] : []),
  ];
  const steps = [
    ...refill(source),
    ...source.several(EPISODES, EPISODES, () => episode(source)).flat(),
    other(...source.allKeys.flatMap(reads), readAll('zset', source.lexKey)),
  ];
  if (source.chance(0.5)) return pipelined(steps);
  if (source.chance(0.7)) return steps;
  return steps.flatMap((step) => step.commands.map((command) => ({ ...step, commands: [command] })));
}

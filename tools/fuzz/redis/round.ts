/** Plans a round: a conversation of two connections about a few keys, which ends by reading all of them. */
import { hash } from 'node:crypto';
import { type Args, type CommandSource, PAST, PUBLISH, READS, SESSION, TTL_READS, WRITES } from './commands.ts';
import { randomScript, ttlScript } from './scripts.ts';

/** Commands that one connection sends in one packet. The next step starts after their replies. */
export interface Step {
  /** True for the second connection, which uses another node. */
  readonly isOther: boolean;
  readonly commands: readonly Args[];
  /** How long to wait afterwards, so that a key expires. */
  readonly pauseMs?: number;
}

const ANY = [...WRITES, ...READS, ...TTL_READS, ...TTL_READS, ...PUBLISH];
const EPISODES = 20;
const MIB = 1024 * 1024;
/** The share of the episodes in a numbered database that use large values. */
const LARGE_SHARE = 0.005;

const own = (...commands: Args[]): Step => ({ isOther: false, commands });
const other = (...commands: Args[]): Step => ({ isOther: true, commands });

function atomically<T>(source: CommandSource, make: () => T): T {
  const { isAtomic } = source;
  source.isAtomic = true;
  const made = make();
  source.isAtomic = isAtomic;
  return made;
}

function evaluation(source: CommandSource): Args {
  if (source.chance(0.1)) return ttlScript(source);
  const script = atomically(source, () => randomScript(source));
  return [source.anyCase(source.chance(0.1) ? 'eval_ro' : 'eval'), script.source, ...script.args];
}

function anyCommand(source: CommandSource): Args {
  return source.chance(0.08) ? evaluation(source) : source.command(source.chance(0.03) ? SESSION : ANY);
}

function block(source: CommandSource): Args[] {
  const misplaced = [['multi'], ['watch', source.keys[0] as string], ['select', source.database], ['exec', 'now']];
  const queued = atomically(source, () =>
    source.several(0, 6, () => (source.chance(0.02) ? source.pick(misplaced) : anyCommand(source))),
  );
  return [[source.anyCase('multi')], ...queued, [source.anyCase(source.chance(0.1) ? 'discard' : 'exec')]];
}

/** Makes only one change, because keyval does not notice changes that restore a missing key or a deadline. */
function watchedBlock(source: CommandSource): Step[] {
  const watch = own(['watch', ...source.several(1, 2, () => source.pick(source.keys))]);
  const drawn = source.command(source.chance(0.8) ? WRITES : READS);
  // A SET with a past deadline is two changes: Redis creates the key, which then expires.
  const change = /^set$/i.test(drawn[0] as string) && drawn.includes(PAST) ? drawn.slice(0, 3) : drawn;
  const unwatch = source.chance(0.1) ? [['unwatch']] : [];
  return [watch, (source.chance(0.7) ? other : own)(change), own(...unwatch, ...block(source), ['unwatch'])];
}

function loadedScript(source: CommandSource): Step[] {
  const script = atomically(source, () => randomScript(source));
  const sha = hash('sha1', Buffer.from(script.source, 'latin1'));
  const unknown = 'f'.repeat(40);
  const name = source.chance(0.2) ? 'evalsha_ro' : 'evalsha';
  return [
    (source.chance(0.5) ? other : own)(['script', source.anyCase('load'), script.source]),
    own(['script', 'exists', sha, unknown], [name, source.chance(0.1) ? unknown : source.anyCase(sha), ...script.args]),
  ];
}

function expiry(source: CommandSource): Step[] {
  const key = source.key();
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
  const glob = source.several(1, 3, () => source.pick(['*', '?', 'a', '[a-z]', '[^a]', '\\*', '\xff', '[', '\\']));
  return source.pick([
    ['hello', source.pick(['2', '3', '3', '4', 'x']), ...source.pick([[], ['setname', 'me'], ['bogus']])],
    ['select', source.pick([source.database, 'x'])],
    ['keys', `${source.prefix}${glob.join('')}`],
    ['keys', `*${source.tag}*`],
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
      ['set', from, value.slice(1)],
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

function episode(source: CommandSource): Step[] {
  if (source.database !== '0' && source.chance(LARGE_SHARE)) return largeValues(source);
  const draw = source.below(100);
  if (draw < 50) return [own(...source.several(1, 20, () => anyCommand(source)))];
  if (draw < 65) return [own(...block(source))];
  if (draw < 80) return watchedBlock(source);
  if (draw < 87) return loadedScript(source);
  if (draw < 92) return [other(source.command([...WRITES, ...READS]))];
  return draw < 94 ? expiry(source) : [own(connectionCommand(source))];
}

/** Merges the consecutive steps of a connection. */
function pipelined(steps: readonly Step[]): Step[] {
  const merged: Step[] = [];
  for (const step of steps) {
    const last = merged.at(-1);
    if (last?.isOther !== step.isOther || last.pauseMs !== undefined) merged.push(step);
    else merged[merged.length - 1] = { ...step, commands: [...last.commands, ...step.commands] };
  }
  return merged;
}

export function planRound(source: CommandSource): Step[] {
  const steps = [
    ...source.several(EPISODES, EPISODES, () => episode(source)).flat(),
    other(...source.allKeys.flatMap((key) => ['get', 'pexpiretime'].map((name) => [name, key]))),
  ];
  if (source.chance(0.4)) return pipelined(steps);
  if (source.chance(0.5)) return steps;
  return steps.flatMap((step) => step.commands.map((command) => ({ ...step, commands: [command] })));
}

/** Compares the command statistics and the configuration of a Redis server with what keyval supports. */
import { EVENT_CLASSES } from '../../../base/redis-databases.ts';
import type { RedisClient } from '../../../io/net/redis-client.ts';
import type { Command } from '../../../redis/commands/command.ts';
import { countText } from '../../bulk/progress.ts';
import { infoField } from './server.ts';
import { checkRestrictions, type Target } from './target-findings.ts';

export interface Finding {
  /** A `blocker` fails on keyval, a `warning` may, and `unchecked` names what the dry run could not examine. */
  readonly level: 'blocker' | 'warning' | 'unchecked';
  readonly topic: 'commands' | 'eviction' | 'events' | 'keys' | 'collections' | 'queues';
  /** The command, policy, event classes or library concerned. */
  readonly name?: string;
  readonly message: string;
}

export interface ServerReport {
  readonly findings: readonly Finding[];
  /** The commands that the server has run, and that keyval supports only for strings up to a size. */
  readonly limitedCommands: readonly string[];
}

/** The commands of replicas, Sentinels, monitoring tools and operators, which say nothing about the application. */
const ADMINISTRATION: readonly RegExp[] = [
  /^(?:p?sync|replconf|replicaof|slaveof|failover|migrate|restore-asking|asking|readonly|readwrite)$/,
  /^(?:save|bgsave|bgrewriteaof|lastsave|shutdown|monitor|debug|lolwut|pfdebug|pfselftest|post|host.)$/,
  /^(?:acl|cluster|command|commandlog|config|latency|memory|module|object|slowlog|xinfo)(?:\||$)/,
  /^client\|(?!tracking$|caching$|reply$|unblock$)/,
  /^(?:script|function)\|(?:kill|debug|stats|list|dump|help)$|^pubsub\|shard/,
];
/** Matches the statistics of the commands that handle strings only up to the limit of a transaction. */
const SIZE_LIMITED = /^cmdstat_(append|setrange|copy|rename(?:nx)?|mset(?:nx)?|multi|eval\w*):calls=[1-9]/gim;
/** The letters of `notify-keyspace-events` that keyval supports completely. Of the class `g`, it has only `del`. */
const EVENT_LETTERS: RegExp = new RegExp(`[${EVENT_CLASSES.replace('g', '')}]`, 'g');

/**
 * Checks whether keyval supports the commands, eviction policy and keyspace events that the server uses. `info` is the
 * server's default INFO. A denied or renamed command results in an `unchecked` finding.
 */
export async function examineServer(redis: RedisClient, info: string, target: Target): Promise<ServerReport> {
  const setting = async (name: string): Promise<string | undefined> => {
    const [reply] = await redis.send([['CONFIG', 'GET', name]]);
    return Array.isArray(reply) && typeof reply[1] === 'string' ? reply[1] : undefined;
  };
  const [statistics] = await redis.send([['INFO', 'commandstats']]);
  const policy = infoField(info, 'maxmemory_policy') ?? (await setting('maxmemory-policy'));
  const limit = infoField(info, 'maxmemory') ?? (await setting('maxmemory'));
  const findings = [
    ...(await checkCommands(String(statistics), info, target)),
    ...(limit === '0' ? [] : checkEviction(policy)),
    ...checkEvents(await setting('notify-keyspace-events')),
  ];
  const limited = Array.from(String(statistics).matchAll(SIZE_LIMITED), ([, name = '']) => name.toUpperCase());
  return { findings, limitedCommands: limited.sort() };
}

async function checkCommands(statistics: string, info: string, target: Target): Promise<Finding[]> {
  const unchecked = (message: string): Finding => ({ level: 'unchecked', topic: 'commands', message });
  if (!/^(?:# Commandstats|cmdstat_)/m.test(statistics))
    return [unchecked(`the commands in use are unknown, because ${denial('INFO commandstats', '+info')}`)];
  // Only a dry run pays for loading the gateway.
  const { commandOf, missingFeatureOf } = await import('../../../redis/commands/table.ts');
  const { mayWrite } = await import('../../../redis/commands/command.ts');
  const findings: Finding[] = [];
  const used: Command[] = [];
  for (const [, id = '', calls] of statistics.toLowerCase().matchAll(/^cmdstat_(\S{1,100}):calls=([1-9]\d*)/gm)) {
    if (ADMINISTRATION.some((pattern) => pattern.test(id))) continue;
    const [parent = '', subcommand] = id.split('|');
    const name = id.replace('|', ' ').toUpperCase();
    const command = commandOf(parent);
    if (command === undefined || (subcommand !== undefined && !Object.hasOwn(command.subcommands ?? {}, subcommand))) {
      const reason = missingFeatureOf(parent) ?? 'does not have this command';
      const message = `${name} was called ${countText(Number(calls), 'time')} on this server, but keyval ${reason}`;
      findings.push({ level: 'blocker', topic: 'commands', name, message });
    } else if (subcommand === undefined && command.subcommands !== undefined)
      findings.push(unchecked(`the server does not count the subcommands of ${name}; see ${name} HELP on keyval`));
    else used.push(command);
  }
  if (infoField(info, 'role') !== 'master')
    findings.push(unchecked('a replica does not count the commands that its primary receives; check the primary too'));
  else if (!used.some(mayWrite) && findings.length === 0)
    findings.push(unchecked("the server's statistics show no writes; check it after the application has used it"));
  for (const finding of checkRestrictions(used, target)) findings.push(finding);
  if (/^cmdstat_eval\w*:calls=[1-9]/m.test(statistics)) {
    const message =
      'the application runs Lua scripts, which Redis does not reveal; test them on keyval, which limits their size and time, and lacks cmsgpack and the #!lua line';
    findings.push({ level: 'warning', topic: 'commands', name: 'EVAL', message });
  }
  const newer = newerServerOf(info);
  if (newer !== undefined)
    findings.push(
      unchecked(
        `keyval has the options of Redis 7.2, and the dry run cannot see whether the application uses newer ones that ${newer} has; test the application on keyval`,
      ),
    );
  if (/mode:cluster/.test(info))
    findings.push(unchecked('a Redis Cluster node knows only its own commands and keys; check every primary'));
  return findings;
}

/** Returns the server's name and version if it is newer than Redis 7.2. Valkey's `redis_version` is always 7.2.4. */
function newerServerOf(info: string): string | undefined {
  const valkey = infoField(info, 'valkey_version');
  const version = valkey ?? infoField(info, 'redis_version') ?? '';
  const [major = 0, minor = 0] = version.split('.').map((part) => Number.parseInt(part, 10));
  if (major > 7 || (major === 7 && minor > 2)) return `${valkey === undefined ? 'Redis' : 'Valkey'} ${version}`;
}

function checkEviction(policy: string | undefined): Finding[] {
  if (policy === 'noeviction') return [];
  if (policy === undefined) {
    const message = `the eviction policy is unknown, because ${denial('INFO and CONFIG GET', '+info')}`;
    return [{ level: 'unchecked', topic: 'eviction', message }];
  }
  const same = /^volatile-(lru|ttl)$/.exec(policy)?.[1];
  const message =
    same === undefined
      ? `keyval lacks the eviction policy ${policy}, and evicts only keys with a TTL; give cached keys a TTL, and start the nodes with --eviction lru`
      : `the eviction policy is ${policy}, but keyval evicts nothing by default; start the nodes with --eviction ${same}`;
  return [{ level: 'warning', topic: 'eviction', name: policy, message }];
}

function checkEvents(letters: string | undefined): Finding[] {
  if (letters === undefined) {
    const message = `the keyspace events in use are unknown, because ${denial('CONFIG GET', '+config|get')}`;
    return [{ level: 'unchecked', topic: 'events', message }];
  }
  const name = letters.replace(EVENT_LETTERS, '');
  // Without K or E, Redis publishes no events.
  if (name === '' || !/[KE]/.test(letters)) return [];
  const message = `notify-keyspace-events includes '${name}', but keyval sends only expired, evicted and del; check that no subscriber needs other events`;
  return [{ level: 'warning', topic: 'events', name, message }];
}

function denial(command: string, rule: string): string {
  return `the server denies or has renamed ${command}; grant the Redis user ${rule}, or check this yourself`;
}

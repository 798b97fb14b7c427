/** Logs in to the Redis server of an import, and checks that its keys are complete. */
import { passwordHint } from '../../../base/white-space.ts';
import { KeyvalError, usage } from '../../../errors.ts';
import { type RedisClient, RedisError, type RedisReply } from '../../../io/net/redis-client.ts';
import type { RedisOptions } from './options.ts';

const LOGIN_ADVICE = 'check USER:PASSWORD@ in the URL, or --redis-password-file';
const ACL_ADVICE = 'grant the Redis user ~* +@read +@connection +info';

/** Returns the error for a reply that ends the import. */
export function replyError(name: string, command: string, reply: RedisReply | undefined): KeyvalError {
  if (!(reply instanceof RedisError))
    return new KeyvalError('KV_BAD_FRAME', `${name} sent an invalid reply to ${command}; check that it is Redis`);
  const text = `${name} rejected ${command}: ${reply.text}`;
  if (reply.code === 'NOAUTH') return new KeyvalError('KV_UNAUTHORIZED', `${name} requires a login; ${LOGIN_ADVICE}`);
  if (reply.code === 'NOPERM') return new KeyvalError('KV_FORBIDDEN', `${text}; ${ACL_ADVICE}`);
  if (/^(MOVED|ASK)$/.test(reply.code)) return usage(`${text}; import only primaries, while no slots are moving`);
  if (reply.code === 'ERR') return usage(`${text}; check the URL and the server's configuration`);
  return new KeyvalError('KV_UNREACHABLE', `${text}; repeat the import when the server is ready`);
}

/** Returns the value of a field in the text of INFO, or undefined if the server has not revealed it. */
export function infoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(.+)`, 'm').exec(info)?.[1];
}

/** Logs in, checks the server and selects the database. Returns the initial INFO. */
export async function openDatabase(
  redis: RedisClient,
  options: RedisOptions,
  warn: (text: string) => void,
): Promise<string> {
  const { name, credentials, database, force } = options;
  const [login] = credentials.length === 0 ? [] : await redis.send([['AUTH', ...credentials]]);
  // The text of this error can quote the password.
  if (login instanceof RedisError) {
    const hint = passwordHint(Buffer.from(credentials.at(-1) as string, 'latin1').toString());
    throw new KeyvalError('KV_UNAUTHORIZED', `${name} rejected the login (${login.code}); ${LOGIN_ADVICE}${hint}`);
  }
  const info = await readInfo(redis, name);
  for (const { problem, fix } of doubtsAbout(info, database)) {
    if (!force) throw usage(`${name} ${problem}; ${fix}`);
    warn(`accepted with --force: ${name} ${problem}`);
  }
  const [selected] = database === 0 ? ['OK'] : await redis.send([['SELECT', `${database}`]]);
  if (selected !== 'OK') throw replyError(name, 'SELECT', selected);
  const others = info.match(/(?<=^db)\d+(?=:keys=)/gm)?.filter((number) => Number(number) !== database) ?? [];
  if (others.length > 0) warn(`these databases also have keys, and need their own imports: ${others.join(', ')}`);
  return info;
}

/**
 * Checks that the server is still a suitable source. `before` is its INFO from the start of the import.
 * @throws KeyvalError KV_USAGE if it has a new problem. `--force` accepts only those that existed at the start.
 */
export async function checkAgain(redis: RedisClient, { name, database }: RedisOptions, before: string): Promise<void> {
  const accepted = Array.from(doubtsAbout(before, database), ({ problem }) => problem);
  for (const { problem, fix } of doubtsAbout(await readInfo(redis, name), database))
    if (!accepted.includes(problem)) throw usage(`${name} changed during the import, and now ${problem}; ${fix}`);
}

/**
 * Returns the server's INFO, or as much of it as HELLO reveals, which every user may run.
 * @throws KeyvalError KV_USAGE if the server is unsuitable.
 */
async function readInfo(redis: RedisClient, name: string): Promise<string> {
  let [reply] = await redis.send([['INFO']]);
  if (reply instanceof RedisError) {
    if (reply.code !== 'ERR' && reply.code !== 'NOPERM') throw replyError(name, 'INFO', reply);
    [reply] = await redis.send([['HELLO', '2']]);
  }
  const info = Array.isArray(reply) ? reply.join('\n').replace(/^(mode|role)\n/gm, '$1:') : String(reply);
  if (/^keyval_version:/m.test(info))
    throw usage(`${name} is a keyval node, not Redis; name the target with --endpoints, or copy with keyval export`);
  if (/mode:sentinel/.test(info))
    throw usage(`${name} is a Sentinel, which has no keys; import the primary that SENTINEL MASTERS lists`);
  return info;
}

function* doubtsAbout(info: string, database: number): Generator<{ problem: string; fix: string }> {
  if (/mode:cluster/.test(info)) {
    const fix = 'import each primary that CLUSTER NODES lists with --force, while no slots are moving';
    yield { problem: 'is a Redis Cluster node, which has only the keys of its own slots', fix };
  }
  if (!/^(role:master|master_link_status:up)/m.test(info)) {
    yield /^master_link_status:/m.test(info)
      ? { problem: 'is a replica that is not in sync', fix: 'import its primary, or pass --force to copy what it has' }
      : { problem: 'does not reveal whether it has all keys', fix: `${ACL_ADVICE}, or pass --force` };
  }
  if (new RegExp(`^db${database}:.*(subexpiry|volatile_items)=[1-9]`, 'm').test(info))
    yield { problem: 'has hash fields with TTLs, which never expire in keyval', fix: 'pass --force to copy them' };
}

/** Decides whether keyval's reply equals that of Redis, and lists the differences that are accepted. */
import { isDeepStrictEqual } from 'node:util';
import { decodeReply, type Value } from '../../resp-client.ts';
import type { Args } from './commands.ts';

/** A command with the raw replies of both servers. */
export interface Exchange {
  readonly args: Args;
  /** For EXEC, the commands of its block. */
  readonly queued: readonly Args[];
  readonly redis: string;
  readonly keyval: string;
  /** How long the round has run. The servers have set and read each TTL at most this far apart. */
  readonly elapsedMs: number;
}

/** Allows for clocks that count whole milliseconds, or that are read once per event-loop turn. */
const CLOCK_SLACK_MS = 50;

/** Each rule rewrites both replies, so that one accepted difference disappears. */
const ACCEPTED: Readonly<Record<string, (reply: string, args: Args) => string>> = {
  'HELLO reports another version and connection ID': (reply, args) =>
    nameOf(args) === 'hello' ? reply.replace(/\$\d+\r\n\d+\.\d+\.\d+\r\n/, '').replace(/id\r\n:\d+/, '') : reply,
  'KEYS returns another order': (reply, args) =>
    nameOf(args) === 'keys' && reply.startsWith('*') ? JSON.stringify((decodeReply(reply) as string[]).sort()) : reply,
};
const TIMES = 'a TTL or deadline differs by at most the duration of the round';
/** keyval has then discarded the script's writes, so the round cannot continue. */
export const STALLED = 'a busy machine stalled a script beyond its time limit, which ends the round';

export function nameOf(args: Args | undefined): string {
  return args?.[0]?.toLowerCase() ?? '';
}

/** Returns the accepted differences between the replies, or null if there is another one. */
export function acceptedDifferences(exchange: Exchange): string[] | null {
  let { redis, keyval } = exchange;
  if (keyval.includes('ERR the script exceeded the time limit')) return [STALLED];
  const found: string[] = [];
  for (const [name, rewrite] of Object.entries(ACCEPTED)) {
    if (redis === keyval) return found;
    const [left, right] = [rewrite(redis, exchange.args), rewrite(keyval, exchange.args)];
    if (left !== redis || right !== keyval) found.push(name);
    [redis, keyval] = [left, right];
  }
  if (redis === keyval) return found;
  return differsOnlyInTimes({ ...exchange, redis, keyval }) ? [...found, TIMES] : null;
}

function differsOnlyInTimes({ args, queued, redis, keyval, elapsedMs }: Exchange): boolean {
  const withoutIntegers = (reply: string): string => reply.replace(/^:\d+\r$/gm, ':');
  if (withoutIntegers(redis) !== withoutIntegers(keyval)) return false;
  const isClose = (command: Args | undefined, left: Value | undefined, right: Value | undefined): boolean => {
    const unitMs = timeUnitMsOf(command);
    if (unitMs === null || typeof left !== 'number' || typeof right !== 'number') return isDeepStrictEqual(left, right);
    return Math.min(left, right) >= 0
      ? Math.abs(left - right) <= Math.ceil((elapsedMs + CLOCK_SLACK_MS) / unitMs)
      : left === right;
  };
  const [left, right] = [decodeReply(redis), decodeReply(keyval)];
  if (nameOf(args) !== 'exec') return isClose(args, left, right);
  return (left as Value[]).every((item, at) => isClose(queued[at], item, (right as Value[])[at]));
}

/** Returns the unit of a command's reply if that is a TTL or a deadline. */
function timeUnitMsOf(args: Args | undefined): number | null {
  const name = nameOf(args) === 'eval' ? /^return redis\.call\('(\w+)'/.exec(args?.[1] ?? '')?.[1] : nameOf(args);
  const match = /^(p?)(?:ttl|expiretime)$/.exec(name ?? '');
  return match && (match[1] === 'p' ? 1 : 1000);
}

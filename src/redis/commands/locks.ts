/** keyval's own locks. A handle works at any node and on any connection, so the commands suit connection pools. */
import type { KeyvalError } from '../../errors.ts';
import {
  acquireHandle,
  type HandleRequest,
  type LockCall,
  releaseHandle,
  renewHandle,
  WAIT_MS_MAX,
} from '../../gateway/lock-handles.ts';
import { redisNameOf } from '../../node/access/access.ts';
import { LEASE_MS_MIN } from '../../protocol/limits.ts';
import type { Connection } from '../connection.ts';
import { OutageError, syntaxError } from '../errors.ts';
import { bytesOf } from '../execution/native-keys.ts';
import { type Outcome, taskUnit } from '../execution/unit.ts';
import { type Reply, ReplyError, textOfBytes } from '../reply.ts';
import { checkKey, firstReplyOf, type Release, sizeOf, slotOf } from '../requests.ts';
import { integerOf, optionOf } from './arguments.ts';
import { queueWithoutCalls } from './blocks.ts';
import type { Args, Command } from './command.ts';

const WAIT_CANCELLED_TEXT =
  'this node is stopping or closing the connection, so the lock was not acquired; reconnect and send KV.LOCK again';

function lockCallOf({ gateway: { node, clients }, user }: Connection, key: string): LockCall {
  checkKey(user, ['lock'], key);
  return { node, clients, caller: user, key: bytesOf(key) };
}

function requestOf({ gateway, user, remoteHost, signal }: Connection, args: Args): HandleRequest {
  const values = new Map<string, string>();
  for (let at = 2; at < args.length; at += 1) {
    const name = optionOf(args[at]);
    const value = name === 'read' ? '' : args[++at];
    if (value === undefined || values.has(name) || !['lease', 'wait', 'read', 'limit', 'label'].includes(name))
      throw syntaxError();
    values.set(name, value);
  }
  const numberOf = (name: string): number | null =>
    values.has(name) ? Number(integerOf(values.get(name) as string)) : null;
  const waitMs = numberOf('wait') ?? 0;
  if (waitMs < 0 || waitMs > WAIT_MS_MAX)
    throw new ReplyError(`ERR WAIT must be from 0 to ${WAIT_MS_MAX} ms, got ${waitMs}`);
  const leaseMs = numberOf('lease') ?? gateway.clients.defaultLeaseMs;
  const { maxLeaseMs } = gateway.node.context.clusterMap?.settings ?? gateway.node.context.settings;
  if (leaseMs < LEASE_MS_MIN || leaseMs > maxLeaseMs)
    throw new ReplyError(`ERR LEASE must be from ${LEASE_MS_MIN} to ${maxLeaseMs} ms (--max-lease), got ${leaseMs}`);
  return {
    leaseMs,
    waitMs,
    isRead: values.has('read'),
    limit: numberOf('limit'),
    label: values.has('label') ? textOfBytes(values.get('label') as string) : null,
    name: redisNameOf(user, remoteHost),
    // A request that does not wait still runs after the client has half-closed the connection.
    signal: waitMs === 0 ? new AbortController().signal : signal,
  };
}

async function acquire(call: LockCall, request: HandleRequest): Promise<Reply> {
  try {
    const { token, handle, leaseMs, waitedMs, slot } = await acquireHandle(call, request);
    return [`${token}`, handle, leaseMs, waitedMs, ...(slot === null ? [] : [slot])];
  } catch (error) {
    const { code } = error as KeyvalError;
    if (code === 'KV_LOCK_BUSY') return null;
    if (code === 'KV_STOPPING' && request.signal.aborted) throw new OutageError(false, WAIT_CANCELLED_TEXT);
    throw error;
  }
}

/** Starts after the connection's earlier units in the slot, but does not delay later ones while it waits (X7). */
function lock(connection: Connection, args: Args): undefined {
  const key = connection.prefix + args[1];
  const [call, request] = [lockCallOf(connection, key), requestOf(connection, args)];
  const { promise, resolve, reject } = Promise.withResolvers<Reply>();
  const waits = request.waitMs > 0 ? 1 : 0;
  connection.lockWaitCount += waits;
  const onEnded = (): void => {
    connection.lockWaitCount -= waits;
  };
  connection.replyLater(promise.finally(onEnded), sizeOf(args));
  const onStarted = (outcome: Outcome): void =>
    outcome instanceof ReplyError ? reject(outcome) : resolve(acquire(call, request));
  connection.scheduler.add(taskUnit(slotOf(connection, key), 'read', async () => null, onStarted));
}

function unlock(connection: Connection, args: Args): Reply | undefined {
  const [key, handle] = [connection.prefix + args[1], args[2] as string];
  const call = lockCallOf(connection, key);
  const run = (): Promise<Reply> => releaseHandle(call, handle).then(Number);
  if (connection.block !== null) {
    const release: Release = { key, args, run, reply: null };
    const queued = queueWithoutCalls(connection.block, args, () => release.reply);
    if (connection.block.failure === null) connection.block.releases.push(release);
    return queued;
  }
  const reply = connection.reserveReply(sizeOf(args));
  const unit = taskUnit(slotOf(connection, key), 'unlock', run, (outcome) =>
    connection.completeReply(reply, firstReplyOf(outcome), sizeOf(args)),
  );
  unit.releasedLock = key;
  connection.scheduler.add(unit);
  return undefined;
}

/** Waits for no other unit, because a delay could cost the lease. */
function renew(connection: Connection, args: Args): undefined {
  connection.replyLater(
    renewHandle(lockCallOf(connection, connection.prefix + args[1]), args[2] as string).then(Number),
    sizeOf(args),
  );
}

function fence({ block, user, prefix }: Connection, args: Args): Reply {
  const [key, token] = [prefix + args[1], args[2] as string];
  if (block === null) throw new ReplyError('ERR KV.FENCE must be used after MULTI');
  checkKey(user, ['lock'], key);
  if (block.fence !== null) throw new ReplyError('ERR a MULTI block may have only one KV.FENCE');
  if (!/^[1-9]\d{0,19}$/.test(token) || BigInt(token) >= 2n ** 64n)
    throw new ReplyError('ERR the fencing token must be the first element of the reply to KV.LOCK');
  block.fence = { key, token: BigInt(token) };
  return queueWithoutCalls(block, args);
}

export const lockCommands: readonly Command[] = [
  { form: 'connection', name: 'kv.lock', arity: -2, usesDatabase: true, serve: lock },
  { form: 'connection', name: 'kv.renew', arity: 3, usesDatabase: true, serve: renew },
  { form: 'connection', name: 'kv.unlock', arity: 3, usesDatabase: true, scope: 'control', serve: unlock },
  { form: 'connection', name: 'kv.fence', arity: 3, usesDatabase: true, scope: 'control', serve: fence },
];

/** Checks data commands and MULTI blocks, divides them into units by slot (X6), and assembles their replies. */

import { databasePrefixOf, nativeChannelOf, RELAY_PREFIX } from '../base/redis-databases.ts';
import { inSteps, type Steps } from '../base/steps.ts';
import type { Fence } from '../client/input/fence.ts';
import { nameOf, tagOf, tooManyError } from '../client/transactions/operations.ts';
import { KeyvalError } from '../errors.ts';
import { SUPERUSER } from '../node/access/access.ts';
import { forbiddenText, type Right, type User } from '../node/access/user.ts';
import type { Sample } from '../node/connection/traffic-sampler.ts';
import { ATOMIC_OPERATIONS_MAX, BULK_LIMITS } from '../protocol/atomic-codec.ts';
import { KEY_BYTES_MAX } from '../protocol/limits.ts';
import { turnEnd } from '../waiting.ts';
import { auditUnit } from './audit.ts';
import { type Args, type Call, type DataCommand, type Effect, rightsOf } from './commands/command.ts';
import type { Connection } from './connection.ts';
import { OutageError, RestrictionError, TooLargeError } from './errors.ts';
import { partlyDoneError } from './execution/executor.ts';
import { bytesOf } from './execution/native-keys.ts';
import type { Watched } from './execution/overlay.ts';
import { isRelease, type Outcome, taskUnit, Unit } from './execution/unit.ts';
import { bytesOfText, NULL_ARRAY, type Reply, ReplyError, ReplyPairs, ReplySet } from './reply.ts';
import { kindOfCommand } from './sampling.ts';

/** A command with many keys yields after this many calls, so that it does not stall the node. */
export const CALLS_PER_SLICE = 2048;
/** The slot of all keys in a cluster with one partition. */
const ONLY_SLOT = '';
const FIRST_ARGUMENT: readonly number[] = [1];

/** A KV.UNLOCK in a MULTI block. It runs once the block's calls have taken effect, and not if they have failed (X8). */
export interface Release {
  /** The full name of the lock. */
  readonly key: string;
  readonly args: Args;
  run(): Promise<Reply>;
  reply: Reply;
}

/** Several calls with one reply. */
export interface Request {
  readonly calls: readonly Call[];
  /** True if the calls may be in different slots, and need not take effect together. */
  readonly isSplittable: boolean;
  /** True if `--redis-cross-slot split` would make the request splittable. */
  readonly couldBeSplit: boolean;
  readonly watched?: ReadonlyMap<string, Watched | null> | null;
  readonly fence?: { readonly key: string; readonly token: bigint } | null;
  readonly releases?: readonly Release[];
  /** Receives the reply, even if the connection has closed. */
  readonly onReply?: ((reply: Reply) => void) | undefined;
  /** Returns the reply, given that of each call. */
  merge(replies: readonly Reply[]): Reply;
}

/**
 * @throws TooLargeError or KeyvalError if a key or channel is too long or empty, or the user lacks a permission for it.
 */
export function checkKey(user: User, rights: readonly Right[], key: string, noun?: 'channel'): void {
  if (key.length === 0 || key.length > KEY_BYTES_MAX) {
    const prefix = key.startsWith(RELAY_PREFIX) ? RELAY_PREFIX : databasePrefixOf(key);
    const size = prefix === '' ? key.length : `${key.length}, including ${prefix.length} for the prefix '${prefix}'`;
    const problem = `a key or channel must have 1 to ${KEY_BYTES_MAX} bytes, got ${size}`;
    throw key === '' ? new KeyvalError('KV_BAD_KEY', problem) : new TooLargeError(problem, 'its key exceeds a limit');
  }
  if (user === SUPERUSER) return;
  const bytes = bytesOf(key);
  const missing = rights.find((right) => !user.may(right, bytes));
  if (missing !== undefined) throw new KeyvalError('KV_FORBIDDEN', forbiddenText(user, missing, bytes, noun));
}

/** Checks the permissions of a call (X16). PUBLISH has no keys, and needs its permission for the channel. */
export function checkCall(call: Call): void {
  const { connection, prefix, command, args, keys } = call;
  const rights = rightsOf(call);
  for (let at = 0; at < keys.length; at += 1)
    checkKey(connection.user, command.rightsOfKey?.(at) ?? rights, keys[at] as string);
  if (command.effect !== 'publish') return;
  checkKey(connection.user, rights, args[1] as string, 'channel');
  // The native name needs no permission, but it may be too long.
  checkKey(SUPERUSER, rights, nativeChannelOf(prefix, args[1] as string));
}

function withPrefix(prefix: string, args: Args, keyIndexes: readonly number[] = FIRST_ARGUMENT): Args {
  const prefixed = [...args];
  for (const at of keyIndexes) prefixed[at] = prefix + args[at];
  return prefixed;
}

/**
 * Returns the call of a command, by default in the connection's database, and counts its keys in `sample`.
 * @throws KeyvalError as `checkKey` does.
 */
export function callOf(
  connection: Connection,
  command: DataCommand,
  sent: Args,
  prefix: string = connection.prefix,
  sample: Sample | null = connection.gateway.sampler.current,
): Call {
  const indexes = command.keyIndexes?.(sent);
  const args = command.withPrefixes?.(sent, prefix) ?? (prefix === '' ? sent : withPrefix(prefix, sent, indexes));
  const keys = indexes?.map((at) => args[at] as string) ?? [args[1] as string];
  const call = { connection, prefix, command, args, keys, script: null, reply: null };
  if (sample !== null) for (const key of keys) sample.countKey(kindOfCommand(command), key);
  checkCall(call);
  return call;
}

/** Submits a single command, and replies when it has run. */
export function submitCall(call: Call): void {
  const { connection } = call;
  const bytes = sizeOf(call.args);
  const unit = unitOf(call, (outcome) => connection.completeReply(reply, firstReplyOf(outcome), bytes));
  const reply = connection.reserveReply(bytes);
  call.reply = reply;
  connection.scheduler.add(unit, call.prefix !== '' || unit.slot === ONLY_SLOT);
}

/**
 * Creates the unit for a single call.
 * @throws ReplyError or KeyvalError if the call's keys do not fit into one transaction.
 */
export function unitOf(call: Call, onEnded: (outcome: Outcome) => void): Unit {
  const { connection, keys } = call;
  const slot = keys.length > 1 ? sharedSlot(connection, keys, false) : slotOfCall(call);
  const unique = keys.length > 1 ? uniqueKeys(keys) : keys;
  const unit = new Unit(slot, effectOf(call), [call], unique, onEnded);
  if (connection.watched !== null) unit.observed = observedBy(connection, unit);
  if (connection.gateway.node.context.audit.hasPrefixes) auditUnit(connection, unit);
  return unit;
}

/** Returns the connection's watched keys if the unit can use one that may have been absent at its WATCH, and is not tracked. */
function observedBy({ watched, gateway }: Connection, { calls, keys }: Unit): Unit['observed'] {
  if (watched === null || gateway.transactions.isExact) return null;
  if (calls.some(({ script }) => script !== null)) return watched;
  return keys.some((key) => watched.has(key) && !watched.get(key)?.revision) ? watched : null;
}

export function firstReplyOf(outcome: Outcome): Reply {
  return outcome === null || outcome instanceof ReplyError ? outcome : (outcome[0] as Reply);
}

/** Runs one slice in each event-loop turn. Returns a promise unless the first slice is the last. */
export function runSlices({ gateway }: Connection, slices: Steps<void>): Promise<undefined> | undefined {
  if (slices.next().done) return undefined;
  const runRest = async (): Promise<undefined> => {
    do await turnEnd(gateway.node.context.ports.timers);
    while (!slices.next().done);
  };
  return runRest();
}

/** Submits the units of a request, and replies when all have run. */
export function* submitRequest(connection: Connection, request: Request): Steps<void> {
  const { calls, watched = null, fence = null, releases = [] } = request;
  const groups = request.isSplittable ? yield* splitBySlot(calls) : [atomicGroup(connection, request)];
  let bytes = [...calls, ...releases].reduce((sum, { args }) => sum + sizeOf(args), 0);
  const reply = connection.reserveReply(bytes);
  const replies = new Array<Reply>(calls.length).fill(null);
  const failures: ReplyError[] = [];
  let [left, hasWritten, isAborted] = [groups.length + releases.length, false, false];
  const callsEnded = groups.length > 0 && releases.length > 0 ? Promise.withResolvers<void>() : null;
  let groupsLeft = groups.length;
  const complete = (): void => {
    const result = failureOf(failures, hasWritten) ?? (isAborted ? NULL_ARRAY : request.merge(replies));
    request.onReply?.(result);
    connection.completeReply(reply, connection.isClosed && !(result instanceof ReplyError) ? null : result, bytes);
  };
  if (left === 0) return complete();
  const onUnitEnded = (): void => {
    if (--left === 0) complete();
  };
  const units: Unit[] = [];
  yield* inSteps(groups, CALLS_PER_SLICE, ({ slot, indexes, keys }) => {
    const own = indexes.map((index) => calls[index] as Call);
    const effect = combinedEffect(own);
    if (slot === ONLY_SLOT && request.isSplittable && keyWithOtherTag([...keys]) !== undefined)
      connection.gateway.node.context.transactions.crossTag.split += 1;
    const unit = new Unit(slot, effect, own, [...keys], (outcome) => {
      if (outcome === null) isAborted = true;
      else if (outcome instanceof ReplyError) failures.push(outcome);
      else {
        hasWritten ||= effect !== 'read';
        bytes += connection.hold(sizeOf(outcome));
        // The memory limit closes a connection, and then cannot limit it any further.
        for (const [at, index] of indexes.entries())
          if (!connection.isClosed || outcome[at] instanceof RestrictionError) replies[index] = outcome[at] as Reply;
      }
      if (--groupsLeft === 0) callsEnded?.resolve();
      onUnitEnded();
    });
    unit.isAtomic = !request.isSplittable;
    unit.watched = watched;
    unit.observed = observedBy(connection, unit);
    unit.fence = fence && ({ key: bytesOf(fence.key), token: fence.token } satisfies Fence);
    unit.isAlone = fence !== null;
    if (connection.gateway.node.context.audit.hasPrefixes) auditUnit(connection, unit);
    units.push(unit);
  });
  const hasSucceeded = async (): Promise<boolean> => {
    await callsEnded?.promise;
    return !isAborted && failures.length === 0;
  };
  for (const release of releases) units.push(releaseUnit(connection, release, hasSucceeded, onUnitEnded));
  for (const call of calls) call.reply = reply;
  connection.submit(units);
}

function releaseUnit(
  connection: Connection,
  release: Release,
  mayRun: () => Promise<boolean>,
  onEnded: () => void,
): Unit {
  const run = async (): Promise<Reply> => ((await mayRun()) ? release.run() : null);
  return taskUnit(slotOf(connection, release.key), 'unlock', run, (outcome) => {
    release.reply = firstReplyOf(outcome);
    onEnded();
  });
}

/** Returns the error for a request whose units have had these failures, or null if there are none. */
function failureOf(failures: readonly ReplyError[], hasWritten: boolean): ReplyError | null {
  const outages = failures.filter((failure) => failure instanceof OutageError);
  const failure = outages.find(({ isAmbiguous }) => isAmbiguous) ?? outages[0] ?? failures[0] ?? null;
  // CLUSTERDOWN promises that nothing has changed.
  return hasWritten && failure instanceof OutageError && !failure.isAmbiguous ? partlyDoneError(failure) : failure;
}

interface Group {
  readonly slot: string;
  /** The positions of the group's calls in the request. */
  readonly indexes: number[];
  readonly keys: Set<string>;
}

/**
 * Groups calls by slot. A group continues in another if it would exceed the limits of a transaction, or if a possible
 * release would otherwise overtake a write of another kind (X8).
 */
function* splitBySlot(calls: readonly Call[]): Steps<Group[]> {
  const groups: Group[] = [];
  const open = new Map<string, Group>();
  let lastWrite: Effect | null = null;
  for (const [index, call] of calls.entries()) {
    if ((index + 1) % CALLS_PER_SLICE === 0) yield;
    const effect = effectOf(call);
    if (lastWrite !== null && effect !== lastWrite && isRelease(effect)) {
      const last = groups.at(-1) as Group;
      open.clear();
      open.set(last.slot, last);
    }
    if (effect !== 'read') lastWrite = effect;
    const slot = call.keys.length > 1 ? sharedSlot(call.connection, call.keys, false) : slotOfCall(call);
    const keys = call.keys.length > 1 ? uniqueKeys(call.keys) : call.keys;
    let group = open.get(slot);
    const added = keys.filter((key) => !group?.keys.has(key));
    if (group === undefined || group.keys.size + added.length > groupKeysMaxOf(call)) {
      group = { slot, indexes: [index], keys: new Set(keys) };
      groups.push(group);
      open.set(slot, group);
    } else {
      group.indexes.push(index);
      for (const key of added) group.keys.add(key);
    }
  }
  return groups;
}

/**
 * Returns the maximum number of keys in one group of a command's calls. Larger groups conflict more often, so database
 * 0 has them only for MGET, whose values must show one state.
 */
function groupKeysMaxOf({ prefix, command }: Call): number {
  return prefix === '' && command.name !== 'get' ? ATOMIC_OPERATIONS_MAX : BULK_LIMITS.operations;
}

function atomicGroup(connection: Connection, { calls, watched, fence, couldBeSplit }: Request): Group {
  const named = [...(watched?.keys() ?? []), ...(fence ? [fence.key] : []), ...calls.flatMap(({ keys }) => keys)];
  const slotOfChannel = calls.length === 0 ? '' : slotOfCall(calls[0] as Call);
  const slot = named.length === 0 ? slotOfChannel : sharedSlot(connection, named, couldBeSplit);
  return { slot, indexes: [...calls.keys()], keys: new Set(uniqueKeys(named)) };
}

/** Returns the hash tag of a key, or the key if it has none. A cluster with one partition has only one slot. */
export function slotOf({ gateway }: Connection, key: string): string {
  return gateway.node.context.partitionCount === 1 ? ONLY_SLOT : tagOf(key);
}

/** Returns a call's slot. Calls without keys use that of their numbered database, which keeps all commands in order. */
function slotOfCall({ connection, prefix, command, args, keys }: Call): string {
  return slotOf(connection, keys[0] ?? prefix + (command.effect === 'publish' ? (args[1] as string) : ''));
}

/** Returns a key whose hash tag differs from that of the first key. */
function keyWithOtherTag(keys: readonly string[]): string | undefined {
  const tag = tagOf(keys[0] ?? '');
  return keys.find((key) => tagOf(key) !== tag);
}

/** @throws ReplyError CROSSSLOT unless all keys are in one slot. */
function sharedSlot(connection: Connection, keys: readonly string[], couldBeSplit: boolean): string {
  const first = keys[0] as string;
  const slot = slotOf(connection, first);
  const other = keyWithOtherTag(keys);
  if (other === undefined) return slot;
  if (slotOf(connection, other) === slot) {
    connection.gateway.node.context.transactions.crossTag.redis += 1;
    return slot;
  }
  throw crossSlotError(first, other, couldBeSplit);
}

function crossSlotError(first: string, other: string, couldBeSplit: boolean): RestrictionError {
  const names = bytesOfText(`${nameOf({ key: first })} and ${nameOf({ key: other })}`);
  const splitting = couldBeSplit ? ', give up atomicity with --redis-cross-slot split,' : '';
  // A long reply to EXEC loses its middle (X23), so the best advice is last.
  const isOneDatabase = databasePrefixOf(first) === databasePrefixOf(other);
  const problem = isOneDatabase
    ? `have different hash tags; give them the same {tag}${splitting} or use database 1 (redis://HOST:PORT/1), where any keys work together`
    : 'are in different databases; a command or MULTI block may watch and use the keys of only one database';
  return new RestrictionError(
    `CROSSSLOT Keys in request don't hash to the same slot: ${names} ${problem}`,
    `its keys span ${isOneDatabase ? 'hash tags' : 'databases'}`,
  );
}

/** @throws KeyvalError KV_TOO_LARGE if there are too many keys for a transaction. */
function uniqueKeys(keys: readonly string[]): string[] {
  const unique = [...new Set(keys)];
  if (unique.length > BULK_LIMITS.operations) throw tooManyError(`${unique.length} keys`, BULK_LIMITS);
  return unique;
}

function effectOf({ connection, command: { effect }, args }: Call): Effect {
  return typeof effect === 'function' ? effect(args, connection.gateway.keys) : effect;
}

function combinedEffect(calls: readonly Call[]): Effect {
  const [first = 'read', second] = new Set(calls.map(effectOf).filter((effect) => effect !== 'read'));
  return second === undefined ? first : 'several';
}

/** Estimates the memory of arguments or replies. */
export function sizeOf(items: readonly Reply[]): number {
  let bytes = 0;
  for (const item of items) bytes += typeof item === 'string' ? 32 + item.length : sizeOfReply(item);
  return bytes;
}

export function sizeOfReply(reply: Reply): number {
  if (typeof reply === 'string') return 32 + reply.length;
  const items = reply instanceof ReplySet ? reply.items : reply instanceof ReplyPairs ? reply.entries : reply;
  return 32 + (Array.isArray(items) ? sizeOf(items) : 0);
}

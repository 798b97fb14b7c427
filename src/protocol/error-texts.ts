/**
 * Formats and parses the error messages that carry more information than their code. Nodes send only a code and a
 * text, so the wording that the patterns below match is part of the protocol. No other folder inspects keyval's
 * messages; it reads the reason that `receivedError` attaches to an error (errors.ts).
 */

import { counted } from '../base/counted.ts';
import { printable } from '../base/printable.ts';
import { mebibytesText } from '../base/quantities.ts';
import { type Code, type ErrorReason, KeyvalError, withReason } from '../errors.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN, PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from './limits.ts';

const TOO_EARLY = /^no lock is granted for another (\d+) s/;
const LEASE_LIMIT = /^a lease of \d+ ms; \d+ to (\d+) are allowed/;
const STORE_STALL = ' s behind (--store-mode through): ';
const REJECTED_ROW = ' is in memory only, because the store rejected its row: ';
const QUOTA_SIZE = /quota exceeded: the write does not fit into the ([\d.]+) MiB of /;
const RESTARTED = 'KV_RESTARTED';
/** Matches an error code that appears twice because the error message itself starts with the code. */
const REPEATED_CODE = /KV_RESTARTED: (?=KV_RESTARTED: )/g;
const UNKNOWN_FIELD = /^there is no member '(.*)'/s;
const CATCHING_UP = /^\d+ partitions? assigned to this node /;
const OLD_PEER = ' supports only protocol version ';
const OLD_CALLER = 'upgrade the caller';
const ORIGINAL_STATE = /; the node at (\S+) is (serving|starting or stopping)$/;
const SUCCESSOR = / was replaced by a newer process at (\S+); /;
const MEMORY_ADVICE = '; delete keys or raise the limit';
const FULL_REPLICA = `has reached --max-memory${MEMORY_ADVICE}`;
/** The start of the message for a login with a wrong cluster secret. */
export const WRONG_SECRET = 'the secret is wrong';
/** The remedy for a node whose arena is full. */
export const ARENA_ADVICE = '; delete keys or add nodes, because a higher --max-memory does not raise that capacity';
/** What the arena is called in messages. */
export const ARENA_NAME = 'its fixed capacity for keys and small values';

/** Returns the message for a lock request that arrives before all leases from before a restart have expired (R9). */
export function tooEarlyText(ms: number): string {
  return `no lock is granted for another ${Math.ceil(ms / 1000)} s (at most 1.2 times --max-lease): clients may still hold locks that were granted before the cluster restarted or lost data; there is no wait after a graceful shutdown with no lock held, or in a cluster bootstrapped with --new or with empty state directories`;
}

/** Returns the message for a session lease that is outside the cluster's limits. */
export function leaseRejectionText(leaseMs: number, limitMs: number): string {
  return `a lease of ${leaseMs} ms; ${LEASE_MS_MIN} to ${limitMs} are allowed (--max-lease)`;
}

/**
 * Returns the message for a stalled durable store (S12). If each node has its own store, `lacking` lists the addresses
 * of the members whose stores are behind.
 */
export function storeStallText(partition: number, lacking: readonly string[], ageMs: number, why: string): string {
  const whose = lacking.length === 0 ? '' : ` of ${lacking.join(', ')}`;
  return `partition ${partition}: the store${whose} is ${Math.round(ageMs / 1000)}${STORE_STALL}${why}`;
}

/** Returns the message for a write whose row the store's database has rejected (S13). */
export function rejectedRowText(key: string, why: string): string {
  return `'${key}'${REJECTED_ROW}${why}`;
}

/** Returns the `obstacle` of a node that has `count` replicas out of sync. */
export function catchingUpText(count: number): string {
  return `${counted(count, 'partition')} assigned to this node ${count === 1 ? 'is' : 'are'} not in sync yet`;
}

/** Returns true for the `obstacle` of a node whose replicas or store are catching up, which is no reason to reject a write. */
export function isCatchingUp(obstacle: string): boolean {
  return CATCHING_UP.test(obstacle) || obstacle.startsWith(STORE_CATCHING_UP_TEXT);
}

/** Returns the `obstacle` of a primary that rejects writes because `replica` is full. */
export function fullReplicaText(partition: number, replica: string, cause: FullCause = 'memory'): string {
  return `partition ${partition}: ${replica} ${fullText(cause)}`;
}

/** The limit that a node has reached. Heartbeats do not name it, so for another node it may be `either`. */
export type FullCause = 'memory' | 'arena' | 'either';

/** Returns the predicate of a sentence about a full node, followed by the remedy. */
export function fullText(cause: FullCause): string {
  if (cause === 'memory') return FULL_REPLICA;
  return `has reached ${cause === 'either' ? '--max-memory or ' : ''}${ARENA_NAME}${ARENA_ADVICE}`;
}

/** Returns the message for an imported line that has the unknown JSON field `name`. */
export function unknownFieldText(name: string): string {
  return `there is no member '${name}'; expected key, key64, value, value64 or ttlMs`;
}

/** Returns the message for an imported line whose JSON field `name` is not a string. */
export function notStringText(name: string): string {
  return `'${name}' must be a string`;
}

/** Returns the rejection of a login from `address` with the node ID of the node at `original`, which may be the same address. */
export function sameIdentityText(address: string, original: string, isServing: boolean): string {
  const problem =
    address === original
      ? addressInUseText(address)
      : `${address} and ${original} have the same node id: a state directory was copied; move the copy aside (--data)`;
  return `${problem}; the node at ${original} is ${isServing ? 'serving' : 'starting or stopping'}`;
}

/** Returns the rejection of a login by a process that was a member until the process at `successor` took over. */
export function replacedText(address: string, successor: string): string {
  return `the process at ${address} was replaced by a newer process at ${successor}; stop the old one and disable its service`;
}

/** Returns the rejection of a node whose protocol version is below the cluster version. */
export function oldPeerText(address: string, version: number, clusterVersion: number): string {
  return `${address}${OLD_PEER}${version}, but the cluster requires version ${clusterVersion}; upgrade that node`;
}

/** Returns the rejection of a caller that supports only the given versions. `isOpen` allows it to name the node's own. */
export function noCommonVersionText(oldest: number, newest: number, isOpen: boolean): string {
  const range = (from: number, to: number): string => (from === to ? `version ${from}` : `versions ${from} to ${to}`);
  const own = isOpen ? range(PROTOCOL_VERSION_OLDEST, PROTOCOL_VERSION) : 'none of them';
  const fix = newest < PROTOCOL_VERSION_OLDEST ? `${OLD_CALLER} to keyval 0.5.0 or later` : 'upgrade this node';
  return `the caller supports protocol ${range(oldest, newest)}, but this node supports ${own}; ${fix}`;
}

/** Returns true if a node has rejected a login because it supports only older protocol versions than the caller. */
export function isFromOldNode({ code, message }: KeyvalError): boolean {
  return code === 'KV_VERSION' && !message.includes(OLD_PEER) && !message.includes(OLD_CALLER);
}

export function addressInUseText(address: string): string {
  return `another process is connected as ${address} and is still sending heartbeats`;
}

/** Returns true if a node has rejected a login because of its secret, rather than its user or certificate. */
export function isWrongSecret({ code, message }: KeyvalError): boolean {
  return code === 'KV_UNAUTHORIZED' && message.startsWith(WRONG_SECRET);
}

/** Creates the error for a code and a message that a node has sent, with the reason that the message states. */
export function receivedError(code: Code, message: string): KeyvalError {
  return withReason(new KeyvalError(code, message), parseReason(code, message));
}

/** @internal Returns the reason that a node's message states, or undefined if its code is all that is known. */
export function parseReason(code: Code, message: string): ErrorReason | undefined {
  if (code === 'KV_NO_QUORUM') return parseNoQuorum(message);
  if (code === 'KV_OUT_OF_MEMORY') return parseQuota(message);
  if (code === 'KV_AMBIGUOUS') return message.includes(REJECTED_ROW) ? { kind: 'rejected-row' } : undefined;
  if (code === 'KV_CONFIG_MISMATCH') return parseSameIdentity(message);
  return code === 'KV_BAD_REQUEST' ? parseBadRequest(message) : undefined;
}

/** @internal Returns the reason in the `obstacle` of a node's status, which is the message of its rejected writes. */
export function parseObstacle(obstacle: string | null): ErrorReason | undefined {
  return obstacle === null ? undefined : parseNoQuorum(obstacle);
}

function parseNoQuorum(message: string): ErrorReason | undefined {
  const seconds = TOO_EARLY.exec(message)?.[1];
  if (seconds !== undefined) return { kind: 'too-early', forMs: Math.min(Number(seconds) * 1000, LEASE_MS_MAX) };
  if (message.includes(STORE_STALL)) return { kind: 'store-stall' };
  if (message.includes(RESTARTED)) return { kind: 'restarted' };
  if (message.endsWith(ARENA_ADVICE)) return { kind: 'full-replica', problem: message.slice(0, -ARENA_ADVICE.length) };
  if (!message.endsWith(FULL_REPLICA)) return undefined;
  return { kind: 'full-replica', problem: message.slice(0, -MEMORY_ADVICE.length) };
}

function parseQuota(message: string): ErrorReason | undefined {
  const mebibytes = QUOTA_SIZE.exec(message)?.[1];
  // The message rounds the size to two decimals.
  return mebibytes === undefined ? undefined : { kind: 'quota', quotaBytesMax: (Number(mebibytes) + 0.005) * 2 ** 20 };
}

function parseSameIdentity(message: string): ErrorReason | undefined {
  const successor = SUCCESSOR.exec(message)?.[1];
  if (successor !== undefined) return { kind: 'replaced', successor };
  const [, original, state] = ORIGINAL_STATE.exec(message) ?? [];
  if (original === undefined) return undefined;
  return { kind: 'same-identity', original, isServing: state === 'serving' };
}

function parseBadRequest(message: string): ErrorReason | undefined {
  const limitMs = Number(LEASE_LIMIT.exec(message)?.[1]);
  if (limitMs >= LEASE_MS_MIN) return { kind: 'lease-limit', limitMs };
  const name = UNKNOWN_FIELD.exec(message)?.[1];
  if (name !== undefined) return { kind: 'unknown-field', name };
  return message === notStringText('value') ? { kind: 'value-not-string' } : undefined;
}

/** Returns the message with a formatted key appended, or null if the message already names the key. */
export function appendKey(message: string, key: string): string | null {
  return message.includes(key) ? null : `${message} (key ${key})`;
}

/** Returns the names of the command-line options that a message mentions, without their dashes. */
export function optionsNamedIn(message: string): string[] {
  return [...new Set(message.match(/(?<=--)[a-z-]+/g))];
}

/**
 * Splits a primary's explanation of why it could not compare the replicas of `partition` into its clauses. They omit
 * the partition's number, so that the explanations of different partitions can be grouped.
 */
export function splitCheckReason(message: string, partition: number): string[] {
  return message.replaceAll(`partition ${partition}: `, '').replaceAll(REPEATED_CODE, '').split('; ');
}

/** The start of the message for a write that a quota does not admit. Nodes and gateways recognize the error by it. */
export const QUOTA_TEXT_START = 'quota exceeded: ';

const QUOTA_ADVICE = {
  temporary: ' until other writes have ended or keys have been evicted; retry later',
  full: '; delete some of its keys, or use keyval policy set to raise its quota',
  unevictable:
    ', and only keys with a TTL can be evicted; delete other keys of the prefix, or use keyval policy set to raise its quota',
} as const;

export function quotaText(prefix: string, quotaBytes: number, cause: keyof typeof QUOTA_ADVICE): string {
  return `${QUOTA_TEXT_START}the write does not fit into the ${mebibytesText(quotaBytes)} of ${prefixText(prefix)}${QUOTA_ADVICE[cause]}`;
}

export function isQuotaText(message: string): boolean {
  return message.includes(QUOTA_TEXT_START);
}

export function prefixText(prefix: string): string {
  return prefix === '' ? 'the empty prefix (all keys without another quota)' : `the prefix '${printable(prefix)}'`;
}

/** The start of the reason of a node whose store has yet to be compared with its replicas. */
export const STORE_CATCHING_UP_TEXT = 'the store of this node is not up to date yet';

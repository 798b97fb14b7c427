/**
 * The operation table: one row for each request that a client can send. Permissions, the version gate, the durability
 * gate, memory admission, retries, forwarding and metrics all read this table, and keep no lists of opcodes.
 *
 * Every field but `minVersion` is required, and an opcode in request-opcodes.ts without a row fails the type check.
 * See docs/internals/adding-an-operation.md.
 */

import { FAILED_BYTES, FAILED_REASON, multiGetKeys, transactionKeys } from './atomic-codec.ts';
import * as codec from './client-codec.ts';
import { EXPORT_PREFIX, EXPORTED_TEXT, HASH_KEY, HASHED_DIGEST } from './export-codec.ts';
import { WAVE_VERSION } from './limits.ts';
import { LOADED_FAILURES } from './load-codec.ts';
import * as op from './opcode.ts';
import type { OperationRow, OperationSpec } from './operation-row.ts';
import { POLL_RANGE, POLLED_SECTIONS } from './poll-codec.ts';
import { rowKeys } from './put-rows-codec.ts';
import { RANGE_PREFIX, RANGED_SKIPPED } from './range-codec.ts';
import * as requestOpcodes from './request-opcodes.ts';
import { reservationKeys } from './reservation-codec.ts';
import { VINE_KEY } from './vine-codec.ts';
import { hasFlag, Payload, WRITE_KEY, WriteFlag } from './write.ts';

/**
 * The kinds of log entries that hold a client's write. The numbers are part of the wire format and never change. They
 * must not collide with those of the internal entries in replication/entry-kind.ts.
 */
export const WriteKind = {
  put: 2,
  remove: 3,
  increment: 4,
  acquire: 8,
  release: 9,
  timeToLive: 12,
  putRows: 13,
  atomic: 14,
  rate: 17,
  read: 18,
  multiRead: 19,
  reservation: 20,
} as const;

export type RequestName = keyof typeof requestOpcodes;

const {
  ifRevision,
  uploaded,
  fenced,
  group,
  wantsValue,
  follows,
  store,
  reportsKeys,
  namesGrant,
  givenBack,
  onlyAttempt,
} = WriteFlag;
const TOKEN_BYTES = 8;
const COUNT_BYTES = 2;
const PUT_COUNTS_BYTES = 8;
const REMAINING_BYTES = 8;

// biome-ignore format: related fields share a line, so that rows are easy to compare.
const specs: Readonly<Record<RequestName, OperationSpec>> = {
  GETK: {
    feature: 'get', entryKind: null, payload: null, flags: 0,
    keyOffset: codec.READ_KEY, keys: null, permission: 'read',
    reply: op.GOTK, replyBytesMin: codec.GOT_VALUE, metric: 'read', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'read', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'read', delaysClose: 'always',
  },
  // The client sends a GETK in this form if it is pipelined with writes of its key (R30).
  GETL: {
    feature: 'a read with a log entry', entryKind: WriteKind.read, payload: Payload.none, flags: follows | onlyAttempt,
    keyOffset: WRITE_KEY, keys: null, permission: 'read',
    reply: op.GOTK, replyBytesMin: codec.GOT_VALUE, metric: 'read', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'read', delaysClose: 'always',
  },
  PUTK: {
    feature: 'put', entryKind: WriteKind.put, payload: Payload.value, flags: ifRevision | uploaded | fenced | group | follows | onlyAttempt,
    keyOffset: WRITE_KEY, keys: null, permission: 'write',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'write', delaysClose: 'always',
  },
  CASK: {
    feature: 'cas', entryKind: WriteKind.put, payload: Payload.value, flags: ifRevision | uploaded | fenced | group | follows | onlyAttempt,
    keyOffset: WRITE_KEY, keys: null, permission: 'write',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'write', delaysClose: 'always',
  },
  PUTS: {
    feature: 'writing a batch of rows', entryKind: WriteKind.putRows, payload: Payload.keys, flags: 0,
    keyOffset: WRITE_KEY, keys: rowKeys, permission: 'write',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD + PUT_COUNTS_BYTES, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  DELK: {
    feature: 'delete', entryKind: WriteKind.remove, payload: Payload.none, flags: ifRevision | fenced | group | follows | onlyAttempt,
    keyOffset: WRITE_KEY, keys: null, permission: 'write',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'none', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'write', delaysClose: 'always',
  },
  // The reply contains the new value, so the user must also be allowed to read the key.
  INCR: {
    feature: 'incr', entryKind: WriteKind.increment, payload: Payload.summand, flags: fenced | group | follows,
    keyOffset: WRITE_KEY, keys: null, permission: 'read-write',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'write', delaysClose: 'always',
  },
  TTLK: {
    feature: 'expire', entryKind: WriteKind.timeToLive, payload: Payload.none, flags: ifRevision | fenced | group | follows | onlyAttempt,
    keyOffset: WRITE_KEY, keys: null, permission: 'write',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'deadline', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'write', delaysClose: 'always',
  },
  RATE: {
    feature: 'a token bucket or a block of a rate limiter', entryKind: WriteKind.rate, payload: Payload.rate, flags: follows,
    keyOffset: WRITE_KEY, keys: null, permission: 'read-write',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD + REMAINING_BYTES, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'write', delaysClose: 'always',
  },
  RSRV: {
    feature: 'a reservation in a rate limiter', entryKind: WriteKind.reservation, payload: Payload.keys, flags: follows,
    keyOffset: WRITE_KEY, keys: reservationKeys, permission: 'per-key',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD + REMAINING_BYTES, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'per-key', delaysClose: 'always',
  },
  ATOM: {
    feature: 'a transaction', entryKind: WriteKind.atomic, payload: Payload.keys, flags: fenced | group | follows | reportsKeys,
    keyOffset: WRITE_KEY, keys: transactionKeys, permission: 'per-key',
    reply: op.DONE, replyBytesMin: FAILED_BYTES, metric: 'write', mutates: true,
    writesKey: 'always', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'per-key', delaysClose: 'always',
  },
  MGET: {
    feature: 'a transaction', entryKind: null, payload: null, flags: 0,
    keyOffset: codec.READ_KEY, keys: multiGetKeys, permission: 'per-key',
    reply: op.MGOT, replyBytesMin: FAILED_REASON, metric: 'read', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'read', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'per-key', delaysClose: 'always',
  },
  // The client sends an MGET in this form if it is pipelined with writes of its keys (R30).
  MGTL: {
    feature: 'a read with a log entry', entryKind: WriteKind.multiRead, payload: Payload.keys, flags: follows | onlyAttempt,
    keyOffset: WRITE_KEY, keys: multiGetKeys, permission: 'per-key',
    reply: op.MGOT, replyBytesMin: FAILED_REASON, metric: 'read', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'per-key', delaysClose: 'always',
  },
  POLL: {
    feature: 'watch', entryKind: null, payload: null, flags: 0,
    keyOffset: POLL_RANGE, keys: null, permission: 'read',
    reply: op.PLLD, replyBytesMin: POLLED_SECTIONS, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'always',
    mayFailFast: 'never', callerRetries: 'if-rejected', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  // UNPL refers only to a poll on the same connection.
  UNPL: {
    feature: 'closing a watch', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'none',
    reply: null, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  LCKK: {
    feature: 'lock', entryKind: WriteKind.acquire, payload: Payload.lock, flags: wantsValue | onlyAttempt,
    keyOffset: WRITE_KEY, keys: null, permission: 'lock',
    reply: op.LKDK, replyBytesMin: TOKEN_BYTES, metric: 'lock', mutates: true,
    writesKey: 'never', memory: 'lock', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'if-timed', callerRetries: 'never', keepsProcess: 'always', callOrder: 'lock', delaysClose: 'never',
  },
  // A holder may always release its lock, even after it has lost the permission to lock the key.
  ULKK: {
    feature: 'unlock', entryKind: WriteKind.release, payload: Payload.release, flags: store | uploaded | follows | namesGrant | givenBack,
    keyOffset: WRITE_KEY, keys: null, permission: 'write-if-storing',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'release', mutates: true,
    writesKey: 'if-storing', memory: 'key', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'never', callerRetries: 'never', keepsProcess: 'briefly', callOrder: 'release', delaysClose: 'if-storing',
  },
  // CNCL and WANT refer only to the session's own waits and locks, so they need no permission.
  CNCL: {
    feature: 'cancelling a wait', entryKind: null, payload: Payload.sequence, flags: 0,
    keyOffset: WRITE_KEY, keys: null, permission: 'none',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'release', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'never', callerRetries: 'never', keepsProcess: 'briefly', callOrder: 'none', delaysClose: 'never',
  },
  WANT: {
    feature: 'watching a lock', entryKind: null, payload: Payload.sequence, flags: 0,
    keyOffset: WRITE_KEY, keys: null, permission: 'none',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'never', callerRetries: 'never', keepsProcess: 'briefly', callOrder: 'none', delaysClose: 'never',
  },
  ATCH: {
    feature: 'attaching a session', entryKind: null, payload: null, flags: 0,
    keyOffset: codec.ATTACH_SESSION, keys: null, permission: 'own-session',
    reply: op.DONE, replyBytesMin: codec.DONE_PAYLOAD, metric: 'session', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'write', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'if-rerouted', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  KEEP: {
    feature: 'renewing a session', entryKind: null, payload: null, flags: 0,
    keyOffset: codec.KEEP_SESSION, keys: null, permission: 'own-session',
    reply: op.KEPT, replyBytesMin: COUNT_BYTES, metric: 'session', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'always',
    mayFailFast: 'never', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  CLOS: {
    feature: 'closing a session', entryKind: null, payload: null, flags: 0,
    keyOffset: codec.KEEP_SESSION, keys: null, permission: 'own-session',
    reply: op.KEPT, replyBytesMin: COUNT_BYTES, metric: 'session', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'never', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  RNGE: {
    feature: 'range', entryKind: null, payload: null, flags: 0,
    keyOffset: RANGE_PREFIX, keys: null, permission: 'read',
    reply: op.RNGD, replyBytesMin: RANGED_SKIPPED, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  XPRT: {
    feature: 'export', entryKind: null, payload: null, flags: 0,
    keyOffset: EXPORT_PREFIX, keys: null, permission: 'read',
    reply: op.XPRD, replyBytesMin: EXPORTED_TEXT, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  // A request for the digest of a partition has an empty key, which needs the permission to read all keys.
  HASH: {
    feature: 'digest', entryKind: null, payload: null, flags: 0,
    keyOffset: HASH_KEY, keys: null, permission: 'read',
    reply: op.HSHD, replyBytesMin: HASHED_DIGEST, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'always',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'check', delaysClose: 'always',
  },
  // The key is checked when a write refers to the upload.
  STGE: {
    feature: 'uploading a value', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'write-any-key',
    reply: op.STGD, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'never',
    mayFailFast: 'always', callerRetries: 'if-rerouted', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  DROP: {
    feature: 'dropping an upload', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'none',
    reply: null, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  // The node turns the rows into writes, which are checked, admitted and gated like any other.
  LOAD: {
    feature: 'import', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'write-any-key',
    reply: op.LODD, replyBytesMin: LOADED_FAILURES, metric: 'other', mutates: true,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'never',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  // Each frame in the batch is checked separately.
  BTCH: {
    feature: 'batching', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'none',
    reply: null, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  WAVE: {
    feature: 'a wave of requests', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'none', minVersion: WAVE_VERSION,
    reply: null, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'never',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  PING: {
    feature: 'ping', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'none',
    reply: op.PONG, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'always',
    mayFailFast: 'never', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  STAT: {
    feature: 'status', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'status',
    reply: op.STAD, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'always',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  TABL: {
    feature: 'fetching the routing table', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'none',
    reply: op.TABL, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
  VINE: {
    feature: 'vine', entryKind: null, payload: null, flags: 0,
    keyOffset: VINE_KEY, keys: null, permission: 'gossip',
    reply: op.VIND, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-gossip-read',
    mayFailFast: 'never', callerRetries: 'if-overloaded', keepsProcess: 'always', callOrder: 'none', delaysClose: 'never',
  },
  // node/admin/command-rights.ts checks the permission for each command.
  CLUS: {
    feature: 'cluster administration', entryKind: null, payload: null, flags: 0,
    keyOffset: null, keys: null, permission: 'none',
    reply: op.CLUD, replyBytesMin: 0, metric: 'other', mutates: false,
    writesKey: 'never', memory: 'none', forwarding: 'never', resend: 'if-routed',
    mayFailFast: 'always', callerRetries: 'never', keepsProcess: 'always', callOrder: 'none', delaysClose: 'always',
  },
};

/** All rows, in the order of the table. */
export const operations: readonly OperationRow[] = (Object.keys(specs) as RequestName[]).map((name) => ({
  name,
  // biome-ignore lint/performance/noDynamicNamespaceImportAccess: the table needs every request opcode.
  opcode: requestOpcodes[name],
  ...specs[name],
}));

const byOpcode: ReadonlyMap<number, OperationRow> = new Map(operations.map((row) => [row.opcode, row]));
const byEntryKind: readonly (OperationRow | null)[] = Array.from(
  { length: 256 },
  (_, kind) => operations.find((row) => row.entryKind === kind) ?? null,
);

/** Returns the row of a request, or null if the opcode is not a request. */
export function operationOf(opcode: number): OperationRow | null {
  return byOpcode.get(opcode) ?? null;
}

/**
 * Returns the row of the write that creates log entries of this kind, or null for an internal or unknown kind. Requests
 * that share a kind (PUTK and CASK) have the same layout and effects.
 */
export function operationOfEntry(kind: number): OperationRow | null {
  return byEntryKind[kind] ?? null;
}

/** Returns whether the write whose body starts at `bytes[start]` may change a key, and not only a lock. */
export function writesKey(row: OperationRow | null, bytes: Uint8Array, start: number): boolean {
  if (row === null) return false;
  return row.writesKey === 'if-storing' ? hasFlag(bytes, start, store) : row.writesKey === 'always';
}

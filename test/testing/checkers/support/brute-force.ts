/**
 * A minimal linearizability checker for one key, as a reference for the real one. It tries every order of every subset
 * of the operations, so it can handle only a few.
 */

import type { Operation, Value } from '../../../../src/testing/checkers/index.ts';

interface State {
  readonly value: Value;
  /** The version of the value, or null if no reply has revealed it. */
  readonly version: bigint | null;
  readonly newest: bigint;
  readonly expiresAt: number;
  readonly now: number;
}

/**
 * Returns whether the operations on one key (linearizable get, put, del, cas, incr and expire) are linearizable from
 * the value `initial`.
 */
export function isLinearizable(operations: readonly Operation[], initial: Value): boolean {
  const able = operations.filter(({ outcome }) => outcome !== 'fail');
  const start = { value: initial, version: null, newest: 0n, expiresAt: Infinity, now: -Infinity };
  return canFinish(start, able);
}

function canFinish(state: State, left: readonly Operation[]): boolean {
  if (left.every(({ outcome }) => outcome === 'unknown')) return true;
  if (state.expiresAt < Infinity && canFinish(expired(state), left)) return true;
  return left.some((operation) => {
    if (left.some((other) => isBefore(other, operation))) return false;
    const next = after(state, operation);
    return (
      next !== null &&
      canFinish(
        next,
        left.filter((other) => other !== operation),
      )
    );
  });
}

/**
 * Returns whether one client completed `a` before it sent `b`. The timestamps order the operations of different
 * clients.
 */
function isBefore(a: Operation, b: Operation): boolean {
  return a.outcome === 'ok' && a.client === b.client && a.answeredAt < b.sentAt;
}

function expired(state: State): State {
  return { ...state, value: null, version: null, expiresAt: Infinity, now: Math.max(state.now, state.expiresAt) };
}

/** Returns the state after an operation, or null if the operation cannot come next. */
function after(before: State, operation: Operation): State | null {
  const now = Math.max(before.now, operation.call);
  if (now > operation.ret) return null;
  const state = { ...before, now };
  const known = operation.outcome === 'ok';
  const version = known && operation.version !== undefined ? BigInt(operation.version) : null;
  const { kind, found, accepted } = operation;
  if (kind === 'get') return known ? observe(state, version, found) : state;
  if (kind === 'put') return write(state, operation.value as string, version, operation.ttl);
  if (kind === 'del' && known && found !== undefined && found !== state.value) return null;
  if (kind === 'del') return remove(state, known ? accepted : undefined, version);
  if (kind === 'expire') return expire(state, known ? accepted : undefined, operation.ttl);
  if (kind === 'incr') return increment(state, operation, known, version);
  if (known && accepted === false) return refuse(state, operation, version);
  return swap(state, operation, known, version);
}

function observe(state: State, version: bigint | null, value: Value | undefined): State | null {
  if (value !== undefined && value !== state.value) return null;
  if (version === null) return state;
  if (version === 0n) return state.value === null ? state : null;
  if (state.value === null) return version >= state.newest ? { ...state, newest: version } : null;
  if (state.version !== null) return state.version === version ? state : null;
  return version > state.newest ? { ...state, version, newest: version } : null;
}

function write(state: State, value: string, version: bigint | null, ttl?: number): State | null {
  if (version !== null && version <= state.newest) return null;
  const expiresAt = ttl === undefined ? Infinity : state.now + ttl;
  return { ...state, value, version, newest: version ?? state.newest, expiresAt };
}

function remove(state: State, found: boolean | undefined, version: bigint | null): State | null {
  const present = state.value !== null;
  if (found !== undefined && found !== present) return null;
  const newest = version ?? state.newest;
  if (version !== null && (present ? version <= state.newest : version < state.newest)) return null;
  if (found === false && version === null) return state;
  return { ...state, value: null, version: null, expiresAt: Infinity, newest };
}

function expire(state: State, found: boolean | undefined, ttl?: number): State | null {
  if (found !== undefined && found !== (state.value !== null)) return null;
  return state.value === null ? state : { ...state, expiresAt: ttl === undefined ? Infinity : state.now + ttl };
}

function increment(state: State, operation: Operation, known: boolean, version: bigint | null): State | null {
  if (state.value !== null && !/^-?\d+$/.test(state.value)) return known ? null : state;
  const sum = String(BigInt(state.value ?? '0') + BigInt(operation.value as string));
  if (known && operation.found !== sum) return null;
  if (version !== null && version <= state.newest) return null;
  const isMade = state.value === null && operation.ttl !== undefined;
  const expiresAt = isMade ? state.now + (operation.ttl as number) : state.expiresAt;
  return { ...state, value: sum, version, newest: version ?? state.newest, expiresAt };
}

/** Applies a failed cas. The state that it observed must not meet its condition. */
function refuse(state: State, operation: Operation, version: bigint | null): State | null {
  // A positive version implies that the key existed.
  if (operation.found === undefined && version !== null && version > 0n && state.value === null) return null;
  const seen = observe(state, version, operation.found);
  return seen === null || meets(seen, operation) === 'yes' ? null : seen;
}

/** Returns whether the condition of a cas holds, or `perhaps` if the version of the value is unknown. */
function meets(state: State, { expected, expectedVersion }: Operation): 'yes' | 'no' | 'perhaps' {
  if (expected !== undefined && expected !== state.value) return 'no';
  if (expectedVersion === undefined) return 'yes';
  if (expectedVersion === '0') return state.value === null ? 'yes' : 'no';
  if (state.value === null) return 'no';
  if (state.version === null) return BigInt(expectedVersion) > state.newest ? 'perhaps' : 'no';
  return state.version === BigInt(expectedVersion) ? 'yes' : 'no';
}

function swap(state: State, operation: Operation, known: boolean, version: bigint | null): State | null {
  const met = meets(state, operation);
  if (met === 'no') return known ? null : state;
  const newest = met === 'perhaps' ? BigInt(operation.expectedVersion as string) : state.newest;
  return write({ ...state, newest }, operation.value as string, version, operation.ttl);
}

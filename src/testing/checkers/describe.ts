/** Formats the operations of a client history as text for violation reports. */

import type { Operation, Value } from './history/operation.ts';

/** The length at which values are truncated to keep reports readable. */
const VALUE_CHARACTERS_MAX = 40;

/** Formats an operation's request, for example `put "a"`, `cas "a" → "b"` or `acquire as s1`. */
export function describeRequest(operation: Operation): string {
  const { kind, value, session, token } = operation;
  if (kind === 'put') return `put ${show(value)}${describeTtl(operation)}`;
  if (kind === 'cas') return `cas ${describeCondition(operation)} → ${show(value)}${describeTtl(operation)}`;
  if (kind === 'incr') return `incr by ${value}${describeTtl(operation)}`;
  if (kind === 'expire') return `expire${describeTtl(operation)}`;
  if (kind === 'sadd') return `sadd ${show(value)}`;
  if (kind === 'fwrite') return `fwrite token ${token}`;
  if (kind === 'renew' || kind === 'release') return `${kind} as ${session} token ${token}`;
  if (kind === 'get' && operation.level !== 'lin') return `get (${operation.level})`;
  return session === undefined ? kind : `${kind} as ${session}`;
}

/** Formats an operation's response, for example `ok` or `"a" version 7`. */
export function describeResponse(operation: Operation): string {
  if (operation.outcome === 'fail') return 'fail (no effect)';
  if (operation.outcome === 'unknown') {
    return Number.isFinite(operation.answeredAt) ? 'unknown' : 'unknown (no response)';
  }
  return [describeResult(operation), describeVersion(operation)].filter((part) => part !== '').join(' ');
}

/** Returns the name by which explanations refer to an operation, for example `c1's put "a" (id 5)`. */
export function nameOf(operation: Operation): string {
  return `${operation.client}'s ${describeRequest(operation)} (id ${operation.id})`;
}

/** Formats a value as JSON, truncated if it is long. Returns `absent` for null. */
export function show(value: Value | undefined): string {
  if (value === null) return 'absent';
  const text = JSON.stringify(value ?? '');
  return text.length <= VALUE_CHARACTERS_MAX ? text : `${text.slice(0, VALUE_CHARACTERS_MAX)}…"`;
}

function describeResult(operation: Operation): string {
  const { kind, accepted, found, token, holder, elements } = operation;
  if (kind === 'get' || kind === 'incr') return show(found);
  if (kind === 'holder')
    return holder === null ? 'no holder' : `${holder}${token === undefined ? '' : ` token ${token}`}`;
  if (kind === 'acquire' && accepted) return `granted, token ${token}`;
  if (kind === 'sread') return `{${(elements ?? []).map(show).join(', ')}}`;
  if ((kind === 'del' || kind === 'expire') && accepted !== undefined)
    return accepted ? `ok, found${found === undefined ? '' : ` ${show(found)}`}` : 'ok, not found';
  if (accepted === false) return found === undefined ? 'rejected' : `rejected, found ${show(found)}`;
  return 'ok';
}

function describeVersion({ version }: Operation): string {
  return version === undefined ? '' : `version ${version}`;
}

function describeCondition({ expected, expectedVersion }: Operation): string {
  const parts: string[] = [];
  if (expected !== undefined) parts.push(show(expected));
  if (expectedVersion !== undefined) parts.push(expectedVersion === '0' ? 'absent' : `version ${expectedVersion}`);
  return parts.join(' at ');
}

function describeTtl({ ttl }: Operation): string {
  return ttl === undefined ? '' : ` for ${ttl / 1e6} ms`;
}

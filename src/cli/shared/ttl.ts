/** Parses the TTLs of all commands, and warns about one that has no unit. */
import { parseDurationMs } from '../../base/quantities.ts';
import { usage } from '../../errors.ts';
import { note } from './streams.ts';
import type { Values } from './values.ts';

/** The word for "no expiry", which `keyval expire` accepts and `keyval ttl` prints. */
export const NEVER = 'never';

/**
 * Returns the `ttlMs` option for a write, or an empty object if `--ttl` was not passed.
 * @throws KeyvalError KV_USAGE if the value is not a positive duration.
 */
export function ttlOption(values: Values): { readonly ttlMs?: number } {
  const ttlMs = values.durationMs('ttl');
  if (ttlMs === undefined) return {};
  warnIfUnitless('--ttl', values.text('ttl') as string);
  return { ttlMs };
}

/**
 * Returns the TTL operand in milliseconds, or Infinity for `never`.
 * @throws KeyvalError KV_USAGE if it is neither that word nor a positive duration.
 */
export function parseTtlOperand(text: string): number {
  const ttlMs = text === NEVER ? Number.POSITIVE_INFINITY : (parseDurationMs(text) ?? 0);
  if (ttlMs === 0)
    throw usage(`TTL must be a positive duration (such as 250ms, 90s, 10m or 1h) or never, got '${text}'`);
  warnIfUnitless('TTL', text);
  return ttlMs;
}

/** Returns a valid duration with its unit, such as `3600ms` for `3600`. */
export function withUnit(duration: string): string {
  return /\d$/.test(duration) ? `${duration}ms` : duration;
}

/** Redis, etcd and the X-TTL header count seconds, so a bare number may expire a key 1,000 times sooner than intended. */
function warnIfUnitless(label: string, text: string): void {
  if (withUnit(text) === text) return;
  note(
    `warning: ${label} ${text} has no unit and means ${text} milliseconds; write ${text}s for seconds, or ${text}ms to avoid this warning`,
  );
}

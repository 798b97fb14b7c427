/** Parses the TTLs of all commands, which must have a unit. */
import { parseDurationMs } from '../../base/quantities.ts';
import { usage } from '../../errors.ts';
import type { Values } from './values.ts';

/** The word for "no expiry", which `keyval expire` accepts and `keyval ttl` prints. */
export const NEVER = 'never';

/**
 * Returns the `ttlMs` option for a write, or an empty object if `--ttl` was not passed.
 * @throws KeyvalError KV_USAGE if the value is not a positive duration with a unit.
 */
export function ttlOption(values: Values): { readonly ttlMs?: number } {
  const ttlMs = values.durationMs('ttl');
  if (ttlMs === undefined) return {};
  requireUnit('--ttl', values.text('ttl') as string);
  return { ttlMs };
}

/**
 * Returns the TTL operand in milliseconds, or Infinity for `never`.
 * @throws KeyvalError KV_USAGE if it is neither that word nor a positive duration with a unit.
 */
export function parseTtlOperand(text: string): number {
  const ttlMs = text === NEVER ? Number.POSITIVE_INFINITY : (parseDurationMs(text) ?? 0);
  if (ttlMs === 0)
    throw usage(`TTL must be a positive duration (such as 250ms, 90s, 10m or 1h) or never, got '${text}'`);
  requireUnit('TTL', text);
  return ttlMs;
}

/** Returns false for a duration that is a bare number. */
export function hasUnit(duration: string): boolean {
  return !/\d$/.test(duration);
}

/** Redis, etcd and the X-TTL header count seconds, so a bare number may expire a key 1,000 times sooner than intended. */
function requireUnit(label: string, text: string): void {
  if (hasUnit(text)) return;
  throw usage(`${label} needs a unit, got '${text}'; write ${text}s for seconds, or ${text}ms for milliseconds`);
}

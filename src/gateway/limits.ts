/** Calls the client's rate limiter for HTTP and Redis clients, with the permissions that a Node.js client needs (C27). */
import { isUtf8 } from 'node:buffer';
import { formatKey } from '../client/input/key-in-errors.ts';
import { escapeId, stateKey, statePrefix } from '../client/input/recipe-names.ts';
import type { RateLimiterOptions, RateLimitResult } from '../client/recipes/rate-limiter.ts';
import { parseReceipt, roundKey } from '../client/recipes/receipts.ts';
import { KeyvalError, usage } from '../errors.ts';
import { forbiddenText, type Right, type User } from '../node/access/user.ts';
import type { Clients } from './clients.ts';

export const LIMIT_ACTIONS = ['consume', 'peek', 'reserve', 'settle'] as const;

export interface LimitRequest {
  readonly name: Buffer;
  readonly id: Buffer;
  readonly options: RateLimiterOptions;
  readonly action: (typeof LIMIT_ACTIONS)[number];
  readonly cost: number;
  readonly receipt: string | undefined;
  readonly withResetTime: boolean;
}

export interface LimitCall {
  /** The key of the ID's counter or bucket. */
  readonly key: Buffer;
  /** Sends the call. For `settle`, `allowed` says whether this call settled the receipt. */
  run(): Promise<RateLimitResult & { readonly receipt?: string | null }>;
}

/** @throws KeyvalError KV_USAGE or KV_BAD_KEY if the request is invalid; KV_FORBIDDEN if a permission is missing. */
export function prepareLimitCall(clients: Clients, caller: User, request: LimitRequest): LimitCall {
  const { action, cost, receipt, withResetTime } = request;
  const [name, id] = [textOf('name', request.name), textOf('id', request.id)];
  const limiter = clients.limits.rateLimiter(name, request.options);
  const isBucket = limiter.algorithm === 'token-bucket';
  const key = stateKey(name, isBucket ? 'bucket' : 'counter', escapeId(id));
  requirePermissions(caller, action === 'peek' ? ['read'] : ['write', 'read'], key);
  if (action === 'reserve' || action === 'settle') requirePermissions(caller, ['write', 'read'], roundKey(key));
  if (action !== 'settle') return { key: Buffer.from(key), run: () => limiter[action](id, { cost, withResetTime }) };
  if (parseReceipt(statePrefix(name, isBucket ? 'bucket' : 'rate'), receipt as string).key !== key)
    throw usage(`rateLimiter.settle: receipt belongs to another id than ${formatKey(id)}; pass the reservation's id`);
  const run = async (): Promise<RateLimitResult> => {
    const { settled, ...allowance } = await limiter.settle(receipt as string, cost, { withResetTime });
    return { allowed: settled, ...allowance, retryAfterMs: 0 };
  };
  return { key: Buffer.from(key), run };
}

function textOf(what: string, bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString();
  throw usage(
    `rateLimiter: the ${what} must be UTF-8 text, got ${formatKey(bytes)}; encode binary data, such as in hex`,
  );
}

function requirePermissions(caller: User, rights: readonly Right[], key: string): void {
  const bytes = Buffer.from(key);
  const missing = rights.find((right) => !caller.may(right, bytes));
  if (missing !== undefined) throw new KeyvalError('KV_FORBIDDEN', forbiddenText(caller, missing, bytes));
}

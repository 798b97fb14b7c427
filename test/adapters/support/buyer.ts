/**
 * A process that buys seats, and stops itself with SIGSTOP once while it holds their locks. It uses the build, because
 * many of these processes start together.
 */
import { writeSync } from 'node:fs';
import { connect, KeyvalError, type LockGroup } from 'keyval/client';
import { fenced } from 'keyval/postgres';
import pg from 'pg';

export interface Order {
  readonly address: string;
  readonly url: string;
  readonly buyer: number;
  readonly seats: readonly number[];
  readonly leaseMs: number;
  readonly idleTimeoutMs: number;
  readonly pause: 'before-transaction' | 'after-read';
}

const { address, url, buyer, seats, leaseMs, idleTimeoutMs, pause }: Order = JSON.parse(process.argv[2] as string);
const RETRIED = ['KV_FENCED', 'KV_LOCK_LOST', 'KV_DEADLINE', 'KV_AMBIGUOUS'];
const pool = new pg.Pool({ connectionString: url });
const kv = await connect(address, { leaseMs, timeoutMs: 60_000, connectTimeoutMs: 60_000 });
let wasHeldAfterPause: boolean | null = null;

function pauseAt(point: Order['pause'], group: LockGroup): void {
  if (point !== pause || wasHeldAfterPause !== null) return;
  writeSync(1, 'paused\n');
  process.kill(process.pid, 'SIGSTOP');
  wasHeldAfterPause = group.held;
}

function checkOut(group: LockGroup): Promise<boolean> {
  // A copy has no `held`, so PostgreSQL alone must reject it.
  const locks = group.locks.map(({ key, fullKey, token }) => ({ key, fullKey, token }));
  const fence = { key: group.key, fullKey: group.fullKey, token: group.token, locks };
  pauseAt('before-transaction', group);
  const sell = async (sql: pg.Client): Promise<boolean> => {
    const { rows } = await sql.query('SELECT buyer FROM sale WHERE seat = ANY($1)', [seats]);
    pauseAt('after-read', group);
    if (rows.length === 0) await sql.query('INSERT INTO sale SELECT unnest($1::int[]), $2', [seats, buyer]);
    return rows.every((row) => row.buyer === buyer);
  };
  return fenced(pool, fence, sell, { idleTimeoutMs });
}

const keys = seats.map((seat) => `seats/${seat}`);
let hasBought: boolean | null = null;
while (hasBought === null) {
  hasBought = await kv
    .namespace('shop/')
    .lock(keys, { waitMs: 100_000 }, checkOut)
    .catch((error: unknown) => {
      if (error instanceof KeyvalError && RETRIED.includes(error.code)) return null;
      throw error;
    });
}
writeSync(1, `${JSON.stringify({ hasBought, wasHeldAfterPause })}\n`);
await Promise.all([kv.close(), pool.end()]);

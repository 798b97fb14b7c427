/** C29: `query` with a scripted node that omits waiters, changes its role or sends malformed replies. */
import test from 'ava';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { codes } from '../../../src/errors.ts';
import type { WebLockSnapshot } from '../../../src/index.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { A, ClientWorld } from '../support/world.ts';

const OWNER = { session: 'ab', mode: LockMode.exclusive };
const INFO = { name: 'a', mode: 'exclusive', clientId: 'ab' };
const LOCK = { key: '{s}/a', keyBytes: 5, holders: [OWNER], holderCount: 1, waiters: [], waiterCount: 0 };
const WAITED = { ...LOCK, waiterCount: 1 };
const EXPIRED_CURSOR = Symbol('KV_NOT_FOUND');

function page(locks: unknown[], more: object = {}): object {
  return { locks, matching: locks.length, walked: [[0, locks.length]], next: null, ...more };
}

/** Runs a query whose requests receive `replies`, one each. */
async function queryWith(...replies: unknown[]): Promise<WebLockSnapshot> {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  const result = world.client.lockManager('{s}').query();
  result.catch(() => undefined);
  for (const reply of replies) {
    await world.rest();
    const request = world.end(A).only();
    if (reply === EXPIRED_CURSOR) await world.end(A).fail(request, codes.KV_NOT_FOUND.wire);
    else await world.end(A).say(op.CLUD, request.messageId, JSON.stringify(reply));
  }
  return result;
}

test("query() fetches a lock's waiters separately if the node omits them from the lock list", async (t) => {
  t.deepEqual(await queryWith(page([WAITED]), { lock: { ...WAITED, waiters: [OWNER] } }), {
    held: [INFO],
    pending: [INFO],
  });
  t.deepEqual(await queryWith(page([WAITED]), { lock: null }), { held: [], pending: [] });
});

test('query() fails with KV_OVERLOADED if the node keeps restarting the paged list of waiters', async (t) => {
  const restarts = Array(4).fill({ page: { entries: [OWNER], isFirst: true, next: '1' } });
  await t.throwsAsync(queryWith(page([WAITED]), { lock: WAITED }, ...restarts), { code: 'KV_OVERLOADED' });
});

test('query() lists the locks again from the start if the primary changes while it is listing them', async (t) => {
  const first = page([LOCK], { next: { partition: 0, slot: 1 } });
  const skipped = [page([], { walked: [] }), { lock: null }];
  t.deepEqual(await queryWith(...skipped, first, EXPIRED_CURSOR, { lock: null }, page([LOCK])), {
    held: [INFO],
    pending: [],
  });
  await t.throwsAsync(queryWith(...skipped, ...skipped, ...skipped, ...skipped), { code: 'KV_NO_QUORUM' });
});

test('query() fails with KV_BAD_FRAME on a malformed reply', async (t) => {
  for (const reply of [page([null]), page([], { walked: 1 }), page([], { next: { partition: 0, slot: 0 } })])
    await t.throwsAsync(queryWith(reply), { code: 'KV_BAD_FRAME' });
});

/**
 * The operation table. `WRITES` states what each write must do, independently of the table, and the tests check it on nodes.
 * A new write operation fails the first test until it has a case here.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { putRows } from '../../src/client/bulk/put-rows.ts';
import type { Client, Lock } from '../../src/index.ts';
import type { Right } from '../../src/node/access/user.ts';
import { operationOfEntry, operations, WriteKind } from '../../src/protocol/operations.ts';
import { PutMode } from '../../src/protocol/put-rows-codec.ts';
import { EntryKind } from '../../src/replication/entry-kind.ts';
import * as b from '../helpers/bodies.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { RawClient } from '../helpers/raw-client.ts';
import { codeIn } from '../helpers/raw-session.ts';
import { rawUser, usersText } from '../helpers/users.ts';
import { scenario, THROUGH } from '../node/support/stored-cluster.ts';

interface Write {
  readonly opcode: string;
  readonly variant?: string;
  readonly parts: Partial<b.WriteParts>;
  readonly rights: readonly Right[];
  readonly waitsForStore: boolean;
  /** Sends the write for the key `k`, which exists and whose lock the client holds. */
  send(kv: Client, lock: Lock): Promise<unknown>;
}

const value = { payload: Buffer.from('2') };
const one = { payload: b.i64(1n) };
const keyWrite = { rights: ['write'], waitsForStore: true } as const;
const increment = { ...keyWrite, opcode: 'INCR', rights: ['read', 'write'] } as const;
const lockOnly = { parts: {}, waitsForStore: false } as const;

const WRITES: readonly Write[] = [
  { ...keyWrite, opcode: 'PUTK', parts: value, send: (kv) => kv.put('k', '2') },
  {
    ...keyWrite,
    opcode: 'CASK',
    parts: { ...value, flags: b.IF_REVISION },
    send: (kv, lock) => kv.cas('k', lock.revision, '2'),
  },
  {
    ...keyWrite,
    opcode: 'PUTS',
    parts: { payload: b.rowsPayload([['k', '2']]) },
    send: (kv) => putRows(kv.dispatcher, b.wireRows([['k', '2']]), PutMode.overwrite, kv.timeoutMs),
  },
  { ...keyWrite, opcode: 'DELK', parts: {}, send: (kv) => kv.delete('k') },
  { ...keyWrite, opcode: 'TTLK', parts: { span: 1 }, send: (kv) => kv.expire('k', 600_000) },
  { ...increment, parts: one, send: (kv) => kv.incr('k') },
  {
    ...increment,
    variant: ' with a TTL',
    parts: { ...one, span: 1 },
    send: (kv) => kv.incr('k', 1, { ttlMs: 600_000 }),
  },
  {
    ...keyWrite,
    opcode: 'ATOM',
    parts: { payload: b.operationsPayload([[5, 'k', b.u48(0)]]) },
    send: (kv) => kv.atomic([{ put: 'k', value: '2' }]),
  },
  {
    ...increment,
    opcode: 'ATOM',
    variant: ' with a check',
    parts: {
      payload: b.operationsPayload([
        [3, 'k'],
        [7, 'k'],
      ]),
    },
    send: (kv) => kv.atomic([{ check: 'k', exists: true }, { delete: 'k' }]),
  },
  {
    ...increment,
    opcode: 'RATE',
    parts: { payload: b.rateOf(0) },
    send: (kv) => kv.rateLimiter('k', { algorithm: 'token-bucket', limit: 1, windowMs: 600_000 }).consume('a'),
  },
  {
    ...increment,
    opcode: 'RSRV',
    parts: { payload: b.reservationOf(0) },
    send: (kv) => kv.rateLimiter('k', { limit: 1, windowMs: 600_000 }).reserve('a'),
  },
  {
    ...keyWrite,
    opcode: 'GETL',
    parts: {},
    rights: ['read'],
    send: (kv) => Promise.race([kv.put('k', '2'), kv.get('k')]),
  },
  {
    ...keyWrite,
    opcode: 'MGTL',
    parts: { payload: b.operationsPayload([[4, 'k']]) },
    rights: ['read'],
    send: (kv) => Promise.race([kv.put('k', '2'), kv.atomic([{ get: 'k' }])]),
  },
  { ...lockOnly, opcode: 'LCKK', rights: ['lock'], send: (kv) => kv.lock('another') },
  { ...lockOnly, opcode: 'ULKK', rights: [], send: (_, lock) => lock.release({ confirm: true }) },
  {
    ...keyWrite,
    opcode: 'ULKK',
    variant: ' with a value',
    parts: { ...value, flags: b.STORE },
    send: (_, lock) => lock.release({ value: '2' }),
  },
];

test("every write request type in the protocol's table of operations has a test case in this file", (t) => {
  const writes = operations.filter(({ entryKind }) => entryKind !== null).map(({ name }) => name);
  t.deepEqual([...new Set(WRITES.map(({ opcode }) => opcode))].sort(), writes.sort());
});

for (const { opcode, variant = '', parts, rights, waitsForStore, send } of WRITES) {
  const name = `${opcode}${variant}`;
  const body = (attachment: bigint): Buffer =>
    b.write({ attachment, sequence: 1, lowestUnanswered: 1, key: 'k', ...parts });

  test.serial(`the ${name} request requires exactly the permissions [${rights}]`, async (t) => {
    const all: Right[] = ['read', 'write', 'lock', 'admin'];
    const granting = (granted: readonly Right[]) => Object.fromEntries(granted.map((right) => [right, ['k']]));
    const users = join(folderFor(t), 'users.json');
    const lacking = all.map((right) => ({ name: right, ...granting(all.filter((other) => other !== right)) }));
    writeFileSync(users, usersText([{ name: 'exact', ...granting(rights) }, ...lacking]), { mode: 0o600 });
    const { address } = await readyNode(t, { users, secret: 's', partitions: 1 });
    const codeFor = async (user: string): Promise<string | undefined> => {
      const client = await rawUser(address, user);
      t.teardown(() => client.destroy());
      return codeIn(await client.request(opcode, 1, body(0n)));
    };
    // The request names no session, which the primary notices only after the permission check.
    t.is(await codeFor('exact'), 'KV_NO_SESSION');
    for (const right of all)
      t.is(await codeFor(right), rights.includes(right) ? 'KV_FORBIDDEN' : 'KV_NO_SESSION', right);
  });

  scenario(
    `while a write-through store is down, a ${name} request ${waitsForStore ? 'gets no reply until the store is back' : 'still gets a reply'}`,
    { stores: THROUGH },
    async (t, c) => {
      await c.client.put('k', '1');
      const lock = await c.client.lock('k');
      await c.stored();
      const mend = c.suffer('down');
      const reply = send(c.client, lock);
      t.is(await c.waits(reply), waitsForStore);
      mend();
      await reply;
    },
  );
}

test('each type of replication log entry has a unique number and a single payload layout', (t) => {
  const kinds = [...Object.values(WriteKind), ...Object.values(EntryKind)];
  t.is(new Set(kinds).size, kinds.length);
  for (const kind of Object.values(WriteKind)) t.not(operationOfEntry(kind), null);
  for (const { entryKind, payload, keys, flags, writesKey, memory } of operations) {
    if (entryKind !== null) t.like(operationOfEntry(entryKind), { payload, keys, flags, writesKey, memory });
  }
});

test.serial('a node has a handler for every request in the operation table', async (t) => {
  const client = await RawClient.login((await readyNode(t)).address);
  t.teardown(() => client.destroy());
  t.is(codeIn(await client.request('NONE', 1)), 'KV_UNKNOWN_OPCODE');
  for (const [index, { name, reply }] of operations.entries()) {
    if (reply === null) continue;
    const frame = await client.request(name, 2 + index);
    t.not(frame.opcode === 'FAIL' && codeIn(frame), 'KV_UNKNOWN_OPCODE', name);
  }
});

/**
 * Checks that a node treats the second key of every multi-key request as it treats the first. A new row with `keys` in
 * the operation table fails the first test until it has a case here.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { KeyTable } from '../../src/keyspace/key-table.ts';
import { keyHashOf, writtenHashesOf } from '../../src/node/durable/held-replies.ts';
import { bytesAddedBy } from '../../src/node/partition/admission.ts';
import { AtomicKind } from '../../src/protocol/atomic-codec.ts';
import type { OperationRow } from '../../src/protocol/operation-row.ts';
import { operations } from '../../src/protocol/operations.ts';
import { PutMode } from '../../src/protocol/put-rows-codec.ts';
import { Payload } from '../../src/protocol/write.ts';
import * as b from '../helpers/bodies.ts';
import { decodeOne } from '../helpers/decode.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import type { RawFrame } from '../helpers/raw-client.ts';
import { codeIn, partitionOf, revisionIn } from '../helpers/raw-session.ts';
import { type ScriptedConnection, ScriptedNode } from '../helpers/scripted-node.ts';
import { rawUser, usersText } from '../helpers/users.ts';

const PARTITIONS = 4;
const FIRST = '{a}first';
const SECOND = '{a}second';
const ELSEWHERE = '{b}second';

interface Case {
  /** Returns a payload whose outcome depends on whether `second` exists. */
  reading(second: string): Buffer;
  /** Returns a payload that writes `second`. Null if the request cannot write. */
  readonly writing: ((second: string) => Buffer) | null;
  readonly crossPartitionCode: string;
  /** Set if the request may write every key that it reads. */
  readonly writesAll?: true;
}

const put = (key: string): b.OperationParts => [AtomicKind.put, key, Buffer.concat([b.u48(0), Buffer.from('new')])];
const rows = (second: string): b.RowParts[] => [FIRST, second].map((key) => [key, 'new']);

const MULTI_GET: Case = {
  reading: (second) =>
    b.operationsPayload([
      [AtomicKind.get, FIRST],
      [AtomicKind.checkExists, second],
    ]),
  writing: null,
  crossPartitionCode: 'KV_CROSS_PARTITION',
};

const CASES: Readonly<Record<string, Case>> = {
  PUTS: {
    reading: (second) => b.rowsPayload(rows(second), PutMode.ifAbsent),
    writing: (second) => b.rowsPayload(rows(second), PutMode.overwrite),
    crossPartitionCode: 'KV_BAD_REQUEST',
  },
  ATOM: {
    reading: (second) => b.operationsPayload([put(FIRST), [AtomicKind.checkExists, second]]),
    writing: (second) => b.operationsPayload([put(FIRST), put(second)]),
    crossPartitionCode: 'KV_CROSS_PARTITION',
  },
  RSRV: {
    reading: (second) => b.reservationOf(0, {}, [second, `${FIRST}%w`, `${FIRST}%r`]),
    writing: (second) => b.reservationOf(0, {}, [`${FIRST}%b`, FIRST, second]),
    crossPartitionCode: 'KV_CROSS_PARTITION',
    writesAll: true,
  },
  MGET: MULTI_GET,
  MGTL: MULTI_GET,
};

function bodyOf(row: OperationRow, payload: Buffer, attachment = 0n, sequence = 1): Buffer {
  if (row.payload === null) return Buffer.concat([b.getk(FIRST), payload]);
  return b.write({ attachment, sequence, key: FIRST, payload });
}

function frameIn(bytes: Buffer): RawFrame {
  const frame = decodeOne(bytes);
  return { ...frame, body: Buffer.from(frame.body) };
}

/** A session on a node whose clock stands still, and on which the first key exists. */
class Session {
  readonly node: ScriptedNode = new ScriptedNode({ partitions: PARTITIONS });
  readonly #connection: ScriptedConnection = this.node.connect();
  readonly #attachment: bigint;
  #sequence = 0;

  constructor() {
    this.#connection.send(b.frame('HELO', 0, b.hello()));
    const attach = b.attach({ partition: partitionOf(FIRST, PARTITIONS), session: Buffer.alloc(16, 7) });
    this.#attachment = revisionIn(this.#request('ATCH', attach));
    this.write('PUTK', { key: FIRST, payload: 'first' });
  }

  #request(opcode: string, body: Buffer): RawFrame {
    return frameIn(this.#connection.send(b.frame(opcode, 1, body)));
  }

  #bodyOf(parts: Partial<b.WriteParts>): Buffer {
    return b.write({ attachment: this.#attachment, sequence: ++this.#sequence, key: SECOND, ...parts });
  }

  write(opcode: string, parts: Partial<b.WriteParts>): RawFrame {
    return this.#request(opcode, this.#bodyOf(parts));
  }

  /** Sends a multi-key request, and returns its error code, or its reply without the revision and the first key's value. */
  outcomeOf(row: OperationRow, payload: Buffer): string {
    const reply = this.#request(row.name, bodyOf(row, payload, this.#attachment, ++this.#sequence));
    return reply.opcode === 'FAIL'
      ? codeIn(reply)
      : `${reply.body[0]} ${reply.body.toString('hex', 9)} ${this.stored(FIRST)}`;
  }

  /** Returns the value in the node's memory, even if it has expired. */
  stored(key: string): string | null {
    const keys = this.node.node.context.primaries[partitionOf(key, PARTITIONS)]?.state.keys;
    const slot = keys?.find(Buffer.from(key), 0, key.length) ?? -1;
    if (keys === undefined || slot < 0) return null;
    const value = Buffer.alloc(keys.valueLength(slot));
    keys.copyValue(slot, value, 0);
    return value.toString();
  }

  withValue(ttlMs = 0): this {
    this.write('PUTK', { payload: 'old', span: ttlMs });
    return this;
  }

  withEphemeralValue(): this {
    this.#connection.send(b.frame('LCKK', 1, this.#bodyOf({})));
    this.node.advance(500); // The first lock waits until the cluster map records the session's lease.
    const fence = b.fence(revisionIn(frameIn(this.#connection.received())));
    const operation = b.operationsPayload([[AtomicKind.putEphemeral, SECOND, Buffer.from('old')]]);
    this.write('ATOM', { flags: b.FENCED, payload: Buffer.concat([operation, fence]) });
    return this;
  }
}

const multiKeyRows = operations.filter(({ keys }) => keys !== null);

test('every multi-key request type has a test case in this file', (t) => {
  t.deepEqual(Object.keys(CASES).sort(), multiKeyRows.map(({ name }) => name).sort());
  for (const { name, writesKey } of multiKeyRows) t.is(CASES[name]?.writing === null, writesKey === 'never', name);
});

test("in the protocol's table of operations, a write has a function that lists its keys if and only if it is a multi-key write", (t) => {
  for (const { name, payload, keys } of operations)
    if (payload !== null) t.is(keys !== null, payload === Payload.keys, name);
});

for (const row of multiKeyRows) {
  const { name } = row;
  const found = CASES[name];
  if (found === undefined) continue;
  const { reading, writing, crossPartitionCode, writesAll } = found;

  test.serial(
    `a multi-key ${name} request is rejected if the user lacks a permission for its second key`,
    async (t) => {
      const users = join(folderFor(t), 'users.json');
      const both = [FIRST, SECOND];
      const entries = [
        { name: 'all', read: both, write: both },
        { name: 'no-read', read: [FIRST], write: both },
        { name: 'no-write', read: both, write: [FIRST] },
      ];
      writeFileSync(users, usersText(entries), { mode: 0o600 });
      const { address } = await readyNode(t, { users, secret: 's', partitions: 1 });
      const codeFor = async (user: string, payload: Buffer): Promise<string> => {
        const client = await rawUser(address, user);
        t.teardown(() => client.destroy());
        return codeIn(await client.request(name, 1, bodyOf(row, payload)));
      };
      // A write names no session, which the primary notices only after the permission check.
      const admitted = row.payload === null ? 'MGOT' : 'KV_NO_SESSION';
      t.is(await codeFor('all', reading(SECOND)), admitted);
      t.is(await codeFor('no-read', reading(SECOND)), 'KV_FORBIDDEN');
      if (writing === null) return;
      t.is(await codeFor('all', writing(SECOND)), admitted);
      t.is(await codeFor('no-write', writing(SECOND)), 'KV_FORBIDDEN');
    },
  );

  test(`a multi-key ${name} request is rejected if its keys are in different partitions`, (t) => {
    t.not(partitionOf(ELSEWHERE, PARTITIONS), partitionOf(FIRST, PARTITIONS));
    const session = new Session();
    for (const payloadOf of writing === null ? [reading] : [reading, writing])
      t.is(session.outcomeOf(row, payloadOf(ELSEWHERE)), crossPartitionCode);
    t.is(session.stored(FIRST), 'first');
  });

  test(`when the second key of a multi-key ${name} request has expired but is still in memory, the request treats that key as absent`, (t) => {
    const session = new Session().withValue(1);
    session.node.advance(1);
    t.is(session.stored(SECOND), 'old');
    const outcome = session.outcomeOf(row, reading(SECOND));
    t.is(outcome, new Session().outcomeOf(row, reading(SECOND)));
    t.not(outcome, new Session().withValue().outcomeOf(row, reading(SECOND)));
  });

  test(`when the second key of a multi-key ${name} request is ephemeral (deleted with its lock), the request ${writesAll ? 'is rejected' : 'can read it'} and leaves it unchanged`, (t) => {
    const session = new Session().withEphemeralValue();
    const expected = writesAll ? 'KV_FENCED' : new Session().withValue().outcomeOf(row, reading(SECOND));
    t.is(session.outcomeOf(row, reading(SECOND)), expected);
    t.is(session.stored(SECOND), 'old');
  });

  if (writing === null) continue;

  test(`a multi-key ${name} request writes none of its keys if the second key that it would overwrite is ephemeral (deleted with its lock)`, (t) => {
    const [persistent, ephemeral] = [new Session().withValue(), new Session().withEphemeralValue()];
    t.not(ephemeral.outcomeOf(row, writing(SECOND)), persistent.outcomeOf(row, writing(SECOND)));
    t.not(persistent.stored(SECOND), 'old');
    t.deepEqual([ephemeral.stored(FIRST), ephemeral.stored(SECOND)], ['first', 'old']);
  });

  test(`a node includes the second key of a multi-key ${name} request when it estimates the request's memory use and lists the keys that it writes`, (t) => {
    const long = SECOND.padEnd(2000, 'x');
    const [short, body] = [bodyOf(row, writing(SECOND)), bodyOf(row, writing(long))];
    const table = new KeyTable(new Arena());
    t.true(bytesAddedBy(row, table, body, 0, body.length) > bytesAddedBy(row, table, short, 0, short.length) + 1900);
    const hashes = writtenHashesOf(row.entryKind as number, body, 0, body.length) as readonly number[];
    t.true(hashes.includes(keyHashOf(Buffer.from(long), 0, long.length)));
  });
}

/** How a node handles ATOM and MGTL requests that name several predecessors (R29, R30). */
import { AtomicKind } from '../../../src/protocol/atomic-codec.ts';
import { DoneOutcome } from '../../../src/protocol/client-codec.ts';
import { setFurtherPredecessor, setPredecessor, WriteFlag } from '../../../src/protocol/write.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import * as bodies from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { ScriptedConnection } from '../../helpers/scripted-node.ts';
import { nodeOf } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const CHECK = bodies.operationsPayload([[AtomicKind.checkExists, 'key']]);
const APPLIED = `DONE ${DoneOutcome.applied}`;
const EARLY = `DONE ${DoneOutcome.early}`;
const READ = `MGOT ${DoneOutcome.applied}`;

/** Attaches a session through `seat`, and makes its writes 1 and 2. */
async function attach(c: StoredCluster, seat: Seat) {
  const connection = new ScriptedConnection(nodeOf(seat), () => undefined);
  const request = async (opcode: string, body: Buffer): Promise<ReturnType<typeof decodeOne>> => {
    const immediate = connection.send(bodies.frame(opcode, 0, body));
    await c.sleep(50);
    return decodeOne(Buffer.concat([immediate, connection.received()]));
  };
  await request('HELO', bodies.hello({ owner: bodies.OWNER }));
  const session = Buffer.concat([bodies.OWNER, Buffer.alloc(8, 7)]);
  const attached = await request('ATCH', bodies.attach({ partition: 0, session }));
  const head = { attachment: Buffer.from(attached.body).readBigUInt64BE(1), lowestUnanswered: 1, key: 'key' };
  for (const sequence of [1, 2]) await request('PUTK', bodies.write({ ...head, sequence, payload: 'value' }));
  /** Returns the opcode and outcome of the reply. A predecessor of null leaves its field empty. */
  const send = async (opcode: string, sequence: number, [first, ...further]: (number | null)[]): Promise<string> => {
    const body = bodies.write({ ...head, sequence, payload: CHECK, flags: first ? WriteFlag.follows : 0 });
    if (first) setPredecessor(body, 0, first);
    for (const [index, one] of further.entries()) setFurtherPredecessor(body, 0, index, one ?? sequence);
    const reply = await request(opcode, body);
    return `${reply.opcode} ${reply.body[0]}`;
  };
  return { connection, head, send };
}

scenario('a transaction with several predecessors is forwarded to the primary', {}, async (t, c) => {
  const { send } = await attach(c, c.backups[0]);
  t.is(await send('ATOM', 10, [1, 2]), APPLIED);
  t.is(await send('ATOM', 11, [1, 3]), EARLY);
  t.is(await send('ATOM', 11, [2]), APPLIED);
});

for (const [opcode, accepted] of Object.entries({ ATOM: APPLIED, MGTL: READ }))
  scenario(`${opcode} waits for each predecessor, even in an irregular list`, {}, async (t, c) => {
    const { send } = await attach(c, c.primary);
    const complete = [1, 2, 1, 2, 1, 2];
    for (const index of complete.keys()) t.is(await send(opcode, 10, complete.with(index, 3)), EARLY);
    t.is(await send(opcode, 10, [10, 1]), EARLY, 'its own predecessor');
    t.is(await send(opcode, 10, complete), accepted, 'duplicates');
    t.is(await send(opcode, 11, [1, 11 - 0xffff]), accepted, 'before the window');
    t.is(await send(opcode, 12, [1, null, 3, 3, 3, 3]), accepted, 'after the end of the list');
    t.is(await send(opcode, 13, [null, 3, 3, 3, 3, 3]), accepted, 'without the flag');
    c.kill([c.primary]);
    t.like(await c.client.getEntry('key'), { value: 'value', ttlMs: null });
  });

scenario('a large MGTL is declined while the backlog would reject a large transaction', {}, async (t, c) => {
  const { connection, head } = await attach(c, c.primary);
  const payload = bodies.operationsPayload(new Array(10).fill([AtomicKind.checkValue, 'key', Buffer.alloc(60_000)]));
  const primary = nodeOf(c.primary).context.primaries[0];
  c.cutOff(c.primary);
  for (let sequence = 3; sequence < 9; sequence += 1) {
    connection.send(
      bodies.frame('MGTL', sequence, bodies.write({ ...head, sequence, payload, flags: WriteFlag.onlyAttempt })),
    );
    await c.sleep(5);
  }
  t.is(primary && primary.log.next - primary.applied, 2);
});

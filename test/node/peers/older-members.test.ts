// While a member has protocol version 1, the log contains nothing that it could not read.
import test from 'ava';
import { defaultSettings } from '../../../src/node/settings.ts';
import { A, ClientWorld } from '../../client/support/world.ts';
import * as bodies from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';

const session = Buffer.alloc(16, 7);
const VERSION = 7;

test('a node rejects requests that need a newer protocol version than the cluster uses', (t) => {
  const own = { ...defaultSettings.own, protocolVersion: 1 };
  const connection = new ScriptedNode({ partitions: 1, own }).connect();
  connection.send(bodies.frame('HELO', 0, bodies.hello()));
  const attached = decodeOne(connection.send(bodies.frame('ATCH', 1, bodies.attach({ partition: 0, session }))));
  const attachment = Buffer.from(attached.body).readBigUInt64BE(1);
  const answer = (opcode: string, sequence: number, parts: Partial<bodies.WriteParts>): string | number => {
    const body = bodies.write({ attachment, sequence, lowestUnanswered: 1, key: 'k', ...parts });
    const reply = decodeOne(connection.send(bodies.frame(opcode, 2, body)));
    return reply.opcode === 'FAIL' ? Buffer.from(reply.body).readUInt16BE(0) : reply.opcode;
  };
  t.is(answer('INCR', 1, { payload: bodies.i64(1n) }), 'DONE');
  t.is(answer('INCR', 2, { payload: bodies.i64(1n), span: 1 }), VERSION);
  t.is(answer('TTLK', 2, { span: 1 }), VERSION);
  t.is(answer('INCR', 2, { payload: bodies.i64(1n) }), 'DONE');
});

test('`expire()` and `incr()` with a TTL fail in the client with KV_VERSION on protocol version 1', async (t) => {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  await world.attach(A, 'k');
  const refused = { code: 'KV_VERSION', message: /127\.0\.0\.1:6234 is too old.*upgrade.*'k'/ };
  await t.throwsAsync(world.client.expire('k', 1000), refused);
  await t.throwsAsync(world.client.incr('k', 1, { ttlMs: 1000 }), refused);
  t.deepEqual(world.end(A).asked(), []);
});

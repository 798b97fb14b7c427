// `getAndDelete` returns each value to exactly one caller despite concurrent calls, and reports an unknown outcome.
import test from 'ava';
import { type Client, KeyvalError, type RunningNode } from '../../../src/index.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';
import { A, type Asked, ClientWorld, type NodeEnd } from '../support/world.ts';

const file = new FileNode();
let node: RunningNode;
let kv: Client;

test.before(async () => {
  node = await file.node();
  kv = await file.client();
});

test('getAndDelete returns the value and removes the key', async (t) => {
  await kv.put('code', '1234');
  t.is(await kv.getAndDelete('code'), '1234');
  t.is(await kv.get('code'), null);
  t.is(await kv.getAndDelete('code'), null);
});

test('exactly one of many concurrent getAndDelete calls receives the value', async (t) => {
  const clients = [kv, await file.client(), await file.client()];
  for (let round = 0; round < 20; round += 1) {
    await kv.put('ticket', `${round}`);
    const callers = Array.from({ length: 12 }, (_, i) => (clients[i % 3] as Client).getAndDelete('ticket'));
    const got = (await Promise.all(callers)).filter((value) => value !== null);
    t.deepEqual(got, [`${round}`]);
  }
});

test('getAndDelete loses no value that is written concurrently', async (t) => {
  const taken: string[] = [];
  let writing = true;
  const takes = (async (): Promise<void> => {
    for (let last = false; !last;) {
      last = !writing;
      const value = await kv.getAndDelete('queue');
      if (value !== null) taken.push(value);
    }
  })();
  const other = await file.client();
  for (let at = 0; at < 200; at += 1) {
    while (!(await other.cas('queue', 0n, `${at}`)).ok);
  }
  writing = false;
  await takes;
  t.deepEqual(
    taken,
    Array.from({ length: 200 }, (_, i) => `${i}`),
  );
});

test('getAndDelete does not delete a value that the codec cannot decode', async (t) => {
  const json = await connect(node.address, { codec: 'json' });
  t.teardown(() => json.close());
  await kv.put('text', 'no json');
  await t.throwsAsync(json.getAndDelete('text'), { code: 'KV_USAGE' });
  t.is(await kv.get('text'), 'no json');
});

test('L9: getAndDelete with a stale fencing token fails with KV_FENCED, even for a missing key', async (t) => {
  const lock = await kv.lock('{job}');
  await kv.put('{job}.a', '1');
  const former = { key: '{job}', token: lock.token };
  t.is(await kv.getAndDelete('{job}.a', { fence: lock }), '1');
  t.is(await kv.getAndDelete('{job}.a', { fence: lock }), null);
  await kv.put('{job}.a', '2');
  await lock.release({ confirm: true });
  await t.throwsAsync(kv.getAndDelete('{job}.a', { fence: former }), { code: 'KV_FENCED' });
  await t.throwsAsync(kv.getAndDelete('{job}.none', { fence: former }), { code: 'KV_FENCED' });
  t.is(await kv.get('{job}.a'), '2');
});

const REVISION = (7n << 32n) + 9n;

function say(end: NodeEnd, { messageId }: Asked, revision: bigint): Promise<void> {
  return end.say(op.GOTK, messageId, 1, number(8, revision), number(6, 0), 'value');
}

test('R24: getAndDelete fails with KV_AMBIGUOUS if the reply to its delete never arrives', async (t) => {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  await world.attach(A, 'k');
  const taken = t.throwsAsync(world.client.getAndDelete('k'), { instanceOf: KeyvalError, code: 'KV_AMBIGUOUS' });
  await world.rest();
  const node = world.end(A);
  await say(node, node.only(), REVISION);
  const remove = node.only();
  t.is(remove.opcode, 'DELK');
  t.is(remove.body.readBigUInt64BE(27), REVISION, 'the delete is conditional on the revision that was read');
  world.unreachable.add(A);
  await node.break();
  for (let waited = 0; waited < 4000; waited += 100) await world.pass(100);
  await taken;
});

test('getAndDelete fails with KV_DEADLINE and deletes nothing if the key keeps changing', async (t) => {
  const world = await ClientWorld.connected({ version: 1, primaries: [0] });
  await world.attach(A, 'k');
  await world.pass(20); // The client checks deadlines every 50 ms.
  const taken = t.throwsAsync(world.client.getAndDelete('k', { timeoutMs: 1000 }), {
    code: 'KV_DEADLINE',
    message: /not deleted.*'k'/,
  });
  await world.rest();
  const node = world.end(A);
  await say(node, node.only(), REVISION);
  await world.pass(1010);
  await node.say(op.DONE, node.only().messageId, 0, number(8, REVISION + 1n));
  await taken;
  t.deepEqual(node.asked(), []);
});

import { once } from 'node:events';
import test from 'ava';
import { LentValues } from '../../../src/node/connection/lent-values.ts';
import { ManualTime } from '../../../tools/fuzz/world/manual-time.ts';
import { Wire } from '../../../tools/hostile/wire.ts';
import { until } from '../../../tools/until.ts';
import { frame, getk } from '../../helpers/bodies.ts';
import { readyNode } from '../../helpers/node.ts';

test('a slow reader is disconnected when unsent replies keep too many overwritten values in memory', (t) => {
  const time = new ManualTime();
  const lent = new LentValues(time, { bufferBytesMax: 10, budget: null });
  const [old, shared] = [new Uint8Array(8), new Uint8Array(8)];
  const stored = new Set([old, shared]);
  const cut = new Set<number>();
  for (const [reader, value] of [old, shared, shared].entries())
    void lent.lend(
      { value, isStored: () => stored.has(value), cutOff: () => cut.add(reader) },
      new Promise(() => undefined),
    );
  stored.delete(shared);
  time.advance(5000);
  t.is(cut.size, 0);
  stored.clear();
  time.advance(5000);
  t.deepEqual([...cut], [0]);
});

test('when a client is slow to read a reply whose value has since been overwritten, the node waits 2 seconds before disconnecting it to free memory', (t) => {
  const time = new ManualTime();
  let cuts = 0;
  const loan = { value: new Uint8Array(11), isStored: () => false, cutOff: () => cuts++ };
  void new LentValues(time, { bufferBytesMax: 10, budget: null }).lend(loan, new Promise(() => undefined));
  time.advance(2000);
  t.is(cuts, 0);
  time.advance(250);
  t.is(cuts, 1);
});

test('when five clients stop reading 60 MiB values that are then deleted, the node disconnects only the first client to free memory', async (t) => {
  const node = await readyNode(t);
  await using kv = await node.client<Buffer>({ codec: 'buffer', timeoutMs: 60_000 });
  const value = Buffer.alloc(60 * 2 ** 20);
  const keys = ['slow1', 'slow2', 'slow3', 'slow4', 'slow5'];
  for (const key of keys) await kv.put(key, value);
  for (const name of keys) {
    const { wire } = await Wire.login(node.address, { name });
    t.teardown(() => wire.destroy());
    wire.send(frame('GETK', 1, getk(name)));
    await once(wire.socket, 'data');
    wire.socket.pause();
  }
  for (const key of keys) await kv.delete(key);
  const readers = async () =>
    (await kv.connections())
      .flatMap(({ connections }) => connections.map(({ name }) => name))
      .filter((name) => keys.includes(name));
  await until(async () => (await readers()).length < keys.length);
  t.deepEqual((await readers()).sort(), keys.slice(1));
});

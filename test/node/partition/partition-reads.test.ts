/** In-process reads, and reads that return only the length of a value. */
import test from 'ava';
import { NOT_NOW } from '../../../src/node/partition/partition-reads.ts';
import { bytes16, PLENTY_MS, u8, u32 } from '../../helpers/bodies.ts';
import { readyNode } from '../../helpers/node.ts';
import { RawClient } from '../../helpers/raw-client.ts';
import { Planes } from '../support/planes.ts';

const KEY = Buffer.from('key');

const obstacles: Record<string, (planes: Planes) => unknown> = {
  'R12: the read lease has expired': (planes) => Object.assign(planes, { nowMs: planes.nowMs + 60_000 }),
  'R10: reads are strict': (planes) => Object.assign(planes.node(0).context.settings, { reads: 'strict' }),
  'R23: the key has expired': ({ primary }) => primary.state.keys.putLarge(KEY, 0, 3, KEY, 1, 2, primary.logTimeMs()),
};

for (const [name, bringAbout] of Object.entries(obstacles)) {
  test(`${name}, so a client that runs in the node's own process cannot read the key synchronously from memory`, (t) => {
    const planes = new Planes(3, 2);
    const { reads, state } = planes.primary;
    t.is(reads.slotNow(KEY), -1);
    const slot = state.keys.putLarge(KEY, 0, 3, KEY, 1, 1, 0);
    t.is(reads.slotNow(KEY), slot);
    bringAbout(planes);
    t.is(reads.slotNow(KEY), NOT_NOW);
  });
}

test('a read (GETK) can ask the node to return the length of a value instead of the value itself, either always or only above 64 KiB', async (t) => {
  const node = await readyNode(t);
  await using client = await node.client();
  const raw = await RawClient.login(node.address);
  t.teardown(() => raw.destroy());
  const cases = [
    { size: 65_537, asked: 64, flags: 9, rest: u32(65_537) },
    { size: 65_536, asked: 64, flags: 1, rest: Buffer.alloc(65_536, 'v') },
    { size: 1, asked: 128, flags: 9, rest: u32(1) },
    { size: 65_537, asked: 128 + 48, flags: 13, rest: Buffer.concat([u32(0), u32(65_537)]) },
  ];
  for (const { size, asked, flags, rest } of cases) {
    const revision = await client.put(KEY, 'v'.repeat(size));
    // All requests use one message ID, so a stray chunk would be mistaken for the next reply.
    const { body } = await raw.request('GETK', 1, Buffer.concat([u32(PLENTY_MS), u8(asked), bytes16(KEY)]));
    t.deepEqual([body[0], body.readBigUInt64BE(1), body.subarray(15)], [flags, revision, rest]);
  }
});

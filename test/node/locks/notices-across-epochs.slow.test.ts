/** Tests that a primary retains the subscriptions of lock holders when it starts another epoch (L7). */
import test from 'ava';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';

test('a lock emits `wanted` after a restore has raised the epoch of its primary', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  await using holder = await connect(address);
  await using waiter = await connect(address);
  const held = await holder.lock('job');
  held.on('wanted', () => void held.release());
  await holder.get('job');
  const epoch = await waiter.admin().raiseEpochs(Number(held.token >> 32n));
  await using next = await waiter.lock('job', { waitMs: 15_000 });
  t.true(next.token >> 32n >= BigInt(epoch));
});

/** The in-process clients of a node. */
import test from 'ava';
import { readyNode } from '../helpers/node.ts';

test('an election over gossip (vine.election) reaches its quorum even if the node caps lock leases (--max-lease) at 9 s', async (t) => {
  const { vine } = await readyNode(t, { maxLeaseMs: 9000 });
  const told = await new Promise((resolve) => {
    vine.on('quorum', resolve).on('error', resolve).election({ topic: 'go', total: 1 }).vote('go', true);
  });
  t.is(told, 'go');
});

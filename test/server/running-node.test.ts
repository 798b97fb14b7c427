/** The in-process clients of a node. */
import test from 'ava';
import { readyNode } from '../helpers/node.ts';

test('a vote held over gossip (vine.election) reaches its quorum even if --max-lease is below the default lease', async (t) => {
  const { vine } = await readyNode(t, { maxLeaseMs: 9000 });
  const told = await new Promise((resolve) => {
    vine.on('quorum', resolve).on('error', resolve).election({ topic: 'go', total: 1 }).vote('go', true);
  });
  t.is(told, 'go');
});

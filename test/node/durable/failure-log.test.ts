// The log events `store fails` and `store works again` follow the state of the store, and their number is bounded.
import { SHARED_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const ONE_NODE = { store: SHARED_BEHIND, nodes: 1 };

function eventsOf(c: StoredCluster): string[] {
  return c.sim.world.trace.lines.flatMap((line) => /store (fails|works again)/.exec(line)?.[1] ?? []);
}

async function writeAndWait(c: StoredCluster): Promise<void> {
  await c.client.incr('n');
  await c.sleep(2000);
}

scenario('a second outage within a minute is logged, and so is its end', ONE_NODE, async (t, c) => {
  for (let outage = 0; outage < 2; outage += 1) {
    const mend = c.suffer('down');
    await writeAndWait(c);
    mend();
    await c.stored();
  }
  t.deepEqual(eventsOf(c), ['fails', 'works again', 'fails', 'works again']);
});

scenario('a failure of another kind within a minute is logged, but a repeated one is not', ONE_NODE, async (t, c) => {
  const mend = c.suffer('down');
  await writeAndWait(c);
  c.suffer('read-only');
  mend();
  await c.sleep(30_000);
  t.deepEqual(
    c.logged('store fails').map(({ message }) => /read-only/.test(`${message}`)),
    [false, true],
  );
});

scenario('a flapping store logs five failures per minute, and no recovery while it fails', ONE_NODE, async (t, c) => {
  for (let outage = 0; outage < 8; outage += 1) {
    const mend = c.suffer('down');
    await writeAndWait(c);
    t.is(eventsOf(c).at(-1), 'fails');
    mend();
    await c.stored();
  }
  t.is(c.logged('store fails').length, 5);
  await c.sleep(70_000);
  t.is(eventsOf(c).at(-1), 'works again');
});

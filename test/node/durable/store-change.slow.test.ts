/** S25: readiness during a rolling change of the store. */
import { BEHIND, scenario } from '../support/stored-cluster.ts';

for (const choice of BEHIND) {
  scenario(
    `S25: keys survive a shutdown right after a rolling restart has enabled a ${choice.kind} store`,
    {},
    async (t, c) => {
      await c.client.put('a', 'kept');
      for (const seat of c.seats) {
        t.is(c.map.store, undefined, 'earlier nodes become ready although the store is not active');
        await c.stop([seat]);
        seat.store.choice = choice;
        // The store opens later than the node gets its partitions back.
        void c.sleep(2000).then(c.suffer('stalled', [seat]));
        await c.start([seat]);
      }
      t.like(c.map.store, choice);
      await c.stop();
      await c.start();
      t.deepEqual(await c.content(), { a: 'kept' });
    },
  );
}

/** `admin().transfer` on a simulated cluster. All times are simulated. */
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

scenario('locate names a restarted node as soon as a transfer to it resolves', ROUND_TRIP_10_MS, async (t, c) => {
  const seat = c.primary;
  await c.stop([seat]);
  await c.start([seat]);
  await c.client.put('a', '');
  await c.client.admin().transfer(0, seat.address);
  t.is((await c.client.locate('a')).primary, seat.address);
});

scenario('a transfer to a new preferred primary does not wait for the commander', ROUND_TRIP_10_MS, async (t, c) => {
  for (const { address } of c.backups) {
    await c.client.put('a', ''); // A new primary can hand over only once it serves.
    t.false(await c.waits(c.client.admin().transfer(0, address)));
    t.is((await c.client.locate('a')).primary, address);
  }
});

scenario('a transfer that has started resolves even if it cannot be committed yet', {}, async (t, c) => {
  const [target] = c.backups;
  await c.client.put('a', '');
  for (const seat of c.backups) c.cutOff(seat);
  t.like(await c.client.admin().transfer(0, target.address), { to: target.address });
});

/** A node pauses its store's merges only while it is loading partitions (S38). */
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const SETUP = { store: LOCAL_BEHIND, partitions: 4 };
const conditions = new Map<unknown, () => boolean>();
const isPaused = ({ node }: Seat): boolean => conditions.get(node?.context.ports.store)?.() === true;

/** Stores keys and kills `seats`. Simulated stores have no log, so later ones only record when they would pause. */
async function fillAndKill(c: StoredCluster, seats: readonly Seat[] = c.seats): Promise<void> {
  Object.getPrototypeOf(c.primary.node?.context.ports.store).pauseMergesWhile = function (isLoading: () => boolean) {
    conditions.set(this, isLoading);
  };
  await Promise.all(Array.from({ length: 40 }, (_, index) => c.client.put(`k${index}`, 'v')));
  await c.stored();
  c.kill(seats);
}

/** Starts nodes with slow stores, and waits until each has paused its merges. */
async function startLoading(c: StoredCluster, seats: readonly Seat[] = c.seats): Promise<void> {
  const heal = c.suffer('slow', seats);
  c.boot(seats);
  await Promise.all(seats.map((seat) => c.until(() => isPaused(seat))));
  heal();
}

/** Returns true if any node pauses its merges within five seconds, during which every store call is slow. */
async function pausesAgain(c: StoredCluster): Promise<boolean> {
  c.suffer('slow');
  for (let waitedMs = 0; waitedMs < 5000; waitedMs += 20) {
    if (c.seats.some(isPaused)) return true;
    await c.sleep(20);
  }
  return false;
}

scenario('S38: three restarted nodes pause their merges until they have loaded their keys', SETUP, async (t, c) => {
  await fillAndKill(c);
  await startLoading(c);
  await c.served();
  await c.client.put('k0', 'changed');
  t.false(await pausesAgain(c));
});

scenario('S38: a node that restarts as a backup resumes its merges', { store: LOCAL_BEHIND }, async (t, c) => {
  const [seat] = c.backups;
  await fillAndKill(c, [seat]);
  await startLoading(c, [seat]);
  await c.served();
  await c.client.put('k0', 'changed');
  t.false(await pausesAgain(c));
});

scenario('S38: a node without a quorum resumes its merges once it has read its store', SETUP, async (t, c) => {
  await fillAndKill(c);
  await startLoading(c, c.seats.slice(0, 1));
  await c.untilLogged('finished reading the store');
  t.false(await pausesAgain(c));
});

scenario('S38: a load that keeps failing does not pause the merges', { ...SETUP, nodes: 1 }, async (t, c) => {
  await fillAndKill(c);
  await startLoading(c);
  c.suffer('down');
  await c.untilLogged('store fails');
  t.false(await pausesAgain(c));
});

scenario('S38: merges resume when reading is cancelled and leaves nothing to load', SETUP, async (t, c) => {
  const { primary } = c;
  await fillAndKill(c);
  await startLoading(c, [primary]);
  primary.node?.dataPlane.durability.baseCopies?.discardAll();
  t.false(await pausesAgain(c));
});

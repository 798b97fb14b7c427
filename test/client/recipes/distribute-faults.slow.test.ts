/** `distribute` under random faults and changes. Add seeds for a longer campaign. */
import { Prng } from '../../../src/base/prng.ts';
import { LOCAL_BEHIND, scenario } from '../../node/support/stored-cluster.ts';
import { Fleet, LEASE_MS, NETWORK, range, type Worker } from './support/fleet.ts';

for (const seed of [1, 2])
  scenario(
    `after random faults, joins, leaves and new lists, each item has one owner and the shares are even (seed ${seed})`,
    { seed, network: NETWORK, store: LOCAL_BEHIND, isObserved: false },
    async (t, c) => {
      const random = new Prng(seed);
      const below = (limit: number): number => random.u32() % limit;
      const pick = <T>(values: readonly T[]): T => values[below(values.length)] as T;
      const fleet = new Fleet(t, c);
      const sources = new Map<Worker, WritableStreamDefaultWriter<number[]>>();
      let items = range(0, 20);
      const join = (): void => {
        const { readable, writable } = new TransformStream<number[], number[]>();
        const writer = writable.getWriter();
        sources.set(fleet.add(readable), writer);
        writer.write(items).catch(() => undefined);
      };
      const leave = (): Worker => {
        if (sources.size < 3) join();
        const worker = pick([...sources.keys()]);
        sources.delete(worker);
        return worker;
      };
      const endLater = (end: () => unknown): Promise<unknown> => c.sleep(below(2 * LEASE_MS)).then(end);
      const changes = [
        join,
        join,
        () => leave().stop.abort(),
        () => void leave().client.close(),
        () => {
          const worker = leave();
          worker.process.crash(true);
          fleet.workers.delete(worker);
        },
        () => {
          const { process } = pick([...sources.keys()]);
          process.pause();
          void endLater(() => process.resume());
        },
        () => {
          items = range(below(10), 10 + below(20));
          for (const writer of sources.values())
            void c.sleep(below(500)).then(() => writer.write(items).catch(() => undefined));
        },
      ];
      const faults = [
        () => endLater(c.cutOff(c.primary)),
        () => Promise.all(c.backups.map((seat) => endLater(c.cutOff(seat)))),
        () => c.stop([c.primary]),
        () => c.kill([c.primary]),
        () => c.kill(),
      ];
      join();
      for (const _ of range(0, 3)) {
        const fault = c.sleep(below(3000)).then<unknown>(pick(faults));
        for (const _ of range(0, 10)) await c.sleep(below(pick([20, 300, 1500]))).then(pick(changes));
        await fault;
        await c.start();
        await c.sleep(22_000);
        const owned = [...sources.keys()].flatMap(({ owned }) => [...owned.keys()]);
        t.deepEqual([owned.toSorted(), fleet.workers.size], [items.toSorted(), sources.size]);
        fleet.assertEven(items.length);
        t.is(await fleet.startsWithin(), 0);
      }
    },
  );

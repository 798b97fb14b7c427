/**
 * `npm run bench -- scale`: measures three servers of keyval, Redis and etcd with many keys, locks or clients, and with
 * a tenth as many. The systems run one after the other. Memory is the growth of the resident size of the server that
 * grew most, and CPU time is that of all three servers.
 *
 * The run fails if keyval loses a lock, or if ten times the size costs it more than twelve times as much.
 */
import { tmpdir } from 'node:os';
import { isEtcdInstalled } from '../../etcd.ts';
import { currentMachine, digits, machineText, table } from '../../figures.ts';
import { decimal, integer, runTool, someOf, text, usage } from '../../options.ts';
import { isRedisInstalled } from '../../redis.ts';
import type { Figures } from '../store/comparison.ts';
import { DataSet } from '../store/data-set.ts';
import { prepareRun } from '../store/systems.ts';
import { EtcdSystem } from './etcd.ts';
import { KeyvalSystem } from './keyval.ts';
import { faultsOf, measureHolders, measureKeys } from './measure.ts';
import { RedisSystem } from './redis.ts';
import type { Place, System, SystemName } from './system.ts';

const OPEN: Readonly<Record<SystemName, (place: Place) => Promise<System>>> = {
  keyval: KeyvalSystem.open,
  redis: RedisSystem.open,
  etcd: EtcdSystem.open,
};
const LOCK_HOLDERS = 10;

await runTool(
  {
    name: 'bench -- scale',
    about: 'Measures memory, pauses and recovery with many keys, locks and clients, beside Redis and etcd.',
    options: {
      groups: someOf('the measurements to run', ['keys', 'locks', 'clients'] as const),
      systems: someOf('the systems to measure', Object.keys(OPEN) as SystemName[]),
      keys: integer('the number of keys', 10_000_000, 10_000, 100_000_000),
      locks: integer(`the number of locks, which ${LOCK_HOLDERS} clients hold`, 100_000, 100, 5_000_000),
      clients: integer('the number of clients, each of which holds one lock', 5000, 10, 9000),
      seconds: decimal('how long the locks are held before and after the failover; their lease is 10 s', 15, 600),
      folder: text("where to create the servers' files", tmpdir()),
      port: integer('the first port to try', 26_960, 1, 65_000),
    },
  },
  async ({ groups, systems, seconds, port, folder: parentFolder, ...sizes }) => {
    if ((systems.includes('redis') && !isRedisInstalled()) || (systems.includes('etcd') && !isEtcdInstalled()))
      throw usage('Redis or etcd is missing; install redis-server and etcd-server, or pass --systems keyval');
    const folder = prepareRun(parentFolder);
    const holdMs = seconds * 1000;
    const measure = {
      keys: (system: System, size: number) => measureKeys(system, new DataSet(size, folder)),
      locks: (system: System, size: number) =>
        measureHolders(system, { clients: LOCK_HOLDERS, locksEach: Math.ceil(size / LOCK_HOLDERS), holdMs }),
      clients: (system: System, clients: number) => measureHolders(system, { clients, locksEach: 1, holdMs }),
    };
    console.log(machineText(currentMachine()));
    const faults: string[] = [];
    for (const group of groups) {
      const columns = new Map<string, Figures>();
      for (const name of systems) {
        const results: Figures[] = [];
        for (const size of [Math.floor(sizes[group] / 10), sizes[group]]) {
          process.stderr.write(`Measuring ${name} with ${size} ${group} …\n`);
          await using system = await OPEN[name]({ folder, port });
          results.push(await measure[group](system, size));
          columns.set(`${name}, ${size.toLocaleString('en')}`, results.at(-1) as Figures);
        }
        if (name === 'keyval') faults.push(...faultsOf(results).map((fault) => `${group}: FAILED: ${fault}`));
      }
      console.log(`\n${tableOf(group, columns)}`);
    }
    if (faults.length > 0) console.log(`\n${faults.join('\n')}`);
    return faults.length === 0 ? 0 : 1;
  },
);

function tableOf(group: string, columns: ReadonlyMap<string, Figures>): string {
  const results = [...columns.values()];
  const rows = [...new Set(results.flatMap(Object.keys))].map((row) => [
    row,
    ...results.map((figures) => cellOf(figures[row])),
  ]);
  return table([group, ...columns.keys()], rows);
}

function cellOf(figure: number | undefined): string {
  return figure === undefined || figure === 0 ? `${figure ?? ''}` : digits(figure);
}

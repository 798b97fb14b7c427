/**
 * Native and Redis clients transfer money between accounts in database 1, whose names have no hash tags, while the
 * nodes of a simulated cluster are killed. Every way to read all accounts must find the same sum.
 */
import { KeyvalError } from '../../src/errors.ts';
import type { Client } from '../../src/index.ts';
import type { Seat } from '../../src/testing/cluster/sim-cluster.ts';
import type { RespClient } from '../../tools/resp-client.ts';
import { ROUND_TRIP_10_MS } from '../node/support/conditions.ts';
import { EVERY_STORE, type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { pipelined } from '../redis/support/clients.ts';
import { SimGateway } from '../redis/support/simulated.ts';

const DATABASE = 'redis/{db1}/';
const ACCOUNTS = Array.from({ length: 200 }, (_, index) => `account:${index}`);
const BALANCE = '1000';
const SUM = ACCOUNTS.length * Number(BALANCE);

const sumOf = (balances: readonly unknown[]): number => balances.reduce((sum: number, one) => sum + Number(one), 0);

/** Runs the transfers and the readers, and records the sums that the readers find. */
class Bank {
  readonly sums = { backup: new Set<number>(), mirror: new Set<number>(), MGET: new Set<number>() };
  /** The number of successes of each activity. */
  readonly #counts = { transaction: 0, MULTI: 0, backup: 0, mirror: 0, MGET: 0 };
  readonly #cluster: StoredCluster;
  readonly #loops: Promise<void>[] = [];
  #transfers = 0;
  #isStopped = false;

  constructor(cluster: StoredCluster) {
    this.#cluster = cluster;
  }

  record(reader: keyof Bank['sums'], balances: readonly unknown[]): void {
    this.#counts[reader]++;
    this.sums[reader].add(sumOf(balances));
  }

  startNative(kv: Client, partition: number): void {
    this.#repeat(async () => {
      const [from, to] = this.#nextPair();
      await kv.namespace(DATABASE).transaction(async (tx) => {
        const [source, target] = await tx.getMany([from, to]);
        tx.put(from, `${Number(source) - 7}`);
        tx.put(to, `${Number(target) + 7}`);
      });
      this.#counts.transaction++;
    });
    // `keyval backup` writes this export to its file. With small pages, transfers and kills happen in the middle of it.
    this.#repeat(async () => {
      const pages = await Array.fromAsync(kv.exportPartition(partition, { pageRows: 20 }), ({ text }) => text);
      const lines = Buffer.concat(pages).toString().trim().split('\n');
      this.record(
        'backup',
        lines.map((line) => JSON.parse(line).value),
      );
    });
  }

  /** Starts two Redis clients, which run until their node is killed. */
  async startRedis(seat: Seat): Promise<SimGateway> {
    const gateway = new SimGateway(this.#cluster, seat);
    const [writer, reader] = [await gateway.connect(), await gateway.connect()];
    const { node } = seat;
    const isUp = (): boolean => seat.node === node;
    const call = async (redis: RespClient, ...lines: string[]): Promise<unknown> =>
      (await pipelined(redis, 'SELECT 1', ...lines).catch((error) => (isUp() ? Promise.reject(error) : []))).at(-1);
    this.#repeat(async () => {
      const [from, to] = this.#nextPair();
      if (Array.isArray(await call(writer, 'MULTI', `DECR ${from}`, `INCR ${to}`, 'EXEC'))) this.#counts.MULTI++;
    }, isUp);
    this.#repeat(async () => {
      const reply = await call(reader, `MGET ${ACCOUNTS.join(' ')}`);
      if (Array.isArray(reply)) this.record('MGET', reply);
    }, isUp);
    return gateway;
  }

  /** Waits until every activity has succeeded several more times. */
  untilProgress(): Promise<void> {
    const before = Object.values(this.#counts);
    return this.#cluster.until(() => Object.values(this.#counts).every((count, at) => count > Number(before[at]) + 2));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  /** Returns two different accounts. */
  #nextPair(): [string, string] {
    const index = this.#transfers++;
    return [7 * index, 13 * index + 101].map((at) => ACCOUNTS[at % ACCOUNTS.length]) as [string, string];
  }

  /** Repeats `step` in the background. Its requests may fail, as they do during a fault. */
  #repeat(step: () => Promise<void>, isActive = (): boolean => true): void {
    const loop = async (): Promise<void> => {
      for (; !this.#isStopped && isActive(); await this.#cluster.sleep(15))
        await step().catch((error) => error instanceof KeyvalError || Promise.reject(error));
    };
    this.#loops.push(loop());
  }
}

scenario(
  'every backup, mirror, MGET and load has the same sum through failovers and crashes of all nodes',
  { ...ROUND_TRIP_10_MS, partitions: 4, stores: EVERY_STORE },
  async (t, c) => {
    const kv = c.client;
    const readBalances = () => c.client.namespace(DATABASE).transaction((tx) => tx.getMany(ACCOUNTS));
    await kv.namespace(DATABASE).atomic(ACCOUNTS.map((put) => ({ put, value: BALANCE })));
    await c.stored();
    const bank = new Bank(c);
    bank.startNative(kv, (await kv.locate(DATABASE)).partition);
    const mirror = await kv.mirror(DATABASE);
    const mirrored = (): unknown[] => ACCOUNTS.map((account) => mirror.get(DATABASE + account));
    mirror.on('change', () => bank.record('mirror', mirrored()));

    for (let round = 0; round < 2; round++) {
      const before = await readBalances();
      const location = await c.client.locate(DATABASE);
      const primary = c.seats.find(({ address }) => address === location.primary) as Seat;
      const gateway = await bank.startRedis(c.seats.filter((seat) => seat !== primary)[round] as Seat);
      await bank.untilProgress();
      c.kill([primary]);
      await bank.untilProgress();
      await c.start();
      await bank.untilProgress();
      // The stores must catch up during the transfers, or the nodes would load a state from before the failover.
      await c.until(() => c.seats.every((seat) => c.facts(seat).lagMs < 500));
      gateway.kill();
      await c.killAndStart();
      const loaded = await readBalances();
      t.is(sumOf(loaded), SUM);
      t.true(loaded.filter((balance, at) => balance !== before[at]).length > 20, 'the store has retained transfers');
    }

    await bank.startRedis(c.primary);
    await bank.untilProgress();
    await bank.stop();
    const balances = await readBalances();
    await c.until(() => `${mirrored()}` === `${balances}`);
    for (const [reader, sums] of Object.entries(bank.sums)) t.deepEqual([...sums], [SUM], reader);
  },
);

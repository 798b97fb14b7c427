/**
 * Node.js, Python and HTTP callers share one budget and one lock while the primary is killed five times. Afterwards they
 * use up the budget, so that a lost charge or a repeated refund shows as spending beyond it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../src/index.ts';
import { until } from '../../tools/until.ts';
import { PATIENT } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import {
  BUDGET,
  type Caller,
  COUNT,
  httpCaller,
  type Increment,
  LOCK,
  nodeCaller,
  pythonCaller,
} from './support/mixed-callers.ts';

const PORT = 26_475;
const KILLS = 5;
const ESTIMATE = 10;
const PAUSE_MS = 5;
const PATIENCE = { timeoutMs: 60_000, intervalMs: 50 };

/** What the callers know from their replies. */
class Ledger {
  admitted = 0;
  refunded = 0;
  /** The costs of the reservations that failed, and the refunds that failed. Both may have taken effect. */
  unknownCosts = 0;
  unknownRefunds = 0;
  failedIncrements = 0;
  readonly increments: Increment[] = [];

  /** Reserves `estimate`, settles half of it if it is allowed, and returns the reply to the reservation. */
  async spend(caller: Caller, estimate: number): ReturnType<Caller['reserve']> {
    this.unknownCosts += estimate;
    const reply = await caller.reserve(estimate);
    this.unknownCosts -= estimate;
    if (!reply.allowed) return reply;
    const refund = Math.floor(estimate / 2);
    this.admitted += estimate;
    this.unknownRefunds += refund;
    await caller.settle(reply.receipt as string, estimate - refund);
    this.unknownRefunds -= refund;
    this.refunded += refund;
    return reply;
  }

  /** Spends until the caller is denied because nothing remains. */
  async exhaust(caller: Caller): Promise<void> {
    for (let estimate = ESTIMATE; this.admitted < 4 * BUDGET;) {
      const { allowed, remaining } = await this.spend(caller, estimate);
      if (!allowed && remaining === 0) return;
      estimate = Math.max(1, Math.floor(remaining / 2));
    }
  }

  async increment(caller: Caller): Promise<void> {
    this.failedIncrements += 1;
    this.increments.push(await caller.increment());
    this.failedIncrements -= 1;
  }
}

/** Waits until all replicas are in sync, and the node at `address` is the primary of the lock and the budget. */
function makePrimary(kv: Client, address: string): Promise<void> {
  const isDone = async (): Promise<boolean> => {
    const { partition, primary, replicas } = await kv.locate(LOCK);
    if (replicas.length < 3) return false;
    if (primary === address) return true;
    // A transfer can collide with one of the cluster's own, and is then repeated.
    await kv
      .admin()
      .startTransfer(partition, address)
      .catch(() => undefined);
    return false;
  };
  return until(isDone, { ...PATIENCE, goal: `${address} is the primary` });
}

needs('redis-py', 'loopback-addresses')(
  'Node.js, Python and HTTP callers share one budget and one lock through five kills of the primary',
  async (t) => {
    t.timeout(300_000);
    const cluster = await servingCluster(t, PORT, { hasState: true });
    await using kv = await cluster.connect(PATIENT);
    await kv.put(COUNT, '0');
    const { endpoints } = cluster;
    const callers = { 'Node.js': nodeCaller(kv), Python: pythonCaller(t, endpoints), HTTP: httpCaller(endpoints) };
    const ledger = new Ledger();
    const errors = new Set<string>();
    let kills = 0;
    let isRunning = true;

    /** For each loop, the number of successful rounds that started after each number of kills. */
    const successes: Record<string, number[]> = {};
    const repeat = async (name: string, round: () => Promise<boolean>): Promise<void> => {
      const counts = new Array<number>(KILLS + 1).fill(0);
      successes[name] = counts;
      for (; isRunning; await sleep(PAUSE_MS)) {
        const phase = kills;
        try {
          if (await round()) counts[phase] = (counts[phase] ?? 0) + 1;
        } catch (error) {
          errors.add(`${name} after ${kills} kills: ${error}`);
        }
      }
    };
    const loops = Object.entries(callers).flatMap(([language, caller]) => [
      repeat(`${language} budget`, async () => (await ledger.spend(caller, ESTIMATE)).allowed),
      repeat(`${language} lock`, () => ledger.increment(caller).then(() => true)),
    ]);
    const untilAllSucceed = (): Promise<void> =>
      until(() => Object.values(successes).every((counts) => (counts[kills] ?? 0) >= 3), {
        ...PATIENCE,
        goal: `every caller succeeds after ${kills} kills`,
      });

    try {
      await untilAllSucceed();
      while (kills < KILLS) {
        // Python moves through the nodes in this order, so each kill also takes its connection.
        const victim = cluster.node(kills % endpoints.length);
        await makePrimary(kv, victim.address);
        await victim.kill();
        kills += 1;
        await untilAllSucceed();
        await victim.start();
      }
    } finally {
      isRunning = false;
      for (const [name, counts] of Object.entries(successes)) t.log(`${name} succeeded ${counts.join(', ')} times`);
      for (const error of errors) t.log(error);
    }
    await Promise.all(loops);
    await Promise.all(Object.values(callers).map((caller) => ledger.exhaust(caller)));

    const { admitted, refunded, unknownCosts, unknownRefunds, increments, failedIncrements } = ledger;
    const stored = Number(await kv.get(COUNT));
    t.log({ admitted, refunded, unknownCosts, unknownRefunds, written: increments.length, failedIncrements, stored });
    t.true(admitted - refunded - unknownRefunds <= BUDGET, 'the callers spent more than the budget');
    t.true(admitted - refunded + unknownCosts >= BUDGET, 'the limiter charged more than the callers spent');
    const counts = increments.toSorted((one, other) => Number(BigInt(one.token) - BigInt(other.token)));
    const repeated = counts.filter(({ count }, index) => count <= (counts[index - 1]?.count ?? 0));
    t.deepEqual(repeated, [], 'a holder did not see the write of the previous one');
    t.true(stored >= increments.length && stored <= increments.length + failedIncrements);
    t.deepEqual(cluster.complaints, []);
  },
);

/** Tests how the metrics and `keyval status` report schedules, on a simulated cluster. All times are virtual. */
import { checkSchedules, schedulesText } from '../../../src/cli/cluster/schedule-check.ts';
import { scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { Clients } from '../../../src/gateway/clients.ts';
import type { Call } from '../../../src/http/call.ts';
import { Parameters } from '../../../src/http/parameters.ts';
import { recentSchedules } from '../../../src/http/status/schedule-survey.ts';
import { User } from '../../../src/node/access/user.ts';
import { metricsText } from '../../../src/node/admin/metrics-text.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { putFailedSchedule } from '../../helpers/failed-schedule-keys.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const ONE_NODE = { nodes: 1, replicas: 1, isObserved: false };
const DISTANT = {
  quality: { delayMs: 80, jitterMs: 0, bytesPerMs: 1e5, tears: 0 },
  roomBytes: 2 ** 20,
  giveUpMs: 2000,
};
const UNKNOWN = { schedules_checked: 0, schedules: NaN, schedules_failed: NaN, schedules_overdue: NaN };
const commanderOf = (c: StoredCluster) => c.seats.find(({ node }) => node?.context.control.isCommander) as Seat;
const statusOf = async (c: StoredCluster, isUp = true) => schedulesText(await checkSchedules(c.client, isUp));

/** Returns the series about schedules, without `keyval_`. */
async function scrape(c: StoredCluster, user: User | null = null, seat = commanderOf(c)) {
  const node = nodeOf(seat);
  const clients = new Clients(node.context, (options) => c.sim.addClient(options as never).client as never);
  const found = await recentSchedules({ node, clients, query: new Parameters('', []) } as Call);
  const lines = metricsText(node, user, found).matchAll(/^keyval_(schedule.*) (\w+)$/gm);
  return Object.fromEntries([...lines].map(([, series, value]) => [series, Number(value)]));
}

scenario('a schedule is reported while it is failed, overdue or paused', ONE_NODE, async (t, c) => {
  const { client } = c.sim.addClient({});
  let isBroken = true;
  const bill = () => (isBroken ? Promise.reject(new Error('no invoices')) : undefined);
  client.schedule('billing', { everyMs: 10_000, attempts: 1, onError: () => undefined }, bill).catch(() => undefined);
  await c.sleep(15_000);
  t.like(await scrape(c), { schedules_failed: 1, 'schedule_state{state="failed",schedule="billing"}': 1 });
  t.regex(
    await statusOf(c),
    /'billing' has failed for the occurrence \S+Z: Error: no invoices\n.*--history.*\n.*--run/,
  );
  isBroken = false;
  await c.sleep(20_000);
  const none = { schedules_failed: 0, schedules_overdue: 0, schedules_paused: 0 };
  t.deepEqual(await scrape(c), { schedules_checked: 1, schedules: 1, ...none });
  t.is(await statusOf(c), '');
  await client.close();
  await c.sleep(75_000);
  t.like(await scrape(c), { ...none, schedules_overdue: 1 });
  t.regex(await statusOf(c), /'billing' is overdue: no process/);
  await c.client.admin().pauseSchedule('billing');
  await c.sleep(6000);
  t.like(await scrape(c), { ...none, schedules_paused: 1 });
  t.regex(await statusOf(c), /'billing' has been paused since \S+Z\n.*--resume/);
});

scenario(
  'a failure and a crash are reported after a restart from the store, and by a witness after a failover',
  { partitions: 4, replicas: 2, witness: 2, store: LOCAL_BEHIND },
  async (t, c) => {
    await putFailedSchedule(c.client, '{shop}/billing');
    await putFailedSchedule(c.client, 'crashed', { result: 'running', error: null });
    await c.stop();
    await c.start();
    t.like(await scrape(c), { schedules_checked: 1, schedules_failed: 2 });
    do {
      c.kill([commanderOf(c)]);
      await c.sleep(3000);
      await c.start();
      await c.sleep(3000);
      t.like(await scrape(c), { schedules_checked: 1, schedules_failed: 2 });
    } while (!commanderOf(c).isWitness);
    t.like(await scrape(c, null, c.seats[0]), UNKNOWN);
  },
);

scenario(
  'an outage makes the result unknown, and delays no report',
  { partitions: 4, replicas: 1, store: LOCAL_BEHIND },
  async (t, c) => {
    t.like(await scrape(c), { schedules_checked: 1, schedules_failed: 0 });
    c.kill([c.seats.find((seat) => seat !== commanderOf(c)) as Seat]);
    await c.sleep(6000);
    t.false(await c.waits(scrape(c)));
    await c.sleep(6000);
    t.like(await scrape(c), UNKNOWN);
    t.regex(await statusOf(c, false), /^the schedules were not checked: .* 500 ms/);
    await c.start();
    await c.sleep(10_000);
    t.like(await scrape(c), { schedules_checked: 1, schedules_failed: 0 });
  },
);

scenario(
  'scrapes share a slow listing, whose result is bounded and expires',
  { ...ONE_NODE, network: DISTANT },
  async (t, c) => {
    await Promise.all(Array.from({ length: 30 }, (_, index) => putFailedSchedule(c.client, `job-${index}`)));
    const reads = () => nodeOf(c.primary).counters().reads;
    for (const series of await Promise.all([scrape(c), scrape(c)])) t.like(series, UNKNOWN);
    await c.sleep(6000);
    const series = await scrape(c);
    t.like(series, { schedules_failed: 30, 'schedule_state{state="failed",schedule="(other)"}': 10 });
    t.is(Object.keys(series).length, 5 + 21);
    await c.sleep(360_000);
    t.is(reads(), 2 * 30);
    t.like(await scrape(c), UNKNOWN);
    t.regex(await statusOf(c), /^(the schedule .*\n){5}and 25 more/);
    t.like(await checkSchedules(c.client, true, 100), { error: { code: 'KV_DEADLINE' } });
  },
);

scenario('names and errors stay text, and only permitted names are in the metrics', ONE_NODE, async (t, c) => {
  for (const name of ['a\n"', 'a\\n"', '(other)', 'b']) await putFailedSchedule(c.client, name, { error: '\n\x1b[2J' });
  await c.client.put(scheduleKeys('without-state').index, '');
  const labels = async (...read: string[]) =>
    Object.entries(await scrape(c, new User('anna', { read, write: [], lock: [''], admin: [] })))
      .slice(5)
      .map(([series, count]) => `${series.split('schedule=')[1]?.slice(1, -2)} ${count}`);
  t.deepEqual(await labels(), ['(other) 4']);
  t.deepEqual(await labels('b'), ['b 1', '(other) 3']);
  t.deepEqual(await labels('.schedules/'), [String.raw`a\\n\" 1`, String.raw`a\\\\n\" 1`, 'b 1', '(other) 1']);
  t.regex(await statusOf(c), /^(the schedule .*: \\n\\x1b\[2J\n){4}read/);
});

scenario('a truncated listing does not count as a complete check', ONE_NODE, async (t, c) => {
  const found = { total: 10_000, truncated: true, failed: [], overdue: [], paused: [] };
  t.regex(metricsText(nodeOf(c.primary), null, found), /^keyval_schedules_checked 0$/m);
  t.regex(schedulesText(found), /^the check ended after/);
});

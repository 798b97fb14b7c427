/** Tests the plan of the service scenario, and shows that each check of its judge can fail. */
import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { type ChaosOptions, chaosTool, selectScenarios } from '../../../tools/chaos/options.ts';
import { judgeService } from '../../../tools/chaos/service/judge.ts';
import {
  type Claim,
  type Deployment,
  type Exit,
  FEATURES,
  type Feature,
  type Observations,
  type Probe,
  type RoundRecord,
  type Visit,
} from '../../../tools/chaos/service/observations.ts';
import { FAULTS, type Fault, planRounds, type Round } from '../../../tools/chaos/service/plan.ts';
import { parseOptions } from '../../../tools/options.ts';

const FAULT_MS = 1000;
const REPAIR_MS = 11_000;
const SERVES_MS = 12_000;

function visit(page: string, sentMs: number, tookMs: number, failure: string | null = null): Visit {
  return { copy: 'a', page, sentMs, doneMs: sentMs + tookMs, failure };
}

function probe(feature: Feature, sentMs: number, works = true): Probe {
  return { copy: 'a', feature, works, sentMs, doneMs: sentMs + 10 };
}

function claim(copy: string, token: bigint, sentMs: number, election = 'shop'): Claim {
  return { copy, election, token, sentMs, doneMs: sentMs + 10 };
}

function exit(signalledMs: number | null, endedMs: number, status: number | string = 0): Exit {
  return { copy: 'a', signalledMs, endedMs, status };
}

/** Returns a round that passes, with further visits and probes. `/products` usually takes 20 ms. */
function round(fault: Fault, visits: Visit[] = [], probes: Probe[] = []): RoundRecord {
  return {
    round: { fault, outageMs: REPAIR_MS - FAULT_MS, node: 0, cut: 'hold' },
    faultMs: FAULT_MS,
    repairMs: REPAIR_MS,
    servesMs: SERVES_MS,
    listeningMs: { a: 0 },
    visits: [visit('/products', 0, 20), ...visits],
    probes: [...FEATURES.map((feature) => probe(feature, SERVES_MS + 100)), ...probes],
  };
}

/** Returns a round in which `feature` resumes `tookMs` after the cluster serves. */
function resumingAfter(fault: Fault, feature: Feature, tookMs: number): RoundRecord {
  return round(fault, [], [probe(feature, SERVES_MS + tookMs - 20, false), probe(feature, SERVES_MS + tookMs - 10)]);
}

/** Returns the failures and the exceeded limits, each on a line that starts with its kind. */
function problemsOf(observations: Partial<Observations>): string {
  const { failures, delays } = judgeService({
    rounds: [],
    claims: [claim('a', 1n, 0)],
    ownerships: [claim('a', 1n, 0)],
    exits: [],
    deployments: [],
    ...observations,
  });
  return [...failures.map((text) => `failure: ${text}`), ...delays.map((text) => `delay: ${text}`)].join('\n');
}

test('the chaos checker passes a run in which the example service had no errors under any kind of fault', (t) => {
  t.is(problemsOf({ rounds: FAULTS.map((fault) => round(fault)), exits: [exit(0, 6000)] }), '');
});

test('if the example service exits without having been sent SIGTERM, the chaos checker reports a crash even for exit code 0', (t) => {
  t.is(problemsOf({ exits: [exit(null, 5)] }), 'failure: a crashed with 0');
});

test('the chaos checker requires each process of the example service to exit with 0 within 6 s of SIGTERM', (t) => {
  t.is(problemsOf({ exits: [exit(0, 6001)] }), 'delay: a ended 6,001 ms after SIGTERM');
  t.regex(problemsOf({ exits: [exit(0, 10, 1)] }), /^failure: a ended with 1 after SIGTERM/);
  t.regex(problemsOf({ exits: [exit(0, 60_000, 'SIGKILL')] }), /^failure: a ended with SIGKILL/);
});

test("the chaos checker reports two leaders if an instance of the example service leads with an outdated fencing token or another instance's token", (t) => {
  const overlapping = [claim('a', 1n, 0), claim('b', 2n, 100), claim('a', 1n, 200)];
  t.is(problemsOf({ claims: overlapping }), 'failure: two leaders: a led with token 1 after b with 2');
  t.regex(problemsOf({ claims: [claim('a', 1n, 0), claim('b', 1n, 100)] }), /^failure: two leaders/);
});

test('the chaos checker fails a run in which an item has two owners, or no item has any', (t) => {
  const ownerships = [claim('b', 2n, 100), claim('a', 1n, 200)];
  t.is(problemsOf({ ownerships }), 'failure: two owners: a worked with token 1 after b with 2');
  t.regex(problemsOf({ ownerships: [] }), /^failure: no copy ever said that it was the owner/);
});

test('the checker does not mistake successive leaders, or the leaders of separate elections, for a split brain', (t) => {
  t.is(problemsOf({ claims: [claim('a', 1n, 0), claim('b', 2n, 100), claim('a', 3n, 200)] }), '');
  t.is(problemsOf({ claims: [claim('b', 2n, 0), claim('a', 1n, 5)] }), '');
  t.is(problemsOf({ claims: [claim('b', 2n, 0, 'other'), claim('a', 1n, 100)] }), '');
});

test('the chaos checker fails a deployment that overlaps, repeats or loses runs, drops a write or interrupts no run', (t) => {
  const run = { copy: 'a', election: 'shop', key: 'k', startedAt: 0, endedAt: 800 };
  const next = { ...run, copy: 'b', startedAt: 800, endedAt: null };
  const billing = { firstAt: 0, lastAt: 10_000, billed: [0, 5000, 10_000], failures: 1, releasedRuns: 1 };
  const problemsWith = (changes: Partial<Deployment>): string =>
    problemsOf({
      deployments: [{ runs: [run, next], occurrences: ['1', '2'], interruptions: 1, writes: [], billing, ...changes }],
    });
  t.is(problemsWith({ runs: [run, next, { ...run, election: 'other' }] }), '');
  for (const endedAt of [801, null])
    t.regex(problemsWith({ runs: [{ ...run, endedAt }, next] }), /^failure: overlapping runs: b /);
  t.is(problemsWith({ writes: [{ copy: 'a', key: 'k', isStored: false }] }), 'failure: a dropped its write of k');
  t.is(problemsWith({ occurrences: ['1', '2', '1'] }), 'failure: the schedule repeated 1');
  t.regex(problemsWith({ occurrences: [] }), /^failure: the schedule did not run/);
  t.regex(problemsWith({ interruptions: 0 }), /^failure: no deployment stopped/);
  for (const lost of billing.billed) {
    const billed = billing.billed.filter((at) => at !== lost);
    t.is(
      problemsWith({ billing: { ...billing, billed } }),
      `failure: the billing job lost ${new Date(lost).toISOString()}`,
    );
  }
  t.regex(
    problemsWith({ billing: { ...billing, billed: [0, ...billing.billed] } }),
    /^failure: the billing job repeated/,
  );
  t.regex(problemsWith({ billing: { ...billing, failures: 0 } }), /^failure: the bad canary never/);
  t.regex(problemsWith({ billing: { ...billing, releasedRuns: 0 } }), /^failure: the client of the last release never/);
});

test('a chaos run of the example service fails if no instance ever became leader, or if no HTTP request was sent while a node was killed', (t) => {
  t.regex(problemsOf({ claims: [] }), /^failure: no copy ever said/);
  t.regex(problemsOf({ rounds: [{ ...round('kill-node'), visits: [] }] }), /^failure: .* no request was sent$/);
});

test('the chaos checker tolerates a failed HTTP request to the example service only if the entire keyval cluster was down', (t) => {
  const failed = [visit('/orders', 5000, 5, '503')];
  for (const fault of ['kill-node', 'rolling-restart', 'deployment'] as const) {
    t.regex(problemsOf({ rounds: [round(fault, failed)] }), /^failure: .* 1 request failed, such as \/orders of a/);
  }
  t.is(problemsOf({ rounds: [round('kill-all', failed)] }), '');
});

test('the chaos checker fails a run if a keyval outage slows down a page of the example service that does not use keyval', (t) => {
  const problemsWith = (late: Visit, fault: Fault = 'kill-all'): string =>
    problemsOf({ rounds: [round(fault, [late])] });
  for (const fault of FAULTS.filter((name) => /-all|black-hole/.test(name))) {
    t.regex(problemsWith(visit('/products', FAULT_MS + 3000, 120), fault), /^delay: .* took 100 ms longer/);
  }
  t.regex(problemsWith(visit('/products', FAULT_MS + 3000, 5, '500')), /^failure: .* during the outage/);
  t.is(problemsWith(visit('/products', FAULT_MS + 3000, 119)), '');
  t.is(problemsWith(visit('/products', FAULT_MS + 2999, 5000)), '');
  t.regex(problemsWith(visit('/products', REPAIR_MS - 101, 5000)), /^delay/);
  t.is(problemsWith(visit('/products', REPAIR_MS - 100, 5000)), '');
  t.is(problemsWith(visit('/orders', FAULT_MS + 3000, 5000)), '');
});

test("when the chaos checker judges page latency during a keyval outage, it counts the outage from the service instance's last successful transaction", (t) => {
  const served = [probe('transaction', FAULT_MS + 990)];
  t.is(problemsOf({ rounds: [round('stop-all', [visit('/products', FAULT_MS + 3999, 500)], served)] }), '');
  t.regex(problemsOf({ rounds: [round('stop-all', [visit('/products', FAULT_MS + 4000, 500)], served)] }), /^delay/);
});

test('during a keyval outage, the chaos checker tolerates a failed request for a page that does not use keyval only if the web server is shutting down', (t) => {
  const rounds = [round('kill-all', [visit('/', 5000, 5, 'ECONNRESET')])];
  t.is(problemsOf({ rounds, exits: [exit(5001, 5600)] }), '');
  t.regex(problemsOf({ rounds, exits: [exit(4000, 4600)] }), /^failure/);
  t.regex(problemsOf({ rounds, exits: [exit(6000, 6600)] }), /^failure/);
});

for (const feature of FEATURES) {
  test(`the checker requires the example service's '${feature}' feature to work again within 5 s after an outage`, (t) => {
    t.is(problemsOf({ rounds: [resumingAfter('store-outage', feature, 5000)] }), '');
    const late = problemsOf({ rounds: [resumingAfter('store-outage', feature, 5001)] });
    t.regex(late, new RegExp(`^delay: .*'${feature}' of a resumed after 5,001 ms$`));
    const relapse = problemsOf({ rounds: [round('kill-all', [], [probe(feature, SERVES_MS + 200, false)])] });
    t.regex(relapse, new RegExp(`^failure: .*'${feature}' of a did not resume$`));
  });
}

test("the chaos checker reports that a feature of the example service did not resume if the feature's only success was before the cluster recovered", (t) => {
  const probes = FEATURES.map((feature) => probe(feature, feature === 'cache' ? 0 : SERVES_MS + 1));
  t.regex(problemsOf({ rounds: [{ ...round('kill-all'), probes }] }), /^failure: .*'cache' of a did not resume$/);
});

test('after an outage, the chaos checker allows extra recovery time only for features that must wait for a lease to expire, such as leader election', (t) => {
  const allowed = (fault: Fault, tookMs: number): Feature[] =>
    FEATURES.filter((feature) => problemsOf({ rounds: [resumingAfter(fault, feature, tookMs)] }) === '');
  t.deepEqual(allowed('kill-all', 17_000), ['leader', 'semaphore', 'schedule', 'distribute']);
  t.deepEqual(allowed('black-hole-all', 17_000), ['registration', 'leader', 'semaphore', 'schedule', 'distribute']);
  t.deepEqual(allowed('black-hole-all', 17_001), []);
  t.deepEqual(allowed('rolling-restart', 5001), []);
});

async function parse(...args: string[]): Promise<{ values: ChaosOptions; operands: readonly string[] }> {
  return (await parseOptions(chaosTool, args)) as { values: ChaosOptions; operands: readonly string[] };
}

test('the default fault plan has 30 rounds, covers every kind of fault, and is the same for the same seed', async (t) => {
  const { values } = await parse();
  const planOf = (seed: number): Round[] => planRounds(values, new Prng(seed));
  for (let seed = 0; seed < 50; seed += 1) {
    const plan = planOf(seed);
    const lengths = plan.map(({ outageMs }) => outageMs);
    t.is(plan.length, 30);
    t.deepEqual([...new Set(plan.map(({ fault }) => fault))].sort(), FAULTS.toSorted());
    t.deepEqual([...new Set(plan.flatMap(({ service }) => service?.action ?? []))].sort(), ['starts', 'stops']);
    t.deepEqual([Math.min(...lengths), Math.max(...lengths)], [1000, 60_000]);
  }
  t.deepEqual(planOf(1), planOf(1));
  t.notDeepEqual(planOf(1), planOf(2));
});

test('the chaos tool takes the scenario name from a positional argument or from --scenario', async (t) => {
  const select = async (...args: string[]): Promise<readonly string[]> => {
    const { values, operands } = await parse(...args);
    return selectScenarios(values, operands);
  };
  t.deepEqual(await select(), ['faults']);
  t.deepEqual(await select('service', '--rounds', '2'), ['service']);
  t.deepEqual(await select('--scenario', 'bank,service'), ['bank', 'service']);
  await t.throwsAsync(select('servce'), { code: 'KV_USAGE', message: /got 'servce'/ });
  await t.throwsAsync(select('service', '--tls'), { code: 'KV_USAGE', message: /does not support --tls/ });
  t.deepEqual(await select('memory', '--one-partition'), ['memory']);
  await t.throwsAsync(select('bank', '--one-partition'), { code: 'KV_USAGE', message: /only to the memory/ });
});

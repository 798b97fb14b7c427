/** The check that a crashed client's session expires, on primaries that never expire it by themselves. */
import test from 'ava';
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { SilenceWatch } from '../../../src/testing/observers/silence-watch.ts';
import { Counters } from '../../../src/testing/world/counters.ts';

const SESSION = { name: 'c1', session: '01', slot: 0, leaseMs: 1000 };

function primaryOf(epoch: number, state: 'serving' | 'isolated', sessions = [SESSION]): object {
  const attachments = Object.assign([...sessions], { renewals: { isEnding: () => false } });
  const lease = { contactUntilAsOf: () => (state === 'serving' ? Infinity : 0) };
  return {
    host: `n${epoch}`,
    machine: { rate: 1 },
    process: { state: 'running', clock: { monotonicMs: () => 1 } },
    node: { context: { primaries: [{ id: 0, epoch, writable: true, lease, state: { attachments } }] } },
  };
}

/** Runs the watch through periods with the given primaries, and returns its first complaint, or ''. */
function complaintAfter(...periods: [ms: number, ...seats: object[]][]): string {
  const complaints: string[] = [];
  const world = { nowMs: 0, fail: (_: string, text: string) => complaints.push(text) };
  const cluster = { world, seats: [] as object[], settings: { partitions: 1 }, deadClients: new Set([SESSION.name]) };
  const watch = new SilenceWatch(cluster as unknown as SimCluster, new Counters());
  for (const [ms, ...seats] of periods) {
    cluster.seats = seats;
    for (const endMs = world.nowMs + ms; world.nowMs < endMs; watch.stepped()) world.nowMs += 100;
  }
  return complaints[0] ?? '';
}

const DEPOSED = primaryOf(1, 'isolated');

test('L3: a primary that serves for 1.2 leases and 2 s without expiring the session is reported', (t) => {
  t.regex(complaintAfter([9000, primaryOf(1, 'serving')]), /at n1: .* after 3300 ms/);
});

test('L3: a deposed primary is not reported when its successor crashes after it has expired the session', (t) => {
  const [before, after] = [primaryOf(2, 'serving'), primaryOf(2, 'serving', [])];
  t.is(complaintAfter([1000, DEPOSED, before], [9000, DEPOSED, after], [9000, DEPOSED]), '');
});

test('L3: a deposed primary does not extend the time that its successors have', (t) => {
  const [second, third] = [primaryOf(2, 'serving'), primaryOf(3, 'serving')];
  t.regex(complaintAfter([1000, DEPOSED, second], [500, DEPOSED], [9000, DEPOSED, third]), /at n3: .* after 4500 ms/);
});

test('L3: a primary of an earlier epoch is still checked if it serves', (t) => {
  t.regex(complaintAfter([1000, primaryOf(2, 'serving')], [9000, primaryOf(1, 'serving')]), /at n1: .* after 4500 ms/);
});

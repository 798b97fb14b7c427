/** Tests how the sick scenario selects its cases and judges them, with invented observations. */
import test from 'ava';
import { type Case, labelsOf, ROLES, type Selection, selectCases } from '../../../tools/chaos/sick/cases.ts';
import { targetOf } from '../../../tools/chaos/sick/faults.ts';
import { type Call, judge, longestGapMs, type Observations } from '../../../tools/chaos/sick/judge.ts';
import { SteadyLoad } from '../../../tools/chaos/sick/load.ts';

function select(faults: string, more: Partial<Selection> = {}): Case[] {
  return selectCases({ faults, roles: ['backup'], nodes: [3], storeModes: ['behind'], systems: ['keyval'], ...more });
}

/** Returns 20 s of gets and puts on two partitions, which take 2 ms unless `change` says otherwise. */
function callsWith(change: (call: Call) => Partial<Call> | false = () => false): Call[] {
  return Array.from({ length: 800 }, (_, index) => {
    const startMs = 100 * (index >> 2);
    const call: Call = {
      kind: index & 1 ? 'get' : 'put',
      partition: index & 2,
      startMs,
      endMs: startMs + 2,
      error: null,
    };
    return { ...call, ...change(call) };
  });
}

/** One partition completes no call of this kind between the two times. */
function stalled(kind: Call['kind'], fromMs: number, endMs: number): { calls: Call[] } {
  return {
    calls: callsWith(
      (call) =>
        call.kind === kind && call.partition === 0 && call.startMs >= fromMs && call.startMs < endMs && { endMs },
    ),
  };
}

function missesOf(fault: string, seen: Partial<Observations>, more?: Partial<Selection>): string {
  const flawless = { healthy: callsWith(), calls: callsWith(), lostLocks: 0, lostWrites: 0, setAside: [] };
  return judge(targetOf(select(fault, more)[0] as Case), { ...flawless, ...seen }).misses.join('; ');
}

test('every fault passes with flawless observations, and misses with a lost write or without calls', (t) => {
  for (const [fault = ''] of select('slow,disks,links,kills,false-alarms').map(labelsOf)) {
    t.is(missesOf(fault, {}), '', fault);
    t.is(missesOf(fault, { lostWrites: 1 }), 'lost 1 acknowledged write', fault);
    t.regex(missesOf(fault, { calls: [] }), /^no call was made/, fault);
  }
});

test('a slow node may double the put p99 from 5 s on, or from 8 s on if it is a primary', (t) => {
  const taking = (ms: number) => ({ calls: callsWith(({ startMs }) => ({ endMs: startMs + ms })) });
  t.is(missesOf('loss:5', taking(4)), '');
  t.is(missesOf('loss:5', taking(5)), 'the put p99 from 5 s on is 5.00 ms, expected at most 4.00 ms');
  t.is(missesOf('delay:50', stalled('put', 0, 5000)), '');
  t.regex(missesOf('delay:50', stalled('put', 0, 8000), { roles: ['commander'] }), /p99 from 5 s on/);
  t.is(missesOf('delay:50', stalled('put', 0, 8000), { roles: ['primary+commander'] }), '');
  t.regex(missesOf('delay:50', stalled('put', 0, 9000), { roles: ['primary'] }), /p99 from 8 s on/);
});

test('a latency target is missed if no put was measured before or during the fault', (t) => {
  const gets = callsWith().filter(({ kind }) => kind === 'get');
  t.regex(missesOf('loss:5', { healthy: gets }), /put p99 .* at most NaN ms/);
  t.regex(missesOf('loss:5', { calls: gets }), /put p99 from 5 s on is NaN ms/);
});

test('a failed call or a lost lock is a miss even at the start of a fault', (t) => {
  const calls = callsWith(({ kind, startMs }) => kind === 'get' && startMs === 0 && { error: 'KV_DEADLINE' });
  for (const fault of ['freeze:300', 'uniform:500', 'slow-disk:500', 'hung-disk', 'full-disk'])
    t.is(missesOf(fault, { calls }), '2 calls failed (get KV_DEADLINE)');
  for (const fault of ['freeze:300', 'hung-disk', 'forget']) t.is(missesOf(fault, { lostLocks: 1 }), 'lost 1 lock');
  t.is(missesOf('delay:50', { healthy: calls }), 'calls failed before the fault');
});

test('the permitted gap depends on the fault, the store mode and whether a majority can sync', (t) => {
  const limits: [string, Call['kind'], number, Partial<Selection>?][] = [
    ['hung-disk', 'put', 2000],
    ['hung-disk', 'put', 5000, { storeModes: ['through'] }],
    ['hung-disk', 'get', 2000, { storeModes: ['through'] }],
    ['forget', 'get', 4000],
    ['delay:200+kill-backup', 'put', 5000],
    ['hung-disk+kill-primary', 'put', 3000, { nodes: [5] }],
  ];
  for (const [fault, kind, ms, more] of limits) {
    t.is(missesOf(fault, stalled(kind, 0, ms), more), '', fault);
    t.regex(missesOf(fault, stalled(kind, 0, ms + 1), more), /gap is/, fault);
  }
  t.is(missesOf('hung-disk+kill-primary', stalled('put', 0, Infinity)), '');
});

test('a flapping link may stall calls during its third failure, but not during its fourth', (t) => {
  t.is(missesOf('flap:1000', stalled('put', 6000, 6700)), '');
  t.is(missesOf('flap:1000', stalled('put', 9000, 9700)), 'the gap from 7 s on is 700 ms, expected at most 250 ms');
});

test('setting a node aside under normal conditions is a false alarm', (t) => {
  t.is(missesOf('zones', { setAside: ['node 1'] }), 'false alarm: node 1');
});

test('calls that fail quickly do not end a gap', (t) => {
  t.is(longestGapMs(callsWith(({ startMs }) => startMs < 3000 && { error: 'KV_NO_QUORUM' })), 3002);
  t.is(longestGapMs(callsWith(({ startMs }) => startMs > 3000 && { error: 'KV_NO_QUORUM' })), Infinity);
});

test('the cases combine roles, sizes and store modes, and omit those that etcd does not have', (t) => {
  const all = { roles: ROLES, nodes: [3, 5], storeModes: ['behind', 'through'] } as const;
  t.is(select('delay:50', all).length, 16);
  t.is(select('forget', all).length, 4);
  t.is(select('delay:50,kills,zones', { ...all, systems: ['etcd'] }).length, 4);
  for (const name of ['', 'delay', 'delay:N', 'delay:0', 'forget:1', 'forget+kill-backup', 'toString'])
    t.throws(() => select(name), { code: 'KV_USAGE' }, name);
});

test('the load detects lost locks, and acknowledged writes that are missing or altered', async (t) => {
  const stored = new Map<string, string>();
  const load = new SteadyLoad({
    prefixes: ['a', 'b'],
    get: async (key) => stored.get(key) ?? null,
    put: async (key, value) => stored.set(key, value),
    lockAndRelease: async () => undefined,
    hold: async (key) => () => key.startsWith('a'),
  });
  await load.acquireLocks();
  await load.warmUp();
  t.is(load.lostLocks, 1);
  t.is(await load.countLostWrites(), 0);
  const [missing = '', altered = ''] = stored.keys();
  stored.delete(missing);
  stored.set(altered, 'other');
  t.is(await load.countLostWrites(), 2);
});

/** L10: tests which flow owns a lock for deadlock detection. A wrong owner would cause false deadlock reports. */
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { BLOCK_FLOWS, Body, type FlowClaim, Flows } from '../../../src/client/locks/flows.ts';
import { HeldLock } from '../../../src/client/locks/held-lock.ts';
import { Operation } from '../../../src/client/requests/operation.ts';
import { LCKK } from '../../../src/protocol/opcode.ts';

const random = { u32: () => 0, fill: (target: Uint8Array) => target.fill(1) };

function heldBy(flows: Flows, key: string): HeldLock {
  const ignore = (): void => undefined;
  const request = new Operation(LCKK, key, null, 0, ignore, ignore);
  return new HeldLock({ flows, leaseHolds: () => true }, request, null, 7n, LockMode.exclusive);
}

/** Runs the body in a lock context, as `lock` does. */
async function section<T>(flows: Flows, body: (turn: FlowClaim) => Promise<T>): Promise<T> {
  const turn = flows.claim() ?? flows.begin();
  try {
    using below = flows.contextUnder({ handleOf: () => null }, turn);
    return await below.run(() => body(turn));
  } finally {
    turn.end();
  }
}

const numberOf = (turn: FlowClaim | null): number | undefined => turn?.flow.number;

test('within a critical section, nested sections that run one after another share its lock owner ID, but two concurrent ones get different IDs', async (t) => {
  const flows = new Flows(random);
  await section(flows, async ({ flow }) => {
    await section(flows, async (second) => t.is(second.flow, flow));
    await section(flows, async (third) => {
      t.is(third.flow, flow);
      await section(flows, async (fourth) => t.is(fourth.flow, flow));
    });
    const [a, b] = [flows.claim(), flows.claim()];
    t.is(a?.flow, flow);
    t.not(b?.flow, flow);
  });
});

test("async work that continues after its critical section has ended no longer runs under that section's lock owner ID", async (t) => {
  const flows = new Flows(random);
  const begin = Promise.withResolvers<void>();
  const later = (): Promise<number | undefined>[] => [begin.promise.then(() => numberOf(flows.claim()))];
  const left = [
    ...(await section(flows, async () => later())),
    ...flows.run(later),
    ...(await flows.run(async () => {
      t.is(typeof numberOf(flows.claim()), 'number');
      return later();
    })),
  ];
  t.throws(() =>
    flows.run(() => {
      left.push(...later());
      throw new Error('the body has failed');
    }),
  );
  begin.resolve();
  t.deepEqual(await Promise.all(left), [undefined, undefined, undefined, undefined]);
});

test("Flows.run(), which runs a callback as one lock owner, returns the callback's thenable result unchanged without calling then()", async (t) => {
  const flows = new Flows(random);
  const query: object = Object.fromEntries([['then', () => t.fail('the thenable must not be awaited')]]);
  t.is(
    flows.run(() => query),
    query,
  );
  await t.throwsAsync(
    flows.run(() => Promise.reject(new Error('from within'))),
    { message: 'from within' },
  );
});

test("while a nested critical section runs without being awaited, its caller's next critical section gets a different lock owner ID", async (t) => {
  const flows = new Flows(random);
  const end = Promise.withResolvers<void>();
  await section(flows, async ({ flow }) => {
    const left = await section(flows, async () => {
      const [going] = await section(flows, async (turn) => {
        t.is(turn.flow, flow);
        return [
          section(flows, async (inner) => {
            await end.promise;
            t.is(flows.claim()?.flow, inner.flow);
            return inner.flow;
          }),
        ];
      });
      t.not(flows.claim()?.flow, flow, 'the flow would appear to wait for itself');
      return [going];
    });
    t.not(flows.claim()?.flow, flow);
    end.resolve();
    t.is(await left[0], flow);
  });
});

test('when a lock is lost inside a critical section, its `lost` and `abort` listeners cannot re-enter the locks of that section', async (t) => {
  const flows = new Flows(random);
  const lost = heldBy(flows, 'lost');
  const seen: unknown[] = [];
  const look = (): unknown => seen.push(Body.current);
  lost.lostListeners.add(look);
  lost.signal.addEventListener('abort', look);
  await section(flows, async () => {
    t.not(Body.current, null);
    lost.lose('lease', 'it ran out');
  });
  t.deepEqual(seen, [null, null]);
});

test('flow numbers skip the block of a flow that still exists when they wrap around', async (t) => {
  const flows = new Flows(random, 3 * BLOCK_FLOWS - 1);
  const old = flows.begin();
  for (let number = 2; number < 3 * BLOCK_FLOWS; number += 1) flows.begin();
  await setImmediate();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  t.deepEqual([flows.begin(), old].map(numberOf), [BLOCK_FLOWS, 1]);
});

test('flow numbers restart at 1 if every block is in use', (t) => {
  const flows = new Flows(random, BLOCK_FLOWS - 1);
  for (let number = 1; number < BLOCK_FLOWS; number += 1) flows.begin();
  t.is(numberOf(flows.begin()), 1);
});

import test from 'ava';
import { Pending } from '../../../src/client/connection/pending.ts';
import { Operation } from '../../../src/client/requests/operation.ts';
import fc from '../../helpers/fast-check.ts';

function newOperation(): Operation {
  const ignore = (): void => undefined;
  return new Operation(0, 'key', null, 0, ignore, ignore);
}

function add(pending: Pending): Operation {
  const operation = newOperation();
  pending.add(operation);
  return operation;
}

test('pending requests get message IDs from 1 upward and can be looked up by ID', (t) => {
  const pending = new Pending();
  const operations = [add(pending), add(pending), add(pending)];
  t.deepEqual(
    operations.map(({ messageId }) => messageId),
    [1, 2, 3],
  );
  t.is(pending.get(2), operations[1] as Operation);
  t.is(pending.size, 3);
});

test('looking up an unknown or removed message ID returns null', (t) => {
  const pending = new Pending();
  const operation = add(pending);
  for (const messageId of [0, 2, 257, 2 ** 32 - 1]) t.is(pending.get(messageId), null);
  pending.remove(operation);
  t.is(pending.get(operation.messageId), null);
  t.is(pending.size, 0);
});

test('removing a request twice, or one that was never added, has no effect', (t) => {
  const pending = new Pending();
  const operation = add(pending);
  add(pending);
  pending.remove(operation);
  pending.remove(operation);
  pending.remove(newOperation());
  t.is(pending.size, 1);
});

test('the message ID of a completed request never matches a newer pending request', (t) => {
  const pending = new Pending();
  const first = add(pending);
  pending.remove(first);
  const ids = Array.from({ length: 256 }, () => {
    const operation = add(pending);
    pending.remove(operation);
    return operation.messageId;
  });
  t.true(ids.includes(first.messageId + 256));
  const later = add(pending);
  t.is(pending.get(first.messageId), null);
  t.is(pending.get(later.messageId), later);
});

test('a long-pending request retains its message ID, and no later request reuses it', (t) => {
  const pending = new Pending();
  const wait = add(pending);
  const ids = new Set<number>();
  for (let count = 0; count < 10_000; count += 1) {
    const operation = add(pending);
    t.false(ids.has(operation.messageId));
    ids.add(operation.messageId);
    pending.remove(operation);
  }
  t.is(pending.get(wait.messageId), wait);
  t.is(wait.messageId, 1);
});

test('drain() returns and removes all pending requests', (t) => {
  const pending = new Pending();
  const operations = Array.from({ length: 1000 }, () => add(pending));
  t.deepEqual(new Set(pending.drain()), new Set(operations));
  t.is(pending.size, 0);
  t.deepEqual(pending.drain(), []);
  t.is(pending.get(5), null);
  const next = add(pending);
  t.false(operations.some(({ messageId }) => messageId === next.messageId));
});

test('lookups of pending requests agree with a Map after random adds and removes', async (t) => {
  const steps = fc.array(fc.record({ adds: fc.nat(200), removes: fc.array(fc.nat(1000), { maxLength: 100 }) }), {
    maxLength: 12,
  });
  const run = fc.property(steps, (list) => {
    const pending = new Pending();
    const model = new Map<number, Operation>();
    for (const { adds, removes } of list) {
      for (let count = 0; count < adds; count += 1) {
        const operation = add(pending);
        t.false(model.has(operation.messageId));
        model.set(operation.messageId, operation);
      }
      for (const index of removes) {
        const operation = [...model.values()][index % Math.max(1, model.size)];
        if (operation === undefined) continue;
        pending.remove(operation);
        model.delete(operation.messageId);
      }
      t.is(pending.size, model.size);
      t.deepEqual(new Set(pending), new Set(model.values()));
      for (const [messageId, operation] of model) t.is(pending.get(messageId), operation);
    }
  });
  await fc.assert(run, { numRuns: 40 });
});

test('the client does not scan its pending requests for timeouts until the earliest of their deadlines is reached', (t) => {
  const pending = new Pending();
  const [parked, short] = [newOperation(), newOperation()];
  let visits = 0;
  const get = (): number => {
    visits += 1;
    return Number.POSITIVE_INFINITY;
  };
  Object.defineProperty(parked, 'deadlineMs', { get });
  short.deadlineMs = 500;
  short.queuedUntilMs = 100;
  pending.add(parked);
  pending.add(short);
  visits = 0;
  t.deepEqual([pending.due(99), visits], [[], 0]);
  t.deepEqual(pending.due(100), [short]);
  t.deepEqual(pending.due(101), [short], 'it stays due until it is removed');
  pending.remove(short);
  t.deepEqual(pending.due(102), []);
  visits = 0;
  t.deepEqual([pending.due(10_000), visits], [[], 0]);
});

test('once a request has completed, its deadline no longer makes the client scan the pending requests for timeouts', (t) => {
  const pending = new Pending();
  pending.remove(add(pending));
  t.false(pending.mayBeDue(100));
  const later = newOperation();
  later.deadlineMs = 200;
  pending.add(later);
  t.false(pending.mayBeDue(199));
  t.true(pending.mayBeDue(200));
  t.deepEqual(pending.due(200), [later]);
});

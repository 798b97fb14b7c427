// L12: the work of a waiter or a listening holder does not grow with the length of the queue or the number of holders.
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { LockTable } from '../../../src/lock/lock-table.ts';
import { Connection } from '../../../src/node/connection/connection.ts';
import { LockNotices } from '../../../src/node/locks/lock-notices.ts';
import fc from '../../helpers/fast-check.ts';

const { concurrentRead, concurrentWrite, protectedRead, protectedWrite, exclusive } = LockMode;
const KEY = Uint8Array.of(1);

/** One lock. It counts how many holders and waiters are visited, and records the modes of the notices. */
class Scene extends LockTable {
  visits = 0;
  readonly noticed: number[] = [];
  readonly notices: LockNotices = new LockNotices(0, this);
  readonly listener: Connection;
  #operation = 0;

  constructor() {
    super(new Arena());
    const ignore = (): void => undefined;
    const frames = {
      begin: ignore,
      u16: ignore,
      u32: ignore,
      end: ignore,
      u8: (mode: number) => this.noticed.push(mode),
    };
    this.listener = Object.create(Connection.prototype, {
      routes: { value: true },
      closed: { value: false },
      frames: { value: frames },
    });
  }

  override grantedAfter(request: number): number {
    this.visits += 1;
    return super.grantedAfter(request);
  }

  override wantedMode(request: number): number {
    this.visits += 1;
    return super.wantedMode(request);
  }

  ask(mode: number): number {
    const request = this.requests.take(0, this.step(), mode, 0);
    this.acquire(KEY, 0, 1, request, 1, this.step(), 0, true);
    if (this.isWaiting(request)) this.notices.queued(request);
    return request;
  }

  askMany(count: number, mode: number): number[] {
    return Array.from({ length: count }, () => this.ask(mode));
  }

  step(): number {
    this.#operation += 1;
    return this.#operation;
  }
}

const COUNT = 2000;
const VISITS_MAX = 10 * COUNT;

test('each read-lock holder that subscribes to waiters is notified once per lock mode, however many writers queue', (t) => {
  const scene = new Scene();
  for (const reader of scene.askMany(COUNT, protectedRead)) scene.notices.watch(reader, scene.listener);
  const writers = [...scene.askMany(COUNT, exclusive), ...scene.askMany(2, protectedWrite)];
  t.deepEqual(scene.noticed, [...Array(COUNT).fill(exclusive), ...Array(COUNT).fill(protectedWrite)]);
  t.true(scene.visits < VISITS_MAX, `${scene.visits}`);
  for (const writer of writers) scene.cancel(writer, 1, scene.step(), 0);
  scene.ask(exclusive);
  t.is(scene.noticed.length, 3 * COUNT, 'the first waiter of a new queue notifies them again');
});

test('when a lock holder asks to be notified of waiters, the primary does not scan the whole lock queue', (t) => {
  const scene = new Scene();
  for (const holder of scene.askMany(COUNT, exclusive)) {
    scene.notices.watch(holder, scene.listener);
    scene.release(holder, 1, scene.step(), 0);
  }
  t.is(scene.noticed.length, COUNT - 1);
  t.true(scene.visits < VISITS_MAX, `${scene.visits}`);
});

test("queueing a request to change a lock's mode does not scan the mode changes that are already queued", (t) => {
  const scene = new Scene();
  scene.ask(concurrentWrite);
  for (const holder of scene.askMany(COUNT, concurrentRead))
    scene.convert(holder, protectedRead, scene.step(), 1, scene.step(), 0, true);
  t.is(scene.waiting, COUNT);
  t.true(scene.visits < VISITS_MAX, `${scene.visits}`);
});

test("after random lock operations, the cached summary of which lock modes are being waited for still matches the lock's queue", async (t) => {
  const operation = fc.tuple(fc.constantFrom('ask', 'end', 'end', 'convert'), fc.nat(200), fc.nat(5));
  await fc.assert(
    fc.property(fc.array(operation, { minLength: 100, maxLength: 400 }), (operations) => {
      const scene = new Scene();
      scene.ask(LockMode.null); // keeps the lock in slot 0
      const live = [
        ...scene.askMany(5, concurrentRead),
        scene.ask(protectedWrite),
        ...scene.askMany(70, protectedRead),
      ];
      const modesOf = (requests: number[]): number =>
        requests.reduce((bits, one) => bits | (1 << scene.wantedMode(one)), 0);
      for (const [kind, pick, mode] of operations) {
        const request = live[pick % live.length];
        if (kind === 'ask' || request === undefined) live.push(scene.ask(mode));
        else if (kind === 'end') {
          live.splice(live.indexOf(request), 1);
          scene[scene.requests.isWaiting(request) ? 'cancel' : 'release'](request, 1, scene.step(), 0);
        } else if (!scene.isWaiting(request) && scene.requests.mode(request) <= concurrentRead)
          scene.convert(request, mode, scene.step(), 1, scene.step(), 0, true);
        const waiting = live.filter((one) => scene.isWaiting(one));
        t.is(scene.wanted.ofAll(0), modesOf(waiting));
        t.is(scene.wanted.ofConversions(0), modesOf(waiting.filter((one) => scene.isAheadOfQueue(one))));
      }
    }),
    { numRuns: 50 },
  );
});

/** Snapshot transfers over in-memory links respect memory limits, terminate, and yield to requests (H6 to H8). */
import test from 'ava';
import { hexOf } from '../../../src/base/bytes.ts';
import { NodeMemory } from '../../../src/node/node-memory.ts';
import { withMember, withPartition } from '../../helpers/cluster-maps.ts';
import { Planes } from '../support/planes.ts';
import { TestSession } from '../support/session.ts';

const MIB = 1024 * 1024;
const VALUE = 'x'.repeat(16_000);
const KEYS = 200;

/** Slot 2 has restarted empty, and the first slice of a 3 MB snapshot is in flight to it. */
class Fill {
  readonly planes: Planes = new Planes(3, 2);
  readonly #session: TestSession = new TestSession(this.planes, 'a', 600_000);

  constructor() {
    const { planes } = this;
    Object.assign(planes.node(0).context.memory.limits, { buffers: 32 * MIB });
    const { incarnation } = planes.restart(2);
    planes.clusterMap = withMember(planes.clusterMap, 2, { incarnation: hexOf(incarnation) });
    planes.change({ isr: [0, 1] });
    for (let key = 0; key < KEYS; key += 1) this.put(`key ${key}`);
    planes.holdsBulk = true;
    planes.link(0, 2);
    planes.link(1, 2);
    this.beatsUntil(() => this.isUnderWay);
  }

  get isUnderWay(): boolean {
    return (this.planes.primary.primary.follower(2)?.snapshotAt ?? -1) >= 0;
  }

  get isDone(): boolean {
    return this.planes.node(2).replica?.state.keys.size === KEYS;
  }

  get loadedBytes(): number {
    return this.planes.node(2).dataPlane.catchUp.bytes;
  }

  put(key = 'key 0'): string {
    const session = this.#session;
    const atOnce = session.put(key, VALUE, { lowestUnanswered: session.sequence });
    this.planes.settle();
    return [...atOnce, ...session.read()].join();
  }

  /** Writes more than the log can hold, and returns the first rejection. */
  flood(): string {
    for (let bytes = 0; bytes < 34 * MIB; bytes += VALUE.length) {
      const answer = this.put();
      if (!answer.includes('applied')) return answer;
    }
    return 'none';
  }

  beatsUntil(holds: () => boolean): number {
    for (let beats = 0; beats < 1000; beats += 1) {
      if (holds()) return beats;
      this.planes.beat();
    }
    throw new Error(`it does not come about: ${holds}`);
  }

  /** Resumes the bulk links. Each later slice takes at least `slowerMs` longer than the first. */
  release(slowerMs = 0): void {
    const { planes } = this;
    const { catchUp } = planes.node(2).dataPlane;
    const take = catchUp.receiver.slice.bind(catchUp.receiver);
    let slices = 0;
    catchUp.receiver.slice = (...args) => {
      planes.nowMs += slowerMs * Math.min(2, slices++);
      return take(...args);
    };
    planes.holdsBulk = false;
    planes.settle();
  }
}

test('H6: a member rejects a snapshot that does not fit in memory, and the primary retries with backoff', (t) => {
  const fill = new Fill();
  const { context } = fill.planes.node(2);
  const { memory, arena } = context;
  const warnings: string[] = [];
  context.log.write = (level, message) => void (level === 'warn' && warnings.push(message));
  Object.assign(context, { memory: new NodeMemory(arena, MIB) });
  fill.release();
  t.deepEqual([fill.isDone, fill.loadedBytes], [false, 0]);
  t.regex(fill.put(), /applied/);
  const waits = [1, 2, 3].map(() => {
    fill.planes.holdsBulk = true;
    const beats = fill.beatsUntil(() => fill.isUnderWay);
    fill.release();
    return beats;
  });
  t.deepEqual(waits, [10, 20, 40]);
  t.is(warnings.length, 1);
  t.regex(warnings.join(), /no room.*--max-memory/);
  Object.assign(context, { memory });
  t.is(
    fill.beatsUntil(() => fill.isDone),
    80,
  );
});

test('H7: the primary throttles writes that outpace a snapshot transfer until the transfer completes', (t) => {
  const fill = new Fill();
  t.regex(fill.flood(), /KV_OVERLOADED/);
  fill.planes.beat(20);
  t.is(fill.flood(), 'none', 'writes do not wait for a stalled transfer');
  fill.planes.beat();
  t.false(fill.isUnderWay);
  t.regex(fill.put(), /applied/);
  fill.beatsUntil(() => fill.isUnderWay);
  t.regex(fill.flood(), /KV_OVERLOADED/);
  fill.planes.beat(15);
  t.regex(fill.put(), /KV_OVERLOADED/);
  fill.release();
  fill.planes.beat(3);
  fill.planes.decideProposed();
  t.true(fill.planes.entry.isr.includes(2));
  t.is(fill.planes.node(2).dataPlane.catchUp.receiver.installed, 1);
  t.regex(fill.put(), /applied/);
});

test('H7: both nodes abort a snapshot transfer that makes no progress', (t) => {
  const fill = new Fill();
  fill.release(3);
  fill.planes.holdsBulk = true;
  t.true(fill.loadedBytes > 0);
  t.is(
    fill.beatsUntil(() => !fill.isUnderWay),
    301,
  );
  t.is(fill.loadedBytes, 0);
});

test('H8: a snapshot transfer slows down when latency rises, unless the partition cannot accept writes until the transfer completes', (t) => {
  const [free, delayed, belowMin] = [new Fill(), new Fill(), new Fill()];
  belowMin.planes.change({ isr: [0], target: [0, 2] });
  free.release();
  delayed.release(3);
  belowMin.release(3);
  t.deepEqual([free.isDone, delayed.isDone, belowMin.isDone], [true, false, true]);
  t.true(delayed.beatsUntil(() => delayed.isDone) > 0);
});

test('H8: a joining member receives its partition snapshots at most four at a time', (t) => {
  const planes = new Planes(4, 1);
  const epoch = planes.entry.epoch + 5;
  const partitions = [0, 1, 2, 3, 4];
  const place = (changes: (primary: number) => object): void => {
    planes.decide(partitions.reduce((map, id) => withPartition(map, id, changes(id % 3)), planes.clusterMap));
    planes.beat(10);
  };
  place((primary) => ({ primary, isr: [primary], target: [primary], epoch, firstEpoch: epoch }));
  const value = new Uint8Array(MIB);
  for (const id of partitions)
    planes.node(id % 3).context.replicas[id]?.state.keys.putLarge(value, 0, 1, value, epoch, 1, 0);
  planes.holdsBulk = true;
  place((primary) => ({ target: [primary, 3] }));
  planes.holdsBulk = false;
  const { catchUp } = planes.node(3).dataPlane;
  const take = catchUp.receiver.slice.bind(catchUp.receiver);
  let most = 0;
  catchUp.receiver.slice = (...args) => {
    most = Math.max(most, Math.floor(catchUp.bytes / MIB));
    return take(...args);
  };
  planes.beat(10);
  t.deepEqual([most, catchUp.receiver.installed], [4, 5]);
});

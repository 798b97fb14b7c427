/** C24: the lock table with permits, checked after every step against a model that knows only holders and queues. */
import assert from 'node:assert/strict';
import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { isCompatible, LockMode, mayWrite } from '../../src/base/lock-mode.ts';
import { AcquireOutcome, LockTable } from '../../src/lock/lock-table.ts';
import { PermitGrants } from '../../src/node/locks/permit-grants.ts';
import { EXPIRE_KEY } from '../../src/replication/entry-layout.ts';
import type { Primary } from '../../src/replication/primary.ts';
import fc from '../helpers/fast-check.ts';

const EPOCH = 3;
const KEYS = [0, 1];
const SESSIONS = 3;

interface Wanted {
  readonly key: number;
  readonly session: number;
  readonly mode: number;
  /** The number of permits and the limit. Both are 0 for an ordinary lock. */
  readonly count: number;
  readonly limit: number;
  readonly hasDelay: boolean;
}

interface Request extends Wanted {
  readonly number: number;
  state: 'waiting' | 'held' | 'abandoned';
  token: number;
  slots: number[];
}

class CheckedPermits {
  readonly table: LockTable = new LockTable(new Arena());
  /** All requests in the order of their arrival. */
  requests: Request[] = [];
  /** The keys of the entries that the primary has appended to grant more permits, and that are not applied yet. */
  readonly followUps: number[] = [];
  readonly seen: Set<string>;
  readonly #newestOfSlot: Map<string, number> = new Map();
  #grants: PermitGrants = this.#newPrimary();
  #now = 0;

  constructor(seen: Set<string> = new Set()) {
    this.seen = seen;
  }

  #newPrimary(): PermitGrants {
    const append = (_kind: number, _timeMs: number, body: Uint8Array): number =>
      this.followUps.push(body[EXPIRE_KEY] as number);
    return new PermitGrants(this.table, { append } as unknown as Primary);
  }

  #slotOf(key: number): number {
    return this.table.find(Uint8Array.of(key), 0, 1);
  }

  #of(key: number, isWaiting: boolean): Request[] {
    return this.requests.filter((one) => one.key === key && (one.state === 'waiting') === isWaiting);
  }

  #fits({ key, mode, count, limit }: Wanted): boolean {
    const holders = this.#of(key, false);
    const taken = holders.reduce((sum, holder) => sum + holder.count, 0);
    return holders.every((holder) => isCompatible(mode, holder.mode)) && (count === 0 || taken + count <= limit);
  }

  #remove(request: Request): void {
    this.requests = this.requests.filter((one) => one !== request);
  }

  #take(wanted: Wanted): Request {
    const number = this.table.requests.take(wanted.session, this.#now, wanted.mode, 0);
    this.table.requests.setPermits(number, wanted.count, wanted.limit);
    return { ...wanted, number, state: 'waiting', token: 0, slots: [] };
  }

  /** Applies one log entry, does what the primary does afterwards, and checks the result. */
  #apply(change: (now: number) => void): void {
    const { table } = this;
    this.#now += 1;
    table.clearChanges();
    change(this.#now);
    for (const number of table.granted.slice(0, table.grantedCount)) {
      const request = this.requests.find((one) => one.number === number) as Request;
      assert.equal(request, this.#of(request.key, true)[0], 'waiters are granted in FIFO order');
      this.#onGranted(request);
      this.#grants.onGranted(number);
    }
    if (this.#grants.hasWork) this.#grants.appendDue(this.#now);
    for (const key of KEYS) this.#check(key);
  }

  #onGranted(request: Request): void {
    assert.ok(this.#fits(request), 'a grant respects the modes and the limit');
    request.state = 'held';
    request.token = this.table.requests.tokenOperation(request.number);
    request.slots = this.#slotsOf(request);
    assert.equal(request.slots.length, request.count);
    for (const slot of request.slots) {
      assert.ok(slot < request.limit);
      assert.ok(request.token > (this.#newestOfSlot.get(`${request.key} ${slot}`) ?? 0), 'tokens grow per slot');
      this.#newestOfSlot.set(`${request.key} ${slot}`, request.token);
    }
  }

  #slotsOf({ number, count }: Request): number[] {
    const slots: number[] = [];
    const next = (from: number): number => (count === 0 ? -1 : this.table.permits.nextSlot(number, from));
    for (let slot = next(0); slot >= 0; slot = next(slot + 1)) slots.push(slot);
    return slots;
  }

  #check(key: number): void {
    const holders = this.#of(key, false);
    const [first] = this.#of(key, true);
    assert.equal(this.#slotOf(key) >= 0, holders.length > 0);
    if (first !== undefined && this.#fits(first))
      assert.ok(this.followUps.includes(key), 'an entry is pending for a waiter that fits');
    const limits = this.requests.filter((one) => one.key === key && one.count > 0).map(({ limit }) => limit);
    assert.equal(this.table.permits.limitOf(this.#slotOf(key)), Math.max(0, ...limits));
    for (const own of [4, 5, 7]) {
      const other = this.table.permits.otherLimitOf(this.#slotOf(key), own);
      assert.ok(other === 0 ? limits.every((limit) => limit === own) : other !== own && limits.includes(other));
    }
    const slots = holders.flatMap((holder) => holder.slots);
    assert.equal(new Set(slots).size, slots.length, 'no slot has two holders');
    for (const holder of holders.filter(({ count }) => count > 0)) {
      assert.deepEqual(this.#slotsOf(holder), holder.slots, 'a holder retains its slots');
      const sharing = holders.filter(({ mode, token }) => mayWrite(mode) && token === holder.token);
      assert.deepEqual(sharing, [holder], 'a permit shares its token with no other writer');
      assert.equal(this.table.isHeldUnder(this.#slotOf(key), EPOCH, holder.token), holder.state === 'held');
    }
  }

  acquire(wanted: Wanted, mayWait: boolean): void {
    this.#apply((now) => {
      const request = this.#take(wanted);
      const outcome = this.table.acquire(Uint8Array.of(wanted.key), 0, 1, request.number, EPOCH, now, now, mayWait);
      assert.equal(outcome, this.#expectedOutcome(wanted, mayWait));
      this.seen.add(`outcome ${outcome}`);
      if (outcome === AcquireOutcome.granted) this.#onGranted(request);
      if (outcome === AcquireOutcome.granted || outcome === AcquireOutcome.queued) this.requests.push(request);
    });
  }

  #expectedOutcome(wanted: Wanted, mayWait: boolean): number {
    const isNext = wanted.mode === LockMode.null || this.#of(wanted.key, true).length === 0;
    if (isNext && this.#fits(wanted)) return AcquireOutcome.granted;
    return mayWait ? AcquireOutcome.queued : AcquireOutcome.busy;
  }

  steal(key: number, session: number): void {
    if (this.#slotOf(key) < 0) return;
    this.#apply((now) => {
      const request = this.#take({ key, session, mode: LockMode.exclusive, count: 0, limit: 0, hasDelay: false });
      this.table.steal(this.#slotOf(key), request.number, EPOCH, now, now, () => undefined);
      for (const holder of this.#of(key, false)) if (holder.mode !== LockMode.null) this.#remove(holder);
      this.#onGranted(request);
      this.requests.push(request);
    });
  }

  /** Cancels a waiting request, releases a held one, or ends the lock-delay of a lost one. */
  end(request: Request): void {
    this.#apply((now) => {
      this.seen.add(`end ${request.state}`);
      this.#remove(request);
      if (request.state === 'waiting') this.table.cancel(request.number, EPOCH, now, now);
      else this.table.release(request.number, EPOCH, now, now);
    });
  }

  expireSession(session: number): void {
    const { table } = this;
    this.#apply((now) => {
      const own = this.requests.filter((one) => one.session === session && one.state !== 'abandoned');
      const waits = own.filter(({ state }) => state === 'waiting');
      const touched = waits.map(({ key }) => this.#slotOf(key));
      for (const wait of waits) table.endWait(wait.number);
      for (const held of own.filter(({ state }) => state === 'held')) {
        if (held.hasDelay) held.state = 'abandoned';
        if (held.hasDelay) table.abandon(held.number, now + 1);
        else table.release(held.number, EPOCH, now, now);
      }
      for (const slot of touched) table.settle(slot, EPOCH, now, now);
      for (const request of own) if (request.state !== 'abandoned') this.#remove(request);
    });
  }

  applyFollowUp(): void {
    const key = this.followUps.shift();
    if (key === undefined) return;
    this.seen.add('follow-up');
    this.#apply((now) => void (this.#slotOf(key) >= 0 && this.table.settle(this.#slotOf(key), EPOCH, now, now)));
  }

  /** Replaces the primary, which loses the entries that were not applied. */
  failOver(): void {
    if (this.followUps.splice(0).length > 0) this.seen.add('lost follow-up');
    this.#grants = this.#newPrimary();
    this.#apply(() => undefined);
  }
}

type Step = (model: CheckedPermits) => void;

const owner = { key: fc.constantFrom(0, 0, 0, 1), session: fc.nat(SESSIONS - 1), hasDelay: fc.boolean() };
const permits = fc.record({
  ...owner,
  mode: fc.constant(LockMode.concurrentWrite),
  count: fc.constantFrom(1, 1, 1, 2, 3, 4),
  limit: fc.constantFrom(4, 4, 4, 5, 7),
});
const ordinary = fc.record({
  ...owner,
  mode: fc.oneof(fc.nat(5), fc.constant(LockMode.concurrentWrite)),
  count: fc.constant(0),
  limit: fc.constant(0),
});

function steps<T>(weight: number, values: fc.Arbitrary<T>, take: (model: CheckedPermits, value: T) => void) {
  return { weight, arbitrary: values.map<Step>((value) => (model) => take(model, value)) };
}

const step: fc.Arbitrary<Step> = fc.oneof(
  steps(10, permits, (model, wanted) => model.acquire(wanted, true)),
  steps(2, permits, (model, wanted) => model.acquire(wanted, false)),
  steps(3, ordinary, (model, wanted) => model.acquire(wanted, true)),
  steps(10, fc.nat(7), (model, index) => {
    const request = model.requests[index % model.requests.length];
    if (request !== undefined) model.end(request);
  }),
  steps(2, owner.session, (model, session) => model.expireSession(session)),
  steps(1, fc.record(owner), (model, { key, session }) => model.steal(key, session)),
  steps(3, fc.constant(0), (model) => model.applyFollowUp()),
  steps(1, fc.constant(0), (model) => model.failOver()),
);

test('C24: a semaphore grants permits in FIFO order and within its limit, for random requests', async (t) => {
  const seen = new Set<string>();
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 120, size: 'max' }), (history) => {
      const model = new CheckedPermits(seen);
      for (const take of history) take(model);
      while (model.requests[0] !== undefined) model.end(model.requests[0]);
      const { table } = model;
      assert.deepEqual([table.size, table.requests.size, table.permits.bytes, ...table.permits.locks], [0, 0, 0]);
    }),
    { numRuns: 300 },
  );
  const outcomes = Object.values(AcquireOutcome).filter((outcome) => outcome !== AcquireOutcome.deadlock);
  const expected = ['end abandoned', 'end held', 'end waiting', 'follow-up', 'lost follow-up'];
  t.deepEqual([...seen].sort(), [...expected, ...outcomes.map((outcome) => `outcome ${outcome}`)]);
});

/** Returns how many requests the table reads to pass a permit on, while `waiters` requests are queued. */
function readsPerGrant(waiters: number): number {
  const table = new LockTable(new Arena());
  const { requests } = table;
  const all = Array.from({ length: 8 + waiters }, (_, index) => {
    const request = requests.take(0, index + 1, LockMode.concurrentWrite, 0);
    requests.setPermits(request, 1, 8);
    table.acquire(Uint8Array.of(1), 0, 1, request, EPOCH, index + 1, 0, true);
    return request;
  });
  let reads = 0;
  for (const name of ['permits', 'mode', 'lock', 'attachment', 'sequence'] as const) {
    const read = requests[name].bind(requests);
    requests[name] = (request: number): number => {
      reads += 1;
      return read(request);
    };
  }
  table.release(all[0] as number, EPOCH, all.length + 1, 0);
  assert.deepEqual(table.granted, [all[8]]);
  new PermitGrants(table, {} as Primary).onGranted(all[8] as number);
  return reads;
}

test('L12: the work to hand a semaphore permit to the next waiter does not grow with the queue', (t) => {
  t.is(readsPerGrant(10_000), readsPerGrant(100));
});

/** Drives schedulers and the real executor with random units and failures, and checks the rules X4 and X7 to X9. */
import test from 'ava';
import { KeyvalError } from '../../../src/errors.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import type { Call, Effect } from '../../../src/redis/commands/command.ts';
import { OutageError, replyOfError } from '../../../src/redis/errors.ts';
import { Executor } from '../../../src/redis/execution/executor.ts';
import type { NativeKeys } from '../../../src/redis/execution/native-keys.ts';
import { Scheduler } from '../../../src/redis/execution/scheduler.ts';
import type { Transactions } from '../../../src/redis/execution/transactions.ts';
import { type Outcome, Unit } from '../../../src/redis/execution/unit.ts';
import type { ReplyError } from '../../../src/redis/reply.ts';
import fc from '../../helpers/fast-check.ts';

const submission = fc.record({
  connection: fc.constantFrom(0, 0, 0, 1),
  slot: fc.constantFrom('a', 'b', 'c'),
  effect: fc.constantFrom<Effect>('read', 'write', 'write', 'delete', 'script', 'several'),
  form: fc.constantFrom('native', 'transaction', 'alone'),
});
const ending = fc.record({
  request: fc.nat(5),
  result: fc.constantFrom('done', 'done', 'done', 'first only', 'rejected', 'outage'),
});
type ValueOf<T> = T extends fc.Arbitrary<infer V> ? V : never;
type Result = ValueOf<typeof ending>['result'];

interface Item extends ValueOf<typeof submission> {
  readonly unit: Unit;
  /** What the cluster did with the unit's last request. */
  result: Result | 'in flight' | null;
  outcome?: Outcome;
}

function check(isMet: boolean, rule: string): void {
  if (!isMet) throw new Error(rule);
}

class Model {
  readonly items: Item[] = [];
  readonly requests: { readonly items: Item[]; end(result: Result): void }[] = [];
  readonly #violations: string[] = [];
  readonly #isStrict: boolean;
  readonly #schedulers: Scheduler[];

  constructor(isStrict: boolean) {
    const run = (units: Unit[]): Promise<Outcome[]> => this.#request(units);
    const transactions = { run, mayShare: () => true } as unknown as Transactions;
    const executor = new Executor(
      { ports: { timers: { atTurnEnd: queueMicrotask }, clock: { monotonicMs: () => 0 } } } as unknown as NodeContext,
      {} as NativeKeys,
      transactions,
      (error) => replyOfError(error) as ReplyError,
    );
    this.#isStrict = isStrict;
    this.#schedulers = [0, 1].map(
      () =>
        new Scheduler(
          executor,
          () => undefined,
          () => undefined,
        ),
    );
    for (const scheduler of this.#schedulers) scheduler.trySetOrder(isStrict);
  }

  /** Returns the earlier units that must take effect before this one. */
  #predecessorsOf(item: Item): Item[] {
    const isRelease = item.effect !== 'read' && item.effect !== 'write';
    return this.items.slice(0, this.items.indexOf(item)).filter(({ connection, slot, effect }) => {
      const isOtherWrite = effect !== 'read' && (effect !== item.effect || effect === 'several');
      return connection === item.connection && (this.#isStrict || slot === item.slot || (isRelease && isOtherWrite));
    });
  }

  #request(units: readonly Unit[]): Promise<Outcome[]> {
    const items = units.map((unit) => this.items.find((item) => item.unit === unit) as Item);
    for (const [at, item] of items.entries()) {
      const isReady = (earlier: Item): boolean =>
        earlier.result === 'done' || earlier.result === 'rejected' || items.slice(0, at).includes(earlier);
      if (!this.#predecessorsOf(item).every(isReady)) this.#violations.push('a unit overtook one that it must follow');
      if (item.result !== null || item.outcome !== undefined)
        this.#violations.push('a unit ran twice or after its reply');
      if (items.length > 1 && (item.form === 'alone' || item.slot !== items[0]?.slot))
        this.#violations.push('a batch has a unit that does not belong in it');
      item.result = 'in flight';
    }
    return new Promise((resolve, reject) => {
      const end = (result: Result): void => {
        const done = result === 'first only' ? items.slice(0, 1) : items;
        for (const item of items) item.result = null;
        if (result !== 'rejected' || items.length === 1)
          for (const item of done) item.result = result === 'first only' ? 'done' : result;
        if (result === 'outage') reject(new KeyvalError('KV_AMBIGUOUS', 'no reply'));
        else if (result === 'rejected') reject(new KeyvalError('KV_OUT_OF_MEMORY', 'no memory'));
        else resolve(done.map(() => ['done']));
      };
      // The executor repeats a rejected batch of one unit, so only a unit that runs alone is rejected for good.
      const isRepeated = units.length === 1 && units[0]?.state === 'batched';
      this.requests.push({ items, end: (result) => end(isRepeated && result === 'rejected' ? 'done' : result) });
    });
  }

  submit(submitted: ValueOf<typeof submission>): void {
    const send = submitted.form === 'native' ? () => this.#request([unit]).then(() => 'done') : undefined;
    const unit: Unit = new Unit(
      submitted.slot,
      submitted.effect,
      [{ command: { send }, script: null, args: [] } as unknown as Call],
      [],
      (outcome) => {
        if (item.outcome !== undefined) this.#violations.push('a unit ended twice');
        item.outcome = outcome;
      },
    );
    const item: Item = { ...submitted, unit, result: null };
    unit.isAlone = submitted.form === 'alone';
    this.items.push(item);
    this.#schedulers[submitted.connection]?.add(unit);
  }

  /** Checks the rules. Call it when no microtasks are pending. */
  verify(): void {
    check(this.#violations.length === 0, `${this.#violations}`);
    for (const item of this.items) {
      const { result, outcome, slot } = item;
      const predecessors = this.#predecessorsOf(item);
      if (result === 'in flight') check(outcome === undefined, 'a reply left before its commit');
      else if (result === 'done') check(`${outcome}` === 'done', 'a committed unit lacks its reply');
      else if (result === 'outage') check((outcome as OutageError).isAmbiguous, 'doubt was not reported');
      else if (result === 'rejected') check(`${(outcome as ReplyError).message}`.startsWith('OOM'), 'no OOM');
      else if (outcome !== undefined) {
        check(outcome instanceof OutageError && !outcome.isAmbiguous, 'a unit failed without having run alone');
        const hasFailed = (other: Item): boolean => other.outcome instanceof OutageError;
        check(
          this.items.some((other) => other.connection === item.connection && other !== item && hasFailed(other)),
          'a unit failed without an outage',
        );
      } else {
        const isSlotBusy = this.requests.some(({ items }) => items[0]?.slot === slot);
        check(isSlotBusy || predecessors.some((earlier) => earlier.outcome === undefined), 'a unit waits needlessly');
      }
    }
  }
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

for (const order of ['slot', 'strict'])
  test(`with ${order} order, random units keep their order, end once, and never run after a failure that they follow`, async (t) => {
    const steps = fc.array(fc.oneof(fc.array(submission, { minLength: 1, maxLength: 4 }), ending), {
      maxLength: 20,
      size: 'max',
    });
    const property = fc.property(steps, async (all) => {
      const model = new Model(order === 'strict');
      const { requests } = model;
      for (let at = 0; at < all.length || requests.length > 0; at += 1) {
        const step = all[at] ?? { request: 0, result: 'done' };
        if (Array.isArray(step)) for (const one of step) model.submit(one);
        else requests.splice(step.request % Math.max(1, requests.length), 1)[0]?.end(step.result);
        await settled();
        model.verify();
      }
      check(
        model.items.every(({ outcome }) => outcome !== undefined),
        'a unit never ended',
      );
    });
    await t.notThrowsAsync(fc.assert(property, { numRuns: 200 }));
  });

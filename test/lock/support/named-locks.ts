/**
 * Wraps a lock table with readable names, as in `acquire('a', 'anna', 'read')`. It numbers the operations
 * automatically.
 */
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { AcquireOutcome, LockTable } from '../../../src/lock/lock-table.ts';

const NONE = -1;
export const EPOCH = 9;
const NAMES = ['anna', 'bert', 'carl', 'dora'];
export type Mode = 'null' | 'concurrent read' | 'concurrent write' | 'read' | 'protected write' | 'write';
const MODES: Readonly<Record<Mode, number>> = {
  null: LockMode.null,
  'concurrent read': LockMode.concurrentRead,
  'concurrent write': LockMode.concurrentWrite,
  read: LockMode.protectedRead,
  'protected write': LockMode.protectedWrite,
  write: LockMode.exclusive,
};
const OUTCOMES = Object.keys(AcquireOutcome);
const MODE_NAMES = Object.keys(MODES);

export class NamedLocks {
  readonly table: LockTable = new LockTable(new Arena());
  operation = 0;
  /** The request made last. */
  last: number = NONE;

  #next(): number {
    this.operation += 1;
    this.table.clearChanges();
    return this.operation;
  }

  /** Returns `granted`, `queued` or `busy`. The request's sequence number is the operation number. */
  acquire(key: string, who: string, mode: Mode = 'write', mayWait = true): string {
    const bytes = Buffer.from(`..${key}.`);
    const now = this.#next();
    this.last = this.table.requests.take(NAMES.indexOf(who), now, MODES[mode], 0);
    const outcome = this.table.acquire(bytes, 2, bytes.length - 1, this.last, EPOCH, now, 1000 + now, mayWait);
    return OUTCOMES[outcome] as string;
  }

  /** Like `acquire`, but does not wait. */
  attempt(key: string, who: string, mode: Mode = 'write'): string {
    return this.acquire(key, who, mode, false);
  }

  slot(key: string): number {
    const bytes = Buffer.from(key);
    return this.table.find(bytes, 0, bytes.length);
  }

  #granted(key: string): number[] {
    const { table } = this;
    return chain(table.firstGranted(this.slot(key)), (request) => table.grantedAfter(request));
  }

  #queue(key: string): number[] {
    const { table } = this;
    return chain(table.firstWaiter(this.slot(key)), (request) => table.waiterAfter(request));
  }

  #isOf(who: string): (request: number) => boolean {
    return (request) => this.table.requests.attachment(request) === NAMES.indexOf(who);
  }

  /** Returns the request through which `who` holds the lock. */
  grantOf(key: string, who: string): number {
    return this.#granted(key).find(this.#isOf(who)) as number;
  }

  waitOf(key: string, who: string): number {
    return this.#queue(key).find(this.#isOf(who)) as number;
  }

  convert(key: string, who: string, mode: Mode, mayWait = true): string {
    const now = this.#next();
    const held = this.grantOf(key, who);
    return OUTCOMES[this.table.convert(held, MODES[mode], now, EPOCH, now, 1000 + now, mayWait)] as string;
  }

  release(key: string, who: string): void {
    const now = this.#next();
    this.table.release(this.grantOf(key, who), EPOCH, now, 1000 + now);
  }

  /** Cancels a wait for the lock or a pending conversion. */
  cancel(key: string, who: string): void {
    const now = this.#next();
    const held = this.grantOf(key, who);
    const converts = held !== undefined && this.table.conversionOf(held) !== undefined;
    this.table.cancel(converts ? held : this.waitOf(key, who), EPOCH, now, 1000 + now);
  }

  /** Reverts a conversion that was granted. */
  revert(key: string, who: string): void {
    const now = this.#next();
    this.table.revert(this.grantOf(key, who), EPOCH, now, 1000 + now);
  }

  abandon(key: string, who: string, untilMs: number): void {
    this.#next();
    this.table.abandon(this.grantOf(key, who), untilMs);
  }

  /** Releases the abandoned grants with this token whose lock-delay has ended by `atMs`. */
  endDelay(key: string, token: number, atMs: number = Number.POSITIVE_INFINITY): void {
    const now = this.#next();
    const { table } = this;
    const due = (): number => (this.slot(key) < 0 ? NONE : table.findExpiredDelay(this.slot(key), EPOCH, token, atMs));
    for (let request = due(); request !== NONE; request = due()) table.release(request, EPOCH, now, 1000 + now);
  }

  // ---- Readable views of the state.

  /** Lists the holders with their modes and tokens, such as `anna read 3`. */
  holders(key: string): string[] {
    if (this.slot(key) < 0) return [];
    return this.#granted(key).map((request) => `${this.#who(request)} ${this.table.requests.tokenOperation(request)}`);
  }

  /** Lists the queued requests with their requested modes, such as `anna write`. */
  waiters(key: string): string[] {
    if (this.slot(key) < 0) return [];
    return this.#queue(key).map((request) => `${this.#name(request)} ${MODE_NAMES[this.table.wantedMode(request)]}`);
  }

  /** Returns whether a write with this fencing token is allowed (L9). */
  isFence(key: string, token: number): boolean {
    return this.table.isHeldUnder(this.slot(key), EPOCH, token);
  }

  /** Lists the pending conversions with their requested modes, such as `anna write`. */
  converting(key: string): string[] {
    const { table } = this;
    return chain(table.firstConverting(this.slot(key)), (request) => table.convertingAfter(request)).map(
      (request) => `${this.#name(request)} ${MODE_NAMES[table.conversionOf(request)?.mode as number]}`,
    );
  }

  /** Lists the waiters that the last operation granted. */
  get news(): string[] {
    return this.table.granted.slice(0, this.table.grantedCount).map((request) => this.#who(request));
  }

  #who(request: number): string {
    return `${this.#name(request)} ${MODE_NAMES[this.table.requests.mode(request)]}`;
  }

  #name(request: number): string {
    return NAMES[this.table.requests.attachment(request)] ?? 'nobody';
  }
}

function chain(first: number, after: (request: number) => number): number[] {
  const requests: number[] = [];
  for (let request = first; request !== NONE; request = after(request)) requests.push(request);
  return requests;
}

/**
 * Checks the invariants of the bank scenario, in which clients transfer money between accounts during faults. The
 * checks do no I/O: the workload passes in what it has observed.
 */
import type { WatchEvent, WatchUpdate } from '../../../src/client/watch/updates.ts';
import { Checklist } from '../checklist.ts';
import { accountsOf, BANKS, banksUnder, isCounter, isEphemeral, TOTAL } from './keys.ts';

/** The names of the bank scenario's checks. A run fails if any of them was never performed. */
const CHECKS = [
  'totals in transactions',
  'totals in mirrors',
  'totals in watches',
  'totals in backups',
  'backups without ephemeral keys',
  'transfers applied exactly once',
  'events without gap or duplicate',
  'mirrors and watches converged',
  'registrations present at the end',
  'rolling restarts without a reset',
] as const;
type CheckName = (typeof CHECKS)[number];

export type Keys = ReadonlyMap<string, string | null>;

export class Audit extends Checklist<CheckName> {
  /** One message for each time that a watch or a mirror (a client's local copy of a prefix) had to reload its keys. */
  readonly resets: string[] = [];

  constructor() {
    super(CHECKS);
  }

  /** Checks that all accounts of a bank exist, that none is overdrawn, and that they add up to the opening total. */
  checkTotal(name: CheckName, source: string, bank: number, keys: Keys): void {
    const balances = accountsOf(bank).map((key) => Number(keys.get(key) ?? Number.NaN));
    const total = balances.reduce((sum, balance) => sum + balance, 0);
    const isValid = total === TOTAL && balances.every((balance) => balance >= 0);
    this.check(
      name,
      isValid ? null : `${source}: bank ${bank} has the balances ${balances}, expected a total of ${TOTAL}`,
    );
  }

  checkBackup(file: string, keys: Keys): void {
    for (const bank of BANKS) this.checkTotal('totals in backups', file, bank, keys);
    const key = [...keys.keys()].find(isEphemeral);
    this.check(
      'backups without ephemeral keys',
      key === undefined ? null : `${file} contains the ephemeral key ${key}`,
    );
  }

  onReset(source: string, reason: string): void {
    this.resets.push(`${source} was reset (${reason})`);
    this.count(`resets: ${reason}`);
    if (reason === 'data-loss') this.fail(`${source} reported data loss, although only one node failed at a time`);
  }
}

/**
 * Checks that each money transfer made by one client loop is applied exactly once. Every transfer also increments a
 * counter key. This class tracks the lowest and highest value that the counter may have, and checks each value read.
 */
export class CounterAudit {
  readonly key: string;
  readonly #audit: Audit;
  #least = 0;
  /**
   * The highest value that the counter may have: its lowest possible value plus the transfers with an unknown outcome.
   */
  #most = 0;

  constructor(audit: Audit, key: string) {
    this.#audit = audit;
    this.key = key;
  }

  onAcknowledged(): void {
    this.#least += 1;
    this.#most += 1;
  }

  onUnknownOutcome(): void {
    this.#most += 1;
  }

  onRead(value: number): void {
    const isValid = value >= this.#least && value <= this.#most;
    const problem = isValid ? null : `${this.key} counts ${value} transfers, expected ${this.#least} to ${this.#most}`;
    this.#audit.check('transfers applied exactly once', problem);
    this.#least = value;
    if (!isValid) this.#most = value;
  }
}

/** Rebuilds the keys from the updates of one watch, and checks each update. */
export class WatchAudit {
  readonly keys: Map<string, string | null> = new Map();
  readonly #audit: Audit;
  readonly #name: string;
  readonly #banks: readonly number[];
  readonly #revisions: Map<string, bigint> = new Map();
  #hasStarted = false;
  #isComplete = false;

  constructor(audit: Audit, name: string, prefix: string) {
    this.#audit = audit;
    this.#name = name;
    this.#banks = banksUnder(prefix);
  }

  onUpdate(update: WatchUpdate<string>): void {
    if (update.type === 'stale') this.#audit.count('stale watches');
    else if (update.type === 'changes') for (const event of update.events) this.#onEvent(event);
    else if (update.type === 'synced') {
      this.#hasStarted = true;
      this.#isComplete = true;
    } else {
      if (this.#hasStarted) this.#audit.onReset(this.#name, update.reason);
      this.#isComplete = false;
      this.keys.clear();
      this.#revisions.clear();
    }
    if (!this.#isComplete) return;
    for (const bank of this.#banks) this.#audit.checkTotal('totals in watches', this.#name, bank, this.keys);
  }

  #onEvent(event: WatchEvent<string>): void {
    const { type, key, value, revision } = event;
    const problem = this.#findProblem(event);
    this.#audit.check('events without gap or duplicate', problem && `${this.#name}: ${key} ${problem}`);
    this.#revisions.set(key, revision);
    if (type === 'put') this.keys.set(key, value);
    else this.keys.delete(key);
  }

  /**
   * Describes what is wrong with a watch event, or returns null. A key's revision must increase, and a transfer counter
   * must increase by exactly 1, or else the watch has lost an event.
   */
  #findProblem({ key, value, revision }: WatchEvent<string>): string | null {
    const previousRevision = this.#revisions.get(key);
    if (previousRevision === undefined) return null;
    if (revision <= previousRevision) return `went from revision ${previousRevision} to ${revision}`;
    const previous = this.keys.get(key);
    return isCounter(key) && Number(value) !== Number(previous) + 1 ? `went from ${previous} to ${value}` : null;
  }
}

/** Describes the first difference between a copy of a prefix and the cluster's keys. Returns null if there is none. */
export function findDifference(prefix: string, copy: Keys, actual: Keys): string | null {
  const keys = [...copy.keys(), ...[...actual.keys()].filter((key) => key.startsWith(prefix))];
  const key = keys.find((one) => copy.get(one) !== actual.get(one));
  return key === undefined ? null : `has ${copy.get(key)} for ${key}, but the cluster has ${actual.get(key)}`;
}

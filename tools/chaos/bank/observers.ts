/** The watches, mirrors (local copies of a prefix) and ephemeral keys that clients maintain during the transfers. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, KeyvalError } from '../../../src/index.ts';
import { type Audit, findDifference, type Keys, WatchAudit } from './audit.ts';
import { BANKS, banksUnder, prefixOf, ROOT, tellerOf } from './keys.ts';

/** The lease of the ephemeral keys. It is shorter than some faults, so that the keys sometimes expire. */
const REGISTRATION_LEASE_MS = 2000;
const SETTLE_MS_MAX = 60_000;
const SETTLE_CHECK_MS = 200;

/**
 * Compares a watch, a mirror or an ephemeral key with the keys read from the cluster. Returns the mismatch, or null.
 */
type Comparison = (actual: Keys) => string | null;

/**
 * Runs the bank scenario's watches, mirrors (local copies of a prefix) and ephemeral keys. Each one stops when its
 * client is closed.
 */
export class Observers {
  readonly #audit: Audit;
  readonly #copies: Comparison[] = [];
  readonly #tellers: Comparison[] = [];

  /**
   * Starts a watch and a mirror (a local copy of the keys) on each bank's key prefix, and on the prefix of all banks.
   * Also registers one ephemeral key per bank.
   */
  static async start(clients: readonly Client[], audit: Audit): Promise<Observers> {
    const observers = new Observers(audit);
    const clientAt = (index: number): Client => clients[index % clients.length] as Client;
    for (const [index, prefix] of [...BANKS.map(prefixOf), ROOT].entries()) {
      await observers.#addMirror(clientAt(index), prefix);
      await observers.#addWatch(clientAt(index + 1), prefix);
    }
    for (const bank of BANKS) await observers.#addTeller(clientAt(bank + 2), tellerOf(bank), `teller of bank ${bank}`);
    return observers;
  }

  private constructor(audit: Audit) {
    this.#audit = audit;
  }

  async #addMirror(client: Client, prefix: string): Promise<void> {
    const audit = this.#audit;
    const name = `the mirror of ${prefix}`;
    const banks = banksUnder(prefix);
    const mirror = await client.mirror(prefix);
    mirror.on('change', (events) => {
      for (const bank of banks) audit.checkTotal('totals in mirrors', name, bank, mirror);
      // A mirror (a client's local copy of a key prefix) sometimes reloads all its keys, but has no event for that.
      // Changes with the cause `list` or `reset` occur only in a reload, so they are used to detect and record reloads.
      if (events.some(({ cause }) => cause === 'list' || cause === 'reset')) audit.onReset(name, 'mirror listed again');
    });
    mirror.on('error', (error) => audit.fail(`${name} stopped: ${error.message}`));
    this.#addCopy(name, prefix, mirror, () => mirror.stale);
  }

  /** Starts a watch on `prefix` and checks its updates. Resolves when the watch has caught up with the cluster. */
  #addWatch(client: Client, prefix: string): Promise<void> {
    const name = `the watch of ${prefix}`;
    const checker = new WatchAudit(this.#audit, name, prefix);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let isStale = true;
    const follow = async (): Promise<void> => {
      for await (const update of client.watch({ prefix })) {
        checker.onUpdate(update);
        if (update.type !== 'changes') isStale = update.type !== 'synced';
        if (!isStale) resolve();
      }
    };
    follow().catch((error: KeyvalError) => {
      if (error.code !== 'KV_CLOSED') this.#audit.fail(`${name} stopped: ${error.message}`);
      reject(error);
    });
    this.#addCopy(name, prefix, checker.keys, () => isStale);
    return promise;
  }

  #addCopy(name: string, prefix: string, keys: Keys, isStale: () => boolean): void {
    this.#copies.push((actual) => {
      const problem = isStale() ? 'is still stale' : findDifference(prefix, keys, actual);
      return problem && `${name} ${problem}`;
    });
  }

  async #addTeller(client: Client, key: string, value: string): Promise<void> {
    const registration = await client.register(key, value, { leaseMs: REGISTRATION_LEASE_MS });
    registration.on('lost', () => this.#audit.count('registrations lost'));
    registration.on('restored', () => this.#audit.count('registrations restored'));
    registration.on('error', (error) => this.#audit.fail(`${key} could not be restored: ${error.message}`));
    this.#tellers.push((actual) =>
      registration.registered && actual.get(key) === value ? null : `the registration of ${key} was not restored`,
    );
  }

  /**
   * Checks that all mirrors and watches converge to the keys in the cluster, and that all ephemeral keys exist. Call it
   * while no transfers run. Returns the cluster's keys.
   * @throws KeyvalError if the keys cannot be read in time.
   */
  async checkConvergence(client: Client): Promise<Keys> {
    for (const endMs = performance.now() + SETTLE_MS_MAX; ; await delay(SETTLE_CHECK_MS)) {
      const isLate = performance.now() > endMs;
      const actual = await readBanks(client).catch((error: unknown) => {
        if (isLate || !(error instanceof KeyvalError)) throw error;
        return null;
      });
      if (actual === null) continue;
      const copies = this.#copies.map((compare) => compare(actual));
      const tellers = this.#tellers.map((compare) => compare(actual));
      if (!isLate && [...copies, ...tellers].some((problem) => problem !== null)) continue;
      for (const problem of copies) this.#audit.check('mirrors and watches converged', problem);
      for (const problem of tellers) this.#audit.check('registrations present at the end', problem);
      return actual;
    }
  }
}

async function readBanks(client: Client): Promise<Keys> {
  return new Map(await Array.fromAsync(client.range({ prefix: ROOT }), ({ key, value }) => [key, value] as const));
}

/**
 * Logs store lag and store configuration problems (S20). A problem is logged once it has lasted for a while and then
 * every minute. The end of a lag is logged too.
 */
import type { StoreFacts } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';

const FIRST_MS = 5000;
const AGAIN_MS = 60_000;
/**
 * The grace period before a new cluster logs that its store is not in use. It first needs an election and an open store
 * on every node.
 */
const FIRST_START_MS = 30_000;

export class StoreLog {
  readonly #context: NodeContext;
  #lagToldMs: number = Number.NEGATIVE_INFINITY;
  #troubleDueMs: number = Number.POSITIVE_INFINITY;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Logs the store's lag and the configuration problem `trouble`, if either is due to be logged. Backups are allowed
   * twice the lag of primaries, because they delay their batches by five seconds.
   */
  look({ name: store, lagMs, backupLagMs, failure }: StoreFacts, trouble: string | null, isFirstStart: boolean): void {
    const { log, nowMs } = this.#context;
    const lags = lagMs > FIRST_MS || backupLagMs > 2 * FIRST_MS;
    if (lags && nowMs - this.#lagToldMs >= AGAIN_MS) {
      this.#lagToldMs = nowMs;
      log.write('warn', 'store lags', { store, lagMs, backupLagMs, failure });
    } else if (!lags && this.#lagToldMs > Number.NEGATIVE_INFINITY) {
      this.#lagToldMs = Number.NEGATIVE_INFINITY;
      log.write('info', 'store lags no more', { store });
    }
    if (trouble === null) this.#troubleDueMs = Number.POSITIVE_INFINITY;
    else if (this.#troubleDueMs === Number.POSITIVE_INFINITY)
      this.#troubleDueMs = nowMs + (isFirstStart ? FIRST_START_MS : FIRST_MS);
    else if (nowMs >= this.#troubleDueMs) {
      this.#troubleDueMs = nowMs + AGAIN_MS;
      log.write('error', 'store is not in use', { store, why: trouble });
    }
  }
}

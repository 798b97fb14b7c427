/** S20: tells the log of a lag, or of another trouble with the store, when it has lasted for a while, then each minute, and when it ends. */
import type { StoreFacts } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';

const FIRST_MS = 5000;
const AGAIN_MS = 60_000;
/** A new cluster needs an election and an open store on every node before it can activate the store. */
const FIRST_START_MS = 30_000;

export class StoreLog {
  readonly #context: NodeContext;
  #lagToldMs: number = Number.NEGATIVE_INFINITY;
  #troubleDueMs: number = Number.POSITIVE_INFINITY;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** `trouble`: one that no failed call of the store has told. Backups begin their batches after five seconds. */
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

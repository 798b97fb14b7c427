/**
 * Logs store lag and store configuration problems (S20). A problem is logged once it has lasted for a while and then
 * every minute. The end of a lag is logged once the overdue changes are stored.
 */
import type { StoreFacts } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';

const FIRST_LOG_MS = 5000;
const LOG_AGAIN_MS = 60_000;
const DEFAULT_AGAIN_MS = 3_600_000;
/**
 * The grace period before a new cluster logs that its store is not in use. It first needs an election and an open store
 * on every node.
 */
const FIRST_START_MS = 30_000;

export class StoreLog {
  readonly #context: NodeContext;
  #lagLoggedAtMs: number = Number.NEGATIVE_INFINITY;
  /** The last time at which this node's own writes were lagging. */
  #laggedAtMs = 0;
  #problemDueMs: number = Number.POSITIVE_INFINITY;
  #defaultDueMs: number | null = null;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Logs why the default store or the default mode is not in effect, if that lasts (S39). */
  updateDefault(why: string | null): void {
    const { log, nowMs } = this.#context;
    this.#defaultDueMs = why === null ? null : (this.#defaultDueMs ?? nowMs + FIRST_START_MS);
    if (this.#defaultDueMs === null || nowMs < this.#defaultDueMs) return;
    this.#defaultDueMs = nowMs + DEFAULT_AGAIN_MS;
    log.write('warn', 'writes are not durable yet', { why });
  }

  /**
   * Logs the store's lag and the configuration problem `problem`, if either is due to be logged. Backups are allowed
   * twice the lag of primaries, because they delay their batches by five seconds.
   * @param unstoredMs The age of the oldest change that the store lacks, even if another node must write it. A change of
   *   roles can end this node's lag although nothing was stored.
   */
  update(
    { name: store, lagMs, backupLagMs, failure }: StoreFacts,
    unstoredMs: number,
    problem: string | null,
    isFirstStart: boolean,
  ): void {
    const { log, nowMs } = this.#context;
    const lags = lagMs > FIRST_LOG_MS || backupLagMs > 2 * FIRST_LOG_MS;
    if (lags) this.#laggedAtMs = nowMs;
    const hasCaughtUp = !lags && nowMs - unstoredMs >= this.#laggedAtMs - FIRST_LOG_MS;
    if (lags && nowMs - this.#lagLoggedAtMs >= LOG_AGAIN_MS) {
      this.#lagLoggedAtMs = nowMs;
      log.write('warn', 'store lags', { store, lagMs, backupLagMs, failure });
    } else if (hasCaughtUp && this.#lagLoggedAtMs > Number.NEGATIVE_INFINITY) {
      this.#lagLoggedAtMs = Number.NEGATIVE_INFINITY;
      log.write('info', 'store lags no more', { store });
    }
    if (problem === null) this.#problemDueMs = Number.POSITIVE_INFINITY;
    else if (this.#problemDueMs === Number.POSITIVE_INFINITY)
      this.#problemDueMs = nowMs + (isFirstStart ? FIRST_START_MS : FIRST_LOG_MS);
    else if (nowMs >= this.#problemDueMs) {
      this.#problemDueMs = nowMs + LOG_AGAIN_MS;
      log.write('error', 'store is not in use', { store, why: problem });
    }
  }
}

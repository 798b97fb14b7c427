/** Limits a gateway's repeated warnings, so that a frequent cause neither floods the log nor hides another cause. */
import type { NodeContext } from '../node/context.ts';

const WARN_AGAIN_MS = 60_000;
const CAUSES_MAX = 16;

type Fields = Readonly<Record<string, string | number>>;

/** A log event that is written once a minute for each cause, and at most `CAUSES_MAX` times a minute. */
export class LimitedWarning {
  readonly #context: NodeContext;
  readonly #event: string;
  /** The time at which each recent cause was logged. */
  readonly #loggedAtMs: Map<string, number> = new Map();

  constructor(context: NodeContext, event: string) {
    this.#context = context;
    this.#event = event;
  }

  write(cause: Fields, details: Fields): void {
    const { log, nowMs } = this.#context;
    for (const [id, atMs] of this.#loggedAtMs) if (nowMs >= atMs + WARN_AGAIN_MS) this.#loggedAtMs.delete(id);
    const id = JSON.stringify(cause);
    if (this.#loggedAtMs.size >= CAUSES_MAX || this.#loggedAtMs.has(id)) return;
    this.#loggedAtMs.set(id, nowMs);
    log.write('warn', this.#event, { ...cause, ...details });
  }
}

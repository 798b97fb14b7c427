/** Decides when a script with many keys lets the node do other work (X24). */
import type { Clock } from '../../base/ports.ts';
import { type CommandSteps, Journal } from '../lua/journal.ts';
import { SUSPENDED } from '../lua/limits.ts';
import { type Reply, ReplyError } from '../reply.ts';
import { sizeOfReply } from '../requests.ts';
import type { Run } from './run.ts';

/**
 * The length of a slice. It ends at `progressMax`, or after `ms` if it has reached `progressMin`. Progress counts the
 * keys that were newly used or changed, and the first keys that were listed, so an endless loop makes none. A running
 * command gets `graceMs` more to finish, because each further slice costs a replay.
 */
const SLICE = { ms: 25, graceMs: 25, progressMin: 512, progressMax: 8192 } as const;
const JOURNAL_BYTES_MAX: number = 10 * 1024 * 1024;

export class Slices {
  readonly journal: Journal = new Journal();
  readonly #run: Run;
  readonly #clock: Clock;
  /** How many listed keys count as progress. None do if earlier scripts of the MULTI block have listed as many. */
  readonly #listedKeysMax: number;
  #replyBytes = 0;
  /** The progress before the slice's first command. */
  #startProgress: number = Number.POSITIVE_INFINITY;
  #endMs = 0;

  constructor(run: Run, clock: Clock) {
    this.#run = run;
    this.#clock = clock;
    this.#listedKeysMax = run.listedKeys < SLICE.progressMin ? SLICE.progressMin : 0;
  }

  /** Records that SCAN or KEYS has found `count` keys. */
  onListed(count: number): void {
    this.journal.listedKeys += count;
    this.#run.listedKeys += count;
  }

  /**
   * Records the start of a script's command, unless the slice is over.
   * @throws SUSPENDED if the command must wait for the next slice.
   */
  beforeCommand(): void {
    const total = this.#totalProgress;
    const progress = total - this.#startProgress;
    if (progress < 0) {
      this.#startProgress = total;
      this.#endMs = this.#clock.monotonicMs() + SLICE.ms;
    } else if (this.journal.canResume && this.#isDue(progress)) {
      this.#startProgress = Number.POSITIVE_INFINITY;
      throw SUSPENDED;
    }
    this.journal.isInCommand = true;
  }

  /**
   * Runs the current command and returns its reply. If an earlier slice has started the command, it continues that
   * slice's steps instead of starting `steps`.
   * @throws SUSPENDED if the remaining steps must wait for the next slice.
   */
  runSteps(steps: CommandSteps): Reply {
    const { journal } = this;
    const remaining = journal.unfinished ?? steps;
    for (;;) {
      journal.unfinished = null;
      const step = remaining.next();
      if (step.done) return step.value;
      if (this.#clock.monotonicMs() < this.#endMs + SLICE.graceMs) continue;
      journal.unfinished = remaining;
      journal.isInCommand = false;
      this.beforeCommand();
    }
  }

  /** Ends a slice that has run out of time. Returns false if it has made too little progress, or cannot be resumed. */
  endAfterProgress(): boolean {
    if (!this.journal.canResume || this.#totalProgress - this.#startProgress < SLICE.progressMin) return false;
    this.#startProgress = Number.POSITIVE_INFINITY;
    return true;
  }

  get #totalProgress(): number {
    return this.#run.used.size + this.#run.changes.size + Math.min(this.journal.listedKeys, this.#listedKeysMax);
  }

  #isDue(progress: number): boolean {
    return progress >= SLICE.progressMax || (progress >= SLICE.progressMin && this.#clock.monotonicMs() >= this.#endMs);
  }

  afterCommand(reply: Reply): Reply {
    this.#replyBytes += reply instanceof ReplyError ? 1024 + reply.message.length : sizeOfReply(reply);
    if (this.#replyBytes > JOURNAL_BYTES_MAX) this.journal.isComplete = false;
    return reply;
  }
}

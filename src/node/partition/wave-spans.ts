/**
 * Tracks the uncommitted entries of waves in one partition (R33). A wave takes effect at the instant at which any
 * partition commits one of its entries. Its other partitions then *trail* it, and hold back their reads until they have
 * committed theirs. No commit ever waits for another partition.
 */

/** The state that a node's primaries share. Waves are numbered in the order in which all logs contain them. */
export interface WaveProgress {
  /** The number of the latest wave that has taken effect. The earlier ones have then taken effect too. */
  effective: number;
}

/** The log positions `[start, end)` of a wave's entries. */
interface Span {
  readonly wave: number;
  readonly start: number;
  readonly end: number;
}

export class WaveSpans {
  /** True if there are no spans. Every get and commit tests it, so it is a field. */
  isEmpty = true;
  readonly #progress: WaveProgress;
  /** The spans that are not entirely committed, oldest first. The limit of the log's backlog bounds their number. */
  readonly #spans: Span[] = [];

  constructor(progress: WaveProgress) {
    this.#progress = progress;
  }

  /** True if a wave has taken effect whose entries this partition has not committed yet. */
  get isTrailing(): boolean {
    return !this.isEmpty && (this.#spans[0] as Span).wave <= this.#progress.effective;
  }

  /** The log position of the last entry that a read must wait for while the partition `isTrailing`. */
  get lastAwaited(): number {
    return (this.#spans.findLast(({ wave }) => wave <= this.#progress.effective) as Span).end - 1;
  }

  /** Records a wave's span. A partition without followers has already committed it. */
  add(span: Span, commit: number): void {
    this.#spans.push(span);
    this.isEmpty = false;
    this.onCommitted(commit);
  }

  /** Records that the entries before the log position `commit` are committed, or may be committed by another primary. */
  onCommitted(commit: number): void {
    for (let span = this.#spans[0]; span !== undefined; span = this.#spans[0]) {
      if (span.start < commit) this.#progress.effective = Math.max(this.#progress.effective, span.wave);
      if (span.end > commit) return;
      this.#spans.shift();
    }
    this.isEmpty = true;
  }
}

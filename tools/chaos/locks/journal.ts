/**
 * Writes the operation history (format kvh/1) of one client process in the chaos lock scenario. Each line is written
 * synchronously before the operation proceeds, so killing the process loses at most one partial line.
 */
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { KeyvalError } from '../../../src/index.ts';
import { NEVER_ANSWERED } from '../../simulate/scenario/never-answered.ts';

/** Each process has its own range of this many operation IDs. */
const IDS_PER_LIFE = 1e9;

/** The error codes that a client must never receive in the lock scenario. Any of them is reported as a bug. */
const NEVER: ReadonlySet<string> = new Set([...NEVER_ANSWERED, 'KV_FENCE_PARTITION']);

type Fields = Readonly<Record<string, unknown>>;

/**
 * An informational line in the history, which the checker ignores. `what` is `lost` for a lost lock, `early` for a wait
 * that timed out too soon, `error` for a failed request, `bug` for an error that must never occur, or `harm` for an
 * injected fault. `code` holds the cause of the loss, the error code or the kind of fault.
 */
export interface JournalNote {
  readonly t: 'note';
  readonly what: 'lost' | 'early' | 'error' | 'bug' | 'harm';
  readonly p: string;
  readonly ts: number;
  readonly code: string;
  readonly message: string;
}

export interface JournalOptions {
  readonly path: string;
  /** The number of this process, which is unique in the run. */
  readonly life: number;
  readonly nowNs: () => number;
}

export class Journal {
  readonly nowNs: () => number;
  readonly #file: number;
  #nextId: number;

  constructor({ path, life, nowNs }: JournalOptions) {
    this.#file = openSync(path, 'a');
    this.#nextId = life * IDS_PER_LIFE;
    this.nowNs = nowNs;
  }

  /** Records a call and returns its ID. Call it immediately before sending the request. */
  call(p: string, f: string, k: string, a: Fields, ts: number = this.nowNs()): number {
    const id = this.#nextId++;
    this.append({ t: 'call', id, p, ts, f, k, a });
    return id;
  }

  answered(id: number, o: Fields, ts: number = this.nowNs()): void {
    this.append({ t: 'ret', id, ts, r: 'ok', o });
  }

  /**
   * Records that operation `id` failed, and whether it certainly had no effect or its outcome is unknown. Rethrows any
   * error that is not a KeyvalError.
   */
  failed(id: number, p: string, error: unknown): void {
    const { outcome } = this.noted(p, error);
    this.append({ t: 'ret', id, ts: this.nowNs(), r: outcome === 'not-done' ? 'fail' : 'unknown' });
  }

  /** Records a failure as having an unknown outcome, because an earlier step of the operation may have taken effect. */
  doubtful(id: number, p: string, error: unknown): void {
    this.noted(p, error);
    this.append({ t: 'ret', id, ts: this.nowNs(), r: 'unknown' });
  }

  /** Records an error as a note and returns it. Rethrows any error that is not a KeyvalError. */
  noted(p: string, error: unknown): KeyvalError {
    if (!(error instanceof KeyvalError)) throw error;
    this.note(NEVER.has(error.code) ? 'bug' : 'error', p, error.code, error.message);
    return error;
  }

  note(what: JournalNote['what'], p: string, code: string, message: string): void {
    this.append({ t: 'note', what, p, ts: this.nowNs(), code, message } satisfies JournalNote);
  }

  /**
   * Appends one JSON line to the history file. The chaos scenario `recipes` also calls it to log its own event types.
   */
  append(line: object): void {
    writeFileSync(this.#file, `${JSON.stringify(line)}\n`);
  }

  close(): void {
    closeSync(this.#file);
  }
}

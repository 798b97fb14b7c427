/**
 * Maintains the progress file of an import (`FILE.import-progress`), which `--resume` reads. It records how much of the
 * input has been stored, the input's size and modification time, and the incarnations of the cluster's nodes. It is
 * replaced atomically a few times per second and removed when the import completes.
 */

import { usage } from '../../errors.ts';
import { type FileInfo, readSmallText, removeFile, writeAtomically } from '../../io/fs/long-files.ts';
import { systemClock } from '../../io/process/clock.ts';
import { type ClusterIdentity, checkNoRestart, isClusterIdentity, type RestartDetector } from './restart-detector.ts';

export interface ImportProgress {
  /** The size of the input file. An import can resume only if the size and the modification time are unchanged. */
  readonly size: number;
  readonly mtimeMs: number;
  /** The byte offset up to which every line has been stored or reported as invalid. */
  readonly offset: number;
  readonly lines: number;
  readonly rows: number;
  readonly failed: number;
  /** The cluster's name and node incarnations, or null until the import has connected. */
  readonly life: ClusterIdentity | null;
  /**
   * The SHA-256 of the NDJSON text if the input was converted from another format. `offset` and `lines` then refer to
   * the converted text.
   */
  readonly conversion?: string;
}

const PERIOD_MS = 200;

export const importProgressPathOf = (path: string): string => `${path}.import-progress`;

export class ImportProgressFile {
  readonly #path: string;
  #state: ImportProgress;
  #writtenAtMs = Number.NEGATIVE_INFINITY;
  #last: Promise<void> = Promise.resolve();
  #exists: boolean;
  #onWriteError: ((message: string) => void) | null;

  private constructor(path: string, state: ImportProgress, resume: boolean, onWriteError: (message: string) => void) {
    this.#path = path;
    this.#state = state;
    this.#exists = resume;
    this.#onWriteError = onWriteError;
  }

  /**
   * Starts tracking a new import or, with `resume`, loads the progress file. If the progress file cannot be written
   * later, `onWriteError` is called once and the import continues without it.
   * @throws KeyvalError KV_USAGE if there is nothing to resume or the input file has changed.
   */
  static async open(
    path: string,
    { size, mtimeMs }: FileInfo,
    resume: boolean,
    onWriteError: (message: string) => void,
  ): Promise<ImportProgressFile> {
    const fresh: ImportProgress = { size, mtimeMs, offset: 0, lines: 0, rows: 0, failed: 0, life: null };
    if (!resume) return new ImportProgressFile(path, fresh, false, onWriteError);
    const text = await readSmallText(importProgressPathOf(path));
    if (text === null)
      throw usage(`${importProgressPathOf(path)} does not exist, so there is no import to resume; omit --resume`);
    const state = parseProgress(text, importProgressPathOf(path));
    if (state.size !== size || state.mtimeMs !== mtimeMs) {
      throw usage(`${path} has changed since the import was interrupted; import it from the start, without --resume`);
    }
    return new ImportProgressFile(path, state, true, onWriteError);
  }

  /**
   * Records that the file was converted to the NDJSON with this SHA-256; null means that it was not converted.
   * @throws KeyvalError KV_USAGE if the interrupted import read the file differently
   */
  setConversion(digest: string | null): void {
    if (this.#exists && digest !== (this.#state.conversion ?? null)) {
      throw usage(`the interrupted import read ${this.#path} differently; repeat its options, or leave out --resume`);
    }
    if (digest !== null) this.#state = { ...this.#state, conversion: digest };
  }

  /**
   * Records the cluster's node incarnations or, when resuming, checks them against the saved ones.
   * @throws KeyvalError KV_USAGE if the cluster is a different one or a node has restarted since the interruption.
   */
  begin(cluster: RestartDetector): void {
    const { life } = this.#state;
    if (life === null) this.#state = { ...this.#state, life: cluster.identity };
    else {
      checkNoRestart(
        life,
        cluster.identity,
        'the rows imported earlier may be lost; import the file from the start, without --resume',
      );
      cluster.adopt(life);
    }
  }

  get state(): ImportProgress {
    return this.#state;
  }

  /** True if a progress file exists, so that the import can be resumed. */
  get exists(): boolean {
    return this.#exists;
  }

  /** Records further progress. The file is written at most every 200 ms, so this usually resolves immediately. */
  async advance(offset: number, lines: number, rows: number, failed: number): Promise<void> {
    const before = this.#state;
    this.#state = {
      ...before,
      offset,
      lines: before.lines + lines,
      rows: before.rows + rows,
      failed: before.failed + failed,
    };
    if (systemClock.monotonicMs() - this.#writtenAtMs >= PERIOD_MS) await this.write();
  }

  /** Writes the progress file. Writes are serialized, because each one replaces the file. */
  write(): Promise<void> {
    this.#writtenAtMs = systemClock.monotonicMs();
    this.#last = this.#last.then(() => this.#write());
    return this.#last;
  }

  async #write(): Promise<void> {
    try {
      await writeAtomically(importProgressPathOf(this.#path), `${JSON.stringify(this.#state)}\n`);
      this.#exists = true;
    } catch (error) {
      this.#onWriteError?.(error instanceof Error ? error.message : String(error));
      this.#onWriteError = null;
    }
  }

  async remove(): Promise<void> {
    await this.#last;
    if (this.#exists) await removeFile(importProgressPathOf(this.#path));
  }
}

function parseProgress(text: string, path: string): ImportProgress {
  try {
    const state = JSON.parse(text) as ImportProgress;
    const numbers = [state.size, state.mtimeMs, state.offset, state.lines, state.rows, state.failed];
    const isNumbers = numbers.every((number) => typeof number === 'number' && number >= 0);
    // The offset counts UTF-8 bytes, so for a UTF-16 input it can be up to 1.5 times the file size.
    const isInFile = typeof state.conversion === 'string' || state.offset <= 2 * state.size;
    if (isNumbers && isInFile && isClusterIdentity(state.life)) return state;
  } catch {
    // Invalid JSON is reported by the error below.
  }
  throw usage(`${path} is not a valid import progress file; import the file from the start, without --resume`);
}

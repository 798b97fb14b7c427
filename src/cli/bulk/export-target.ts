/**
 * The destinations of an export: standard output or a file.
 *
 * A file is written as `FILE.partial` and renamed at the end, so `FILE` is always complete. After each partition, the
 * progress file `FILE.progress` is replaced atomically. It records the number of completed partitions, the output
 * length at that point and the incarnations of the nodes. `--resume` truncates the output to that length and continues.
 */
import { counted } from '../../base/counted.ts';
import { usage } from '../../errors.ts';
import {
  fileInfo,
  GrowingFile,
  readSmallText,
  removeFile,
  removeLeftover,
  writeAtomically,
} from '../../io/fs/long-files.ts';
import { print } from '../shared/streams.ts';
import { FileOutput, type Output, StreamOutput } from './output.ts';
import { type ClusterIdentity, checkNoRestart, isClusterIdentity } from './restart-detector.ts';

/** The contents of an export's progress file. */
export interface ExportProgress {
  /** The number of completed partitions, which is also the index of the next partition to export. */
  readonly partitions: number;
  /** The total number of partitions in the cluster. */
  readonly partitionsTotal: number;
  readonly prefix: string;
  readonly rows: number;
  /** The length of the output file after the last completed partition. */
  readonly bytes: number;
  /** The cluster's name and node incarnations. */
  readonly life: ClusterIdentity;
  /** True if the export may overwrite an existing file. */
  readonly force: boolean;
}

export const partialOf = (path: string): string => `${path}.partial`;
export const progressPathOf = (path: string): string => `${path}.progress`;

export class ExportTarget {
  /** The progress at the start of this run. It is nonzero if an interrupted export is being resumed. */
  readonly before: ExportProgress;
  readonly #output: Output;
  #state: ExportProgress;

  /** The default output is standard output, which receives each page immediately. */
  constructor(before: ExportProgress, output: Output = new StreamOutput(print, 0)) {
    this.before = before;
    this.#output = output;
    this.#state = before;
  }

  /**
   * Starts or resumes an export to a file.
   * @throws KeyvalError KV_USAGE if the file exists and `--force` is not set, or if the export cannot be resumed.
   */
  static async open(path: string, fresh: ExportProgress, { resume }: { resume: boolean }): Promise<ExportTarget> {
    const info = await fileInfo(path);
    if (info?.regular === false) throw usage(`${path} is not a regular file; omit FILE to write to standard output`);
    const text = await readSmallText(progressPathOf(path));
    if (resume) return ExportTarget.#resume(path, fresh, info !== null, text);
    if (!fresh.force && text !== null) {
      throw usage(`an export to ${path} was interrupted; use --resume to continue it, or --force to start over`);
    }
    if (!fresh.force && info !== null) throw usage(`${path} already exists; use --force to overwrite it`);
    // Others may be able to read the file that an interrupted export has left.
    await removeLeftover(partialOf(path));
    const output = new FileOutput(path, await GrowingFile.createPrivate(partialOf(path)));
    try {
      await saveProgress(path, fresh);
    } catch (error) {
      // Clean up: this export cannot be resumed, and an older progress file would no longer match the data.
      await output.file.close();
      await removeLeftover(partialOf(path));
      await removeLeftover(progressPathOf(path));
      throw error;
    }
    return new ExportTarget(fresh, output);
  }

  static async #resume(
    path: string,
    fresh: ExportProgress,
    exists: boolean,
    text: string | null,
  ): Promise<ExportTarget> {
    if (text === null) {
      throw usage(`${progressPathOf(path)} does not exist, so there is no export to ${path} to resume; omit --resume`);
    }
    const state = parseProgress(text, progressPathOf(path));
    const startOver = 'omit --resume and use --force to start over';
    if (exists && !state.force && !fresh.force)
      throw usage(`${path} already exists; use --resume --force to overwrite it`);
    if (state.partitionsTotal !== fresh.partitionsTotal || state.prefix !== fresh.prefix) {
      throw usage(
        `the export to ${path} was started with --prefix '${state.prefix}' and ${counted(state.partitionsTotal, 'partition')}, not '${fresh.prefix}' and ${fresh.partitionsTotal}; ${startOver}`,
      );
    }
    checkNoRestart(state.life, fresh.life, `${path} would contain inconsistent data; ${startOver}`);
    const size = (await fileInfo(partialOf(path)))?.size ?? 0;
    if (size < state.bytes) {
      throw usage(
        `${partialOf(path)} has ${size} bytes, fewer than the ${state.bytes} that were written; ${startOver}`,
      );
    }
    return new ExportTarget(state, new FileOutput(path, await GrowingFile.open(partialOf(path), state.bytes)));
  }

  append(text: Uint8Array): Promise<void> {
    if (text.length > 0) this.#output.add(text);
    return this.#output.drain();
  }

  /** Discards the output of the current partition. Returns false if that is impossible. */
  rollBack(): Promise<boolean> {
    return this.#output.rollBack();
  }

  /** Marks the current partition as complete. */
  async partitionDone(rows: number): Promise<void> {
    const output = this.#output;
    await output.commit();
    if (!(output instanceof FileOutput)) return;
    const { partitions, ...rest } = this.#state;
    this.#state = { ...rest, partitions: partitions + 1, rows: rest.rows + rows, bytes: output.file.length };
    await saveProgress(output.path, this.#state);
  }

  /** Closes the output. If the export is incomplete, the partial file and the progress file remain for `--resume`. */
  async close(isComplete: boolean): Promise<void> {
    const output = this.#output;
    if (!(output instanceof FileOutput)) return;
    try {
      if (isComplete) await output.file.inheritAccess(output.path).then(() => output.complete());
      else await output.rollBack().then(() => output.file.sync());
    } finally {
      await output.file.close();
    }
    if (isComplete) await removeFile(progressPathOf(output.path));
  }
}

function saveProgress(path: string, state: ExportProgress): Promise<void> {
  return writeAtomically(progressPathOf(path), `${JSON.stringify(state)}\n`);
}

function parseProgress(text: string, path: string): ExportProgress {
  try {
    const state = JSON.parse(text) as ExportProgress;
    const numbers = [state.partitions, state.partitionsTotal, state.rows, state.bytes];
    const isNumbers = numbers.every((number) => Number.isSafeInteger(number) && number >= 0);
    if (
      isNumbers &&
      typeof state.prefix === 'string' &&
      typeof state.force === 'boolean' &&
      isClusterIdentity(state.life)
    )
      return state;
  } catch {
    // Invalid JSON is reported by the error below.
  }
  throw usage(`${path} is not a valid export progress file; omit --resume and use --force to start over`);
}

/**
 * Watches small files by polling, and reloads them when their contents change. This detects in-place edits, renames and
 * swapped symbolic links alike. If the new contents are invalid, the previous value stays in effect.
 */
import { readFileSync, type Stats, statSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { createDecoder, decodeText } from '../../base/text-decoding.ts';
import { describeFileError, unusableFile } from './file-errors.ts';

const POLL_MS = 1000;
/** The maximum size of a watched file. A larger file is almost certainly the wrong file. */
export const FILE_BYTES_MAX: number = 4 * 1024 * 1024;

export interface NamedFile {
  /** The option that specified the file, such as `--tls-cert`. Used in error messages. */
  readonly option: string;
  readonly path: string;
  /** True for a PEM file. Its blocks are ASCII, so the bytes between them may be anything. */
  readonly isPem?: boolean;
}

export interface Watch<T> {
  /** The files to watch. They are reloaded as a unit: either all new contents take effect or none. */
  readonly files: readonly NamedFile[];
  /** The initial contents, if the caller has already read the files. */
  readonly firstTexts?: readonly string[];
  /**
   * Parses the files' contents, given in the order of `files`, and throws if they are invalid. It is not called again
   * for unchanged contents.
   */
  readonly parse: (texts: readonly string[]) => T;
  /** Used instead of `parse` after the first read, for files that cannot be parsed synchronously. */
  readonly parseAsync?: (texts: readonly string[]) => Promise<T>;
  /**
   * Returns the Unix times (ms) at which rejected contents may become valid, such as a certificate's start date. They
   * are parsed again when the clock crosses one of these times.
   */
  readonly retryTimes?: (texts: readonly string[]) => readonly number[];
  /** Called with the new value after each successful reload. If it returns a promise, the next poll waits for it. */
  readonly changed: (value: T) => unknown;
  /** Called when a reload fails. The same error is not reported twice in a row. */
  readonly refused: (message: string) => void;
  readonly everyMs?: number;
}

/** File contents that failed to parse, remembered so that they are not parsed again on every poll. */
interface Rejection {
  readonly texts: readonly string[];
  readonly error: unknown;
  readonly parsedAtMs: number;
  readonly retryTimes: readonly number[];
}

export class WatchedFiles<T> {
  /** The value parsed from the last valid contents. */
  current: T;
  readonly #watch: Watch<T>;
  #texts: readonly string[];
  #lastErrorMessage: string | null = null;
  #rejection: Rejection | null = null;
  /** The poll timer, or null after `close`. */
  #timer: NodeJS.Timeout | null;

  /**
   * Reads and parses the files, then starts polling with an unref'd timer.
   * @throws KeyvalError KV_USAGE if a file cannot be read, and any error that `parse` throws.
   */
  constructor(watch: Watch<T>) {
    this.#watch = watch;
    this.#texts = watch.firstTexts ?? watch.files.map(readNamedFile);
    this.current = watch.parse(this.#texts);
    const again = (): unknown => this.#timer?.refresh();
    this.#timer = setTimeout(() => void this.poll().then(again), watch.everyMs ?? POLL_MS).unref();
  }

  /** Polls the files once and reloads them if they have changed. */
  async poll(): Promise<void> {
    try {
      const texts: string[] = [];
      for (const file of this.#watch.files) texts.push(await readAgain(file));
      if (this.#timer !== null) await this.#reload(texts);
    } catch (error) {
      const { message } = error as Error;
      if (this.#timer !== null && message !== this.#lastErrorMessage) this.#watch.refused(message);
      this.#lastErrorMessage = message;
    }
  }

  async #reload(texts: readonly string[]): Promise<void> {
    if (this.#lastErrorMessage === null && areEqual(texts, this.#texts)) return;
    const value = await this.#parse(texts);
    if (this.#timer === null) return;
    this.current = value;
    this.#texts = texts;
    this.#lastErrorMessage = null;
    await this.#watch.changed(value);
  }

  /** Parses the texts, or throws the previous error if the result cannot have changed. */
  async #parse(texts: readonly string[]): Promise<T> {
    const { parse, parseAsync = parse, retryTimes } = this.#watch;
    const nowMs = Date.now();
    if (this.#rejection !== null && stillApplies(this.#rejection, texts, nowMs)) throw this.#rejection.error;
    this.#rejection = null;
    try {
      return await parseAsync(texts);
    } catch (error) {
      this.#rejection = { texts, error, parsedAtMs: nowMs, retryTimes: retryTimes?.(texts) ?? [] };
      throw error;
    }
  }

  close(): void {
    clearTimeout(this.#timer ?? undefined);
    this.#timer = null;
  }
}

function areEqual(texts: readonly string[], others: readonly string[]): boolean {
  return texts.every((text, at) => text === others[at]);
}

/**
 * Returns true if the contents are unchanged and the clock has crossed no retry time since they were rejected. Both
 * directions count, because a clock that was ahead can be set back.
 */
function stillApplies(rejection: Rejection, texts: readonly string[], nowMs: number): boolean {
  const isCrossed = (ms: number): boolean => ms <= rejection.parsedAtMs !== ms <= nowMs;
  return areEqual(texts, rejection.texts) && !rejection.retryTimes.some(isCrossed);
}

/**
 * Reads a small text file synchronously.
 * @throws KeyvalError KV_USAGE if it is unreadable, too large, not a regular file or not text.
 */
export function readNamedFile(file: NamedFile): string {
  try {
    checkSmallRegularFile(statSync(file.path));
    return textOf(file, readFileSync(file.path));
  } catch (cause) {
    throw unusableFile(file.option, describeFileError(file.path, cause), cause);
  }
}

async function readAgain(file: NamedFile): Promise<string> {
  try {
    checkSmallRegularFile(await stat(file.path));
    return textOf(file, await readFile(file.path));
  } catch (cause) {
    throw unusableFile(file.option, describeFileError(file.path, cause), cause);
  }
}

function textOf({ isPem }: NamedFile, bytes: Uint8Array): string {
  return isPem ? createDecoder(bytes, 'latin1').decode(bytes) : decodeText(bytes);
}

/** Throws unless the file is small and regular. Pipes are rejected because a second read would block forever. */
function checkSmallRegularFile(stats: Stats): void {
  if (!stats.isFile()) throw new Error('it is not a regular file');
  if (stats.size > FILE_BYTES_MAX) throw new Error(`it has more than ${FILE_BYTES_MAX} bytes`);
}

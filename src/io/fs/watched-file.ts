/**
 * Small files that are read again when they change. Their contents are compared, by path, so that it does not matter how they
 * change: in place, by a rename, or by a link that is swapped. Files that cannot be used leave the former value in force.
 */
import { readFileSync, type Stats, statSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { KeyvalError } from '../../errors.ts';
import { fileTrouble } from './file-trouble.ts';
import { encodingOfJson } from './text-encoding.ts';

const LOOK_MS = 1000;
/** More is a mistyped path. */
export const FILE_BYTES_MAX: number = 4 * 1024 * 1024;

export interface NamedFile {
  /** For messages: `--tls-cert`. */
  readonly option: string;
  readonly path: string;
}

export interface Watch<T> {
  /** They are taken together or not at all. */
  readonly files: readonly NamedFile[];
  /** Replaces the first read, for a caller that has already read the files. */
  readonly firstTexts?: readonly string[];
  /** Gets their texts in the same order, and throws what is wrong with them. It is not called again for unchanged texts. */
  readonly parse: (texts: readonly string[]) => T;
  /** Used instead of `parse` after the first read, for files that cannot be parsed synchronously. */
  readonly parseAsync?: (texts: readonly string[]) => Promise<T>;
  /** Returns the times (ms since 1970) at which rejected texts may become valid. They are parsed again when the clock crosses one. */
  readonly retryTimes?: (texts: readonly string[]) => readonly number[];
  /** Not called for the first value. The next check waits for a returned promise. */
  readonly changed: (value: T) => unknown;
  /** Called once for each mistake. */
  readonly refused: (message: string) => void;
  readonly everyMs?: number;
}

/** Texts that failed to parse. */
interface Rejection {
  readonly texts: readonly string[];
  readonly error: unknown;
  readonly parsedAtMs: number;
  readonly retryTimes: readonly number[];
}

export class WatchedFiles<T> {
  /** The value in force. */
  current: T;
  readonly #watch: Watch<T>;
  #texts: readonly string[];
  #refusal: string | null = null;
  #rejection: Rejection | null = null;
  /** Null: closed. */
  #timer: NodeJS.Timeout | null;

  /** Keeps no process alive. @throws KeyvalError KV_USAGE when a file cannot be read; what `parse` throws */
  constructor(watch: Watch<T>) {
    this.#watch = watch;
    this.#texts = watch.firstTexts ?? watch.files.map(readNamedFile);
    this.current = watch.parse(this.#texts);
    const again = (): unknown => this.#timer?.refresh();
    this.#timer = setTimeout(() => void this.look().then(again), watch.everyMs ?? LOOK_MS).unref();
  }

  /** Reads the files now. */
  async look(): Promise<void> {
    try {
      const texts: string[] = [];
      for (const file of this.#watch.files) texts.push(await readAgain(file));
      if (this.#timer !== null) await this.#take(texts);
    } catch (error) {
      const { message } = error as Error;
      if (this.#timer !== null && message !== this.#refusal) this.#watch.refused(message);
      this.#refusal = message;
    }
  }

  async #take(texts: readonly string[]): Promise<void> {
    if (this.#refusal === null && areEqual(texts, this.#texts)) return;
    const value = await this.#parse(texts);
    if (this.#timer === null) return;
    this.current = value;
    this.#texts = texts;
    this.#refusal = null;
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

/** The clock may cross a retry time in either direction: a clock that was ahead can be corrected. */
function stillApplies(rejection: Rejection, texts: readonly string[], nowMs: number): boolean {
  const isCrossed = (ms: number): boolean => ms <= rejection.parsedAtMs !== ms <= nowMs;
  return areEqual(texts, rejection.texts) && !rejection.retryTimes.some(isCrossed);
}

/** @throws KeyvalError KV_USAGE */
export function readNamedFile(file: NamedFile): string {
  try {
    mustBeSmall(statSync(file.path));
    return textOf(readFileSync(file.path));
  } catch (cause) {
    throw unreadable(file, cause);
  }
}

async function readAgain(file: NamedFile): Promise<string> {
  try {
    mustBeSmall(await stat(file.path));
    return textOf(await readFile(file.path));
  } catch (cause) {
    throw unreadable(file, cause);
  }
}

/** As editors save it: with a byte order mark or without, in UTF-8 or UTF-16. */
function textOf(bytes: Uint8Array): string {
  return new TextDecoder(encodingOfJson(bytes)).decode(bytes);
}

/** Reading a pipe a second time would wait for ever. */
function mustBeSmall(stats: Stats): void {
  if (!stats.isFile()) throw new Error('it is not a regular file');
  if (stats.size > FILE_BYTES_MAX) throw new Error(`it has more than ${FILE_BYTES_MAX} bytes`);
}

function unreadable({ option, path }: NamedFile, cause: unknown): KeyvalError {
  return new KeyvalError('KV_USAGE', `${option}: ${fileTrouble(path, cause)}`, { cause });
}

/**
 * Small files that are read again when they change. Their contents are compared, by path, so that it does not matter how they
 * change: in place, by a rename, or by a link that is swapped. Files that cannot be used leave the former value in force.
 */
import { readFileSync, type Stats, statSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { KeyvalError } from '../errors.ts';
import { fileTrouble } from './file-trouble.ts';
import { encodingOfJson } from './text-encoding.ts';

const LOOK_MS = 1000;
/** More is a mistyped path. */
const BYTES_MAX: number = 4 * 1024 * 1024;

export interface NamedFile {
  /** For messages: `--tls-cert`. */
  readonly option: string;
  readonly path: string;
}

export interface Watch<T> {
  /** They are taken together or not at all. */
  readonly files: readonly NamedFile[];
  /** Gets their texts in the same order, and throws what is wrong with them. Refused texts come again at each look. */
  readonly parse: (texts: readonly string[]) => T;
  /** Not called for the first value. */
  readonly changed: (value: T) => void;
  /** Called once for each mistake. */
  readonly refused: (message: string) => void;
  readonly everyMs?: number;
}

export class WatchedFiles<T> {
  /** The value in force. */
  current: T;
  readonly #watch: Watch<T>;
  #texts: readonly string[];
  #refusal: string | null = null;
  /** Null: closed. */
  #timer: NodeJS.Timeout | null;

  /** Keeps no process alive. @throws KeyvalError KV_USAGE when a file cannot be read; what `parse` throws */
  constructor(watch: Watch<T>) {
    this.#watch = watch;
    this.#texts = watch.files.map(readNamedFile);
    this.current = watch.parse(this.#texts);
    const again = (): unknown => this.#timer?.refresh();
    this.#timer = setTimeout(() => void this.look().then(again), watch.everyMs ?? LOOK_MS).unref();
  }

  /** Reads the files now. */
  async look(): Promise<void> {
    try {
      const texts: string[] = [];
      for (const file of this.#watch.files) texts.push(await readAgain(file));
      if (this.#timer !== null) this.#take(texts);
    } catch (error) {
      const { message } = error as Error;
      if (this.#timer !== null && message !== this.#refusal) this.#watch.refused(message);
      this.#refusal = message;
    }
  }

  #take(texts: readonly string[]): void {
    if (this.#refusal === null && texts.every((text, at) => text === this.#texts[at])) return;
    this.current = this.#watch.parse(texts);
    this.#texts = texts;
    this.#refusal = null;
    this.#watch.changed(this.current);
  }

  close(): void {
    clearTimeout(this.#timer ?? undefined);
    this.#timer = null;
  }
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
  if (stats.size > BYTES_MAX) throw new Error(`it has more than ${BYTES_MAX} bytes`);
}

function unreadable({ option, path }: NamedFile, cause: unknown): KeyvalError {
  return new KeyvalError('KV_USAGE', `${option}: ${fileTrouble(path, cause)}`, { cause });
}

/**
 * Streams a client history (format kvh/1) to a file, with one line before each request is sent and one when its reply
 * arrives. Lines are written in blocks, so memory usage stays bounded in long runs.
 */
import { closeSync, openSync, writeSync } from 'node:fs';
import { KeyvalError } from '../../src/errors.ts';

/** The writer buffers this many characters before it writes them to the file. */
const BLOCK_CHARACTERS = 256 * 1024;

export type Outcome = 'ok' | 'fail' | 'unknown';

export interface HistoryWriterOptions {
  readonly path: string;
  /** The clock for the timestamps, in nanoseconds. */
  readonly nowNs: () => number;
  /**
   * Several history writers can record one run. This is the index of this one, and `writers` is their number. Its nth
   * operation gets the ID `writer + n * writers`, so the IDs of different writers never collide.
   */
  readonly writer: number;
  readonly writers: number;
}

export class HistoryWriter {
  readonly #file: number;
  readonly #nowNs: () => number;
  readonly #step: number;
  #nextId: number;
  #text = '';

  /** @throws KeyvalError KV_USAGE when the file cannot be written */
  constructor({ path, nowNs, writer, writers }: HistoryWriterOptions) {
    this.#file = open(path);
    this.#nowNs = nowNs;
    this.#nextId = writer;
    this.#step = writers;
  }

  /**
   * Records the start of an operation and returns its ID. Call it immediately before sending the request. Two arguments
   * are JSON fragments: `target` holds the key and the read consistency level, with a trailing comma, or is ''.
   * `question` holds the operation's arguments.
   */
  call(client: string, kind: string, target: string, question: string): number {
    const id = this.#nextId;
    this.#nextId += this.#step;
    this.#line(
      `{"t":"call","id":${id},"p":"${client}","ts":${this.#nowNs()},"f":"${kind}",${target}"a":{${question}}}\n`,
    );
    return id;
  }

  /** Records the end of an operation. `answer` is a JSON fragment with the result, or '' if the outcome is not `ok`. */
  ret(id: number, outcome: Outcome, answer = ''): void {
    this.#line(`{"t":"ret","id":${id},"ts":${this.#nowNs()},"r":"${outcome}","o":{${answer}}}\n`);
  }

  /**
   * Writes the line of the history file that describes the run. It holds the format version and the fields of `meta`.
   */
  meta(meta: Readonly<Record<string, unknown>>): void {
    this.#line(`${JSON.stringify({ t: 'meta', fmt: 'kvh/1', ...meta })}\n`);
  }

  #line(line: string): void {
    this.#text += line;
    if (this.#text.length >= BLOCK_CHARACTERS) this.#flush();
  }

  #flush(): void {
    let rest = Buffer.from(this.#text);
    this.#text = '';
    while (rest.length > 0) rest = rest.subarray(writeSync(this.#file, rest));
  }

  close(): void {
    this.#flush();
    closeSync(this.#file);
  }
}

function open(path: string): number {
  try {
    return openSync(path, 'w');
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `--history: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Implements `Client.load`. It sends chunks of NDJSON rows to the connected nodes in round-robin order, and the
 * receiving node parses and writes the rows.
 */
import { KeyvalError, rejectWithCaller, usage } from '../../errors.ts';
import { LOAD_BYTES_MAX } from '../../protocol/limits.ts';
import { decodeLoaded, encodeLoad, type LoadResult } from '../../protocol/load-codec.ts';
import { LOAD } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { nodesOf } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { PUBLIC_CODES } from '../requests/error-classification.ts';
import { Operation } from '../requests/operation.ts';

export type { LoadFailure, LoadResult } from '../../protocol/load-codec.ts';

const encoder = new TextEncoder();
/** A placeholder for the request's remaining time. RequestEncoder fills in the real value when the request is sent. */
const TIME_PLACEHOLDER_MS = 0;

export class BulkLoader {
  readonly #dispatcher: Dispatcher;
  #next = 0;

  constructor(dispatcher: Dispatcher) {
    this.#dispatcher = dispatcher;
  }

  /**
   * Sends one chunk and returns the node's report. `listen` may attach an AbortSignal to the request, and returns false
   * if the signal is already aborted.
   * @throws KeyvalError KV_TOO_LARGE if the chunk exceeds the limit; KV_AMBIGUOUS if no reply arrives, in which case
   *   some rows may have been written.
   */
  async load(
    chunk: Uint8Array | string,
    deadlineMs: number,
    listen: (operation: Operation) => boolean,
  ): Promise<LoadResult> {
    if (typeof chunk === 'string' && !chunk.isWellFormed())
      throw usage('the rows contain a lone surrogate, which UTF-8 cannot encode');
    const lines = typeof chunk === 'string' ? encoder.encode(chunk) : chunk;
    if (!(lines instanceof Uint8Array)) {
      throw usage('load takes NDJSON as a string or as bytes; write each row on its own line with JSON.stringify');
    }
    if (lines.length > LOAD_BYTES_MAX) {
      const text = `the chunk has ${lines.length} bytes, but the maximum is ${LOAD_BYTES_MAX}; split it between lines, and write any larger row with put`;
      throw new KeyvalError('KV_TOO_LARGE', text);
    }
    const result = decodeLoaded(await this.#send(encodeLoad(TIME_PLACEHOLDER_MS, lines), deadlineMs, listen));
    const failures = result.failures.map((row) => ({ ...row, code: PUBLIC_CODES[row.code] ?? row.code }));
    return { ...result, failures };
  }

  #send(body: Uint8Array, deadlineMs: number, listen: (operation: Operation) => boolean): Promise<Uint8Array> {
    return new Promise((resolve) => {
      const failed = (error: KeyvalError): void => rejectWithCaller(resolve, classifyFailure(operation, error));
      const operation = new Operation(LOAD, '', null, deadlineMs, resolve as (reply: unknown) => void, failed);
      operation.body = body;
      operation.link = this.#nextLink();
      operation.shape = Shape.raw;
      if (listen(operation)) this.#dispatcher.submit(operation);
    });
  }

  /** Returns the next connected node in round-robin order, or the first known node if none is connected. */
  #nextLink(): NodeLink {
    const known = nodesOf(this.#dispatcher);
    const up = known.filter((link) => link.up);
    this.#next += 1;
    return (up.length > 0 ? up[this.#next % up.length] : known[0]) as NodeLink;
  }
}

/**
 * Converts a connection failure to KV_AMBIGUOUS if the chunk was already sent, because some rows may have been written.
 */
function classifyFailure(operation: Operation, error: KeyvalError): KeyvalError {
  if (operation.attempts === 0 || error.code !== 'KV_UNREACHABLE') return error;
  const text = `some rows of the chunk may have been written: ${error.message}; loading it again writes the same rows once more`;
  return new KeyvalError('KV_AMBIGUOUS', text, { cause: error });
}

/**
 * Sends requests that have no key and whose body is already encoded, either to a partition's primary or to a specific
 * node.
 */
import { hasTrait, KeyvalError, rejectWithCaller } from '../../errors.ts';
import { CLUS } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import type { Key } from '../input/key-buffer.ts';
import { listen } from './aborts.ts';
import type { Dispatcher } from './dispatcher.ts';
import { ambiguous } from './error-classification.ts';
import { Operation } from './operation.ts';

/** The deadline and abort signal that limit how long the caller waits for a reply. */
export interface Bounds {
  /** The deadline on the monotonic clock, in milliseconds. */
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
  /** See `Operation.failsFast`. By default, the client's `failFast` option decides. */
  readonly failsFast?: boolean | undefined;
}

/** The partition number of a request that is addressed to a node rather than to a partition. */
export const NO_PARTITION = -1;

export interface BodyRequest extends Bounds {
  readonly opcode: number;
  readonly body: Uint8Array;
  /** The partition whose primary receives the request, unless `link` selects a specific node. */
  readonly partition: number;
  readonly link?: NodeLink | undefined;
  /** The key that the request reads. It selects the partition, and orders the request among the key's operations (R29). */
  readonly key?: Key;
  /** The `Shape` that selects how the reply is decoded. By default, the raw reply body is returned. */
  readonly shape?: number;
  /** If true, KV_NO_QUORUM fails the request immediately. By default, the request is retried until its deadline. */
  readonly once?: boolean;
  /**
   * True if the request changes state. Once sent, it may take effect even if no reply arrives, so an abort, timeout or
   * lost connection is reported as KV_AMBIGUOUS (R24).
   */
  readonly changes?: boolean;
}

export function requestBody<T = Uint8Array>(dispatcher: Dispatcher, request: BodyRequest): Promise<T> {
  return new Promise<unknown>((resolve) => {
    const fail = (error: KeyvalError): void => {
      const isUnknown = request.changes === true && operation.attempts > 0 && hasTrait(error.code, 'unanswered');
      rejectWithCaller(resolve, isUnknown ? ambiguous(operation, `${error.message}, after it had been sent`) : error);
    };
    const operation = new Operation(request.opcode, request.key ?? '', null, request.deadlineMs, resolve, fail);
    operation.partition = request.partition;
    operation.link = request.link ?? null;
    operation.shape = request.shape ?? Shape.raw;
    operation.body = request.body;
    operation.once = request.once ?? false;
    operation.failsFast = request.failsFast;
    if (request.signal !== undefined && !listen(dispatcher, operation, request.signal)) return;
    dispatcher.submit(operation);
  }) as Promise<T>;
}

/**
 * Returns the connections to the members in the routing table, or to the configured endpoints until a routing table has
 * arrived.
 */
export function nodesOf(dispatcher: Dispatcher): readonly NodeLink[] {
  return dispatcher.router.links.length > 0 ? dispatcher.router.links : dispatcher.links;
}

/** Sends an administration request (CLUS) as JSON, and parses the reply. A request for a specific node is sent once. */
export async function requestJson<T>(
  dispatcher: Dispatcher,
  json: object,
  target: Omit<BodyRequest, 'opcode' | 'body' | 'once'>,
): Promise<T> {
  const body = new TextEncoder().encode(JSON.stringify(json));
  const reply = await requestBody(dispatcher, { ...target, opcode: CLUS, body, once: target.link !== undefined });
  try {
    return JSON.parse(new TextDecoder().decode(reply)) as T;
  } catch (cause) {
    const text = `the reply of ${target.link?.endpoint ?? 'a node'} to CLUS is not valid JSON`;
    throw new KeyvalError('KV_BAD_FRAME', text, { cause });
  }
}

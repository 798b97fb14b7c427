/**
 * Holds back HTTP responses while their session is being written. A redirect could otherwise reach another process
 * before the login or logout does.
 */
import type { Store } from 'express-session';

type ServerResponse = NonNullable<Parameters<Store['regenerate']>[0]['res']>;

interface Hold {
  /** The number of writes for which the response waits. */
  count: number;
  /** The calls of `end` that were made meanwhile. */
  readonly endings: (() => unknown)[];
}

const holds: WeakMap<ServerResponse, Hold> = new WeakMap();

/** Buffers a response, if there is one, until the returned function is called. */
export function holdResponse(response: ServerResponse | undefined): () => void {
  if (typeof response?.cork !== 'function' || response.writableEnded) return () => undefined;
  const hold = holds.get(response) ?? interceptEnd(response);
  if (hold.count === 0) response.cork();
  hold.count += 1;
  return () => {
    hold.count -= 1;
    if (hold.count > 0) return;
    if (!response.writableEnded) response.uncork();
    for (const end of hold.endings.splice(0)) end();
  };
}

/** Delays `end` while the response is held, because it would flush even a corked response. */
function interceptEnd(response: ServerResponse): Hold {
  const hold: Hold = { count: 0, endings: [] };
  const { end } = response;
  const heldEnd = (...args: unknown[]): ServerResponse => {
    if (hold.count === 0) return Reflect.apply(end, response, args);
    // Later handlers must see that the request has its response.
    if (!response.headersSent) response.writeHead(response.statusCode);
    hold.endings.push(() => Reflect.apply(end, response, args));
    return response;
  };
  response.end = heldEnd;
  holds.set(response, hold);
  return hold;
}

/** The unfinished responses of each session. express-session passes only the ID when it destroys a session. */
export class OpenResponses {
  readonly #responses: Map<string, Set<ServerResponse>> = new Map();

  add(id: string, response: ServerResponse | undefined): void {
    // Without an open socket, a response may never emit `close`.
    if (!response?.socket || response.socket.destroyed) return;
    const responses = this.#responses.get(id) ?? new Set();
    if (responses.has(response)) return;
    this.#responses.set(id, responses.add(response));
    response.once('close', () => {
      responses.delete(response);
      if (responses.size === 0) this.#responses.delete(id);
    });
  }

  /** Buffers the responses of a session until the returned function is called. */
  hold(id: string): () => void {
    const releases = Array.from(this.#responses.get(id) ?? [], holdResponse);
    return () => {
      for (const release of releases) release();
    };
  }
}

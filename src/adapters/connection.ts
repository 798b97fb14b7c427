/** Provides an adapter with its client, which is either the application's or one that the adapter opens on first use. */
import { describeValue } from '../base/option-table.ts';
import type { Client } from '../client/client.ts';
import { connect } from '../client/index.ts';
import { parseEndpoints } from '../client/input/endpoints.ts';
import type { TextView } from '../client/recipes/text-view.ts';
import { KeyvalError } from '../errors.ts';

/**
 * A client from `connect`, with any codec and read mode. The type is structural, so that a client from an ES module can
 * be passed to an adapter from a CommonJS module.
 */
export interface AnyClient {
  readonly partitions: number;
  close(): Promise<void>;
}

/** A cluster URL such as `keyval://db1,db2,db3`, as a string or a `URL`. */
export type ClusterUrl = string | { readonly href: string };

/** @internal */
export class Connection {
  readonly #adapter: string;
  readonly #target: TextView | string;
  #opened: Promise<Client> | null = null;
  #isClosed = false;

  /** @throws KeyvalError KV_USAGE unless `target` is a client or a valid URL. */
  constructor(adapter: string, target: AnyClient | ClusterUrl) {
    this.#adapter = adapter;
    if (typeof target === 'string' || target instanceof URL) {
      this.#target = String(target);
      parseEndpoints(this.#target);
      return;
    }
    // `instanceof` would reject a client from another copy of the package.
    const view = (target as Partial<Client> | null | undefined)?.text;
    if (typeof view?.atomic !== 'function') {
      const expected = "a client from await connect() or a URL such as 'keyval://db1,db2,db3'";
      throw new KeyvalError('KV_USAGE', `${adapter} requires ${expected}, got ${describeValue(target)}`);
    }
    this.#target = view;
  }

  /**
   * Returns the client's keys with string values and fresh reads. Concurrent calls share one connection attempt. If it
   * fails, they all reject, and the next call tries again.
   */
  async open(): Promise<TextView> {
    if (typeof this.#target !== 'string') return this.#target;
    if (this.#isClosed) throw new KeyvalError('KV_CLOSED', `${this.#adapter} was closed; create a new one`);
    this.#opened ??= connect(this.#target).catch((error: unknown) => {
      this.#opened = null;
      throw error;
    });
    return (await this.#opened).text;
  }

  /** Closes the client if this connection opened it. The application's client remains open. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const client = await this.#opened?.catch(() => null);
    await client?.close();
  }
}

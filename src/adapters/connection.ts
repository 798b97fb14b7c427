/** Provides an adapter with its client, which is either the application's or one that the adapter opens on first use. */
import { describeValue } from '../base/option-table.ts';
import type { Client, TextView } from '../client/client.ts';
import { waitForFirstConnection } from '../client/first-connection.ts';
import { systemClient, systemSettings } from '../client/index.ts';
import { type ClientSettings, type ConnectionOptions, connectionKinds } from '../client/input/options.ts';
import { KeyvalError, usage } from '../errors.ts';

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
  /** The view of the application's client, or the settings of the adapter's own client. */
  readonly #target: TextView | ClientSettings<string>;
  #client: Client | null = null;
  #opened: Promise<TextView> | null = null;
  readonly #closer: AbortController = new AbortController();

  /**
   * @param options The adapter's options. Those of `connect` among them apply to a client that is opened from a URL.
   * @throws KeyvalError KV_USAGE unless `target` is a client or a valid URL, or if a client option is invalid.
   */
  constructor(adapter: string, target: AnyClient | ClusterUrl, options: ConnectionOptions) {
    this.#adapter = adapter;
    const given = Object.entries(options).filter(([name, value]) => name in connectionKinds && value !== undefined);
    if (typeof target === 'string' || target instanceof URL) {
      this.#target = systemSettings<string>(String(target), Object.fromEntries(given));
      return;
    }
    // `instanceof` would reject a client from another copy of the package.
    const client = target as Partial<Client> | null | undefined;
    if (typeof client?.adapterView !== 'function' || client.dispatcher?.announcements === undefined) {
      const expected = "a client from await connect() or a URL such as 'keyval://db1,db2,db3'";
      const isNamespace = typeof client?.namespace === 'function' && 'prefix' in client;
      const actual = isNamespace ? 'a namespace; pass the client with the prefix option' : describeValue(target);
      throw usage(`${adapter} requires ${expected}, got ${actual}`);
    }
    if (given.length > 0) {
      const text = `${adapter}: the option ${given[0]?.[0]} requires a URL instead of a client; pass it to connect()`;
      throw usage(text);
    }
    this.#target = client.adapterView();
  }

  /**
   * Returns the client's keys with string values and fresh reads. Concurrent calls share one connection attempt. If it
   * fails, they all reject, and the next call tries again.
   */
  async open(): Promise<TextView> {
    if (!('endpoints' in this.#target)) return this.#target;
    this.#closer.signal.throwIfAborted();
    this.#opened ??= this.#connect(this.#target).catch((error: unknown) => {
      this.#opened = null;
      this.#closer.signal.throwIfAborted();
      throw error;
    });
    return this.#opened;
  }

  /** A client that fails fast remains open if no node is reachable, so that only the first calls wait. */
  async #connect(settings: ClientSettings<string>): Promise<TextView> {
    const client = systemClient(settings);
    this.#client = client;
    const view = client.adapterView();
    const { adaptersFailFast, startOffline, timeoutMs } = settings;
    const connectTimeoutMs = Math.min(settings.connectTimeoutMs, adaptersFailFast ? timeoutMs : Infinity);
    await waitForFirstConnection(
      client,
      { connectTimeoutMs, startOffline },
      this.#closer.signal,
      adaptersFailFast || startOffline,
    );
    return view;
  }

  /** Closes the client if this connection opened it. The application's client remains open. */
  async close(): Promise<void> {
    this.#closer.abort(new KeyvalError('KV_CLOSED', `${this.#adapter} was closed; create a new one`));
    await this.#client?.close();
  }
}

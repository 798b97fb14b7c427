/** Borrows one connection from a `pg` pool or client, and ends it if its state becomes unknown. */
import type { Client, ClientBase, Pool, PoolClient } from 'pg';
import { usage } from '../errors.ts';

/** The clients that are borrowed. A client reports a transaction only once the reply to its BEGIN has arrived. */
const borrowed: WeakSet<ClientBase> = new WeakSet();

/** @internal */
export class PostgresSession implements Disposable {
  readonly client: Client;
  /** Returns the client to its pool. It is null for the caller's own client. */
  readonly #release: PoolClient['release'] | null;
  /** The first error that has made the connection unusable. */
  failure: Error | null = null;
  readonly #onError = (error: Error): void => {
    this.failure ??= error;
  };

  private constructor(client: Client, release: PoolClient['release'] | null) {
    this.client = client;
    this.#release = release;
    borrowed.add(client);
    client.on('error', this.#onError);
  }

  /**
   * Returns a connection that is not in a transaction.
   * @throws KeyvalError KV_USAGE if the client is not connected and idle; the errors of `pool.connect`.
   */
  static async borrow(db: Pool | ClientBase): Promise<PostgresSession> {
    if (borrowed.has(db as ClientBase)) {
      const text =
        'fenced: the client is running another fenced transaction; pass a pool for concurrent calls, and a group of locks instead of nesting calls';
      throw usage(text);
    }
    // `instanceof` would need to import pg, and would reject the objects of another copy of it.
    const isPool = typeof (db as Pool).totalCount === 'number';
    if (!isPool) requireClient(db as ClientBase);
    const session = isPool ? await PostgresSession.#checkOut(db as Pool) : new PostgresSession(db as Client, null);
    try {
      await session.#requireIdle();
      return session;
    } catch (error) {
      if (isPool) session.failure ??= error as Error;
      session[Symbol.dispose]();
      throw error;
    }
  }

  /** A pool removes its `error` listener before it calls back, so a promise would leave the client without one. */
  static #checkOut(pool: Pool): Promise<PostgresSession> {
    return new Promise((resolve, reject) => {
      pool.connect((error, client, release) =>
        client ? resolve(new PostgresSession(client, release)) : reject(error),
      );
    });
  }

  async #requireIdle(): Promise<void> {
    const { client } = this;
    requireClient(client);
    if (client.getTransactionStatus() === null)
      throw usage('fenced: the client is not connected; await client.connect() first');
    if (client.getTransactionStatus() === 'I') return;
    await client.query(''); // pg rejects a failed statement before it has received the status that follows.
    if (client.getTransactionStatus() !== 'I')
      throw usage('fenced: the client is already in a transaction; end it first, because fenced starts its own');
  }

  /**
   * Calls `work` with a view of the client that rejects queries once `work` has ended. Such a query, as from another
   * branch of a failed `Promise.all`, would commit without a fence, or join another caller's transaction.
   */
  async lend<T>(work: (client: Client) => T | PromiseLike<T>): Promise<T> {
    const { client } = this;
    let hasEnded = false;
    const query = (...args: unknown[]): unknown =>
      hasEnded ? rejectLateQuery(args.at(-1)) : Reflect.apply(client.query, client, args);
    const view = new Proxy(client, {
      get: (_client, name) =>
        name === 'query' ? query : name === 'release' ? rejectRelease : Reflect.get(client, name),
    });
    borrowed.add(view);
    try {
      return await work(view);
    } finally {
      hasEnded = true;
    }
  }

  /** Rolls back the transaction, if there is one. Returns false if the connection is unusable. */
  async rollBack(): Promise<boolean> {
    if (this.failure === null) await this.client.query('ROLLBACK').catch(this.#onError);
    return this.failure === null;
  }

  /**
   * Gives the connection back. An unusable one is closed, because later queries could join its transaction. It retains
   * the listener, because pg emits another error when the socket closes.
   */
  [Symbol.dispose](): void {
    const isUsable = this.failure === null;
    borrowed.delete(this.client);
    if (isUsable) this.client.off('error', this.#onError);
    if (this.#release !== null) this.#release(!isUsable);
    else if (!isUsable) this.client.end(() => undefined);
  }
}

function requireClient(client: ClientBase): void {
  if (typeof client.getTransactionStatus !== 'function')
    throw usage('fenced requires a release of pg that has client.getTransactionStatus(); install pg@latest');
}

function rejectLateQuery(callback: unknown): unknown {
  const error = usage('fenced: the transaction has ended, so this query was not sent; await every query inside work');
  return typeof callback === 'function' ? process.nextTick(callback, error) : Promise.reject(error);
}

function rejectRelease(): never {
  throw usage('fenced returns the client to its pool when the transaction ends; remove the call of release()');
}

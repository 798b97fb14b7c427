/** A Redis connection of the chaos workload. It reconnects after a failure, but never sends a command twice. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { parseAddress } from '../../../src/base/address.ts';
import type { Address } from '../../../src/base/ports.ts';
import { RespClient, type Value } from '../../resp-client.ts';

/** A connection without traffic is closed after this time, which exceeds the timeout of a node's requests. */
const SILENCE_MS_MAX = 15_000;
const RETRY_MS = 100;

/** Reports that a command has no result because of a fault. */
export class FaultError extends Error {
  /** The outcome for the history. `fail` promises that the command had no effect. */
  readonly outcome: 'fail' | 'unknown';

  constructor(outcome: 'fail' | 'unknown', message: string) {
    super(message);
    this.outcome = outcome;
  }
}

export type Call = (...args: readonly (string | number)[]) => Promise<Value>;

export class Link implements Disposable {
  readonly #address: string;
  readonly #localAddress: string;
  #client: Promise<RespClient> | null = null;

  constructor(address: string, localAddress: string) {
    this.#address = address;
    this.#localAddress = localAddress;
  }

  /**
   * Returns a function that sends commands on the current connection. Both throw a FaultError if a fault explains a
   * failure. Any other error reply is thrown as a plain Error.
   */
  async open(): Promise<Call> {
    this.#client ??= this.#connect();
    const client = await this.#client;
    return async (...args) => {
      const reply = await client.call(...args).catch(() => '-AMBIGUOUS the connection has closed');
      if (typeof reply !== 'string' || !reply.startsWith('-')) return reply;
      if (reply.startsWith('-AMBIGUOUS')) throw new FaultError('unknown', reply);
      throw reply.startsWith('-CLUSTERDOWN') ? new FaultError('fail', reply) : new Error(`${args[0]}: ${reply}`);
    };
  }

  async #connect(): Promise<RespClient> {
    const options = { ...(parseAddress(this.#address) as Address), localAddress: this.#localAddress };
    const caFile = process.env.KEYVAL_TLS_CA;
    const socket = caFile ? connectTls({ ...options, ca: readFileSync(caFile) }) : connect(options);
    socket.setNoDelay().setTimeout(SILENCE_MS_MAX, () => socket.destroy(new Error('the node is silent')));
    const client = new RespClient(socket);
    void client.closed.then(() => {
      this.#client = null;
    });
    await once(socket, caFile ? 'secureConnect' : 'connect').catch(({ message }: Error) => {
      throw new FaultError('fail', message);
    });
    return client;
  }

  [Symbol.dispose](): void {
    this.#client?.then((client) => client[Symbol.dispose](), Boolean);
  }
}

/** Awaits one iteration of a workload, and pauses if a fault has ended it. */
export async function outlastFault(step: Promise<void>): Promise<void> {
  try {
    await step;
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    await delay(RETRY_MS);
  }
}

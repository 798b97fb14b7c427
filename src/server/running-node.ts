/** `RunningNode`: what a program holds of a node that it has started. It loads the client, and nothing of the server. */
import { formatAddress } from '../base/address.ts';
import type { Address, Channel, ChannelHandler, Log, Transport } from '../base/ports.ts';
import type { Turn } from '../base/turn.ts';
import { Client } from '../client/client.ts';
import type { ClientPorts } from '../client/connection/node-link.ts';
import { firstConnection } from '../client/first-connection.ts';
import { systemPorts } from '../client/index.ts';
import { type ClientSettings, type ConnectOptions, clientSettings, USUAL_LEASE_MS } from '../client/input/options.ts';
import { Flows } from '../client/locks/flows.ts';
import { KeyvalError } from '../errors.ts';
import type { SharedVine } from '../gossip/vine/shared-vine.ts';
import type { StateDirectory } from '../io/fs/state-directory.ts';
import type { Acceptor } from '../io/net/acceptor.ts';
import { connectInMemory } from '../io/net/memory-channel.ts';
import { tcpTransport } from '../io/net/tcp-transport.ts';
import type { NodeStore } from '../io/store/node-store.ts';
import type { NodeTls } from '../io/tls/node-tls.ts';
import { loadTls } from '../io/tls/tls-client.ts';
import type { Node } from '../node/node.ts';
import type { NodeGossip } from './start-gossip.ts';

/** Requests under way get this long when a node closes. */
const CLOSE_GRACE_MS = 5000;

/** A node that runs in this program. */
export class RunningNode implements AsyncDisposable {
  /** Where it is reached: `host:port`. */
  readonly address: string;
  readonly log: Log;
  /**
   * Resolves with the reason when the node cannot continue: its state directory is full or damaged, or its store belongs to another
   * cluster. The program should then close the node.
   */
  readonly failed: Promise<KeyvalError>;
  /**
   * Set when `close()` resolves: a `KV_STORE` error if acknowledged writes did not reach the store, otherwise null. The message
   * names the rescue file, which the next start applies.
   * @example
   * await node.close();
   * if (node.closeError !== null) process.exitCode = node.closeError.exitCode;
   */
  closeError: KeyvalError | null = null;
  /** @internal The watch on its users file. */
  users: { close(): void } | null = null;
  /** @internal */
  http: { close(): Promise<void> } | null = null;
  /** @internal */
  gossip: NodeGossip | null = null;
  readonly #node: Node;
  readonly #acceptor: Acceptor;
  readonly #turn: Turn;
  readonly #secret: Uint8Array | null;
  readonly #directory: StateDirectory | null;
  readonly #store: NodeStore | null;
  readonly #tls: NodeTls | null;
  #closing: Promise<void> | null = null;
  #failure: KeyvalError | null = null;

  /** @internal */
  constructor(
    node: Node,
    acceptor: Acceptor,
    turn: Turn,
    directory: StateDirectory | null,
    store: NodeStore | null,
    tls: NodeTls | null,
  ) {
    this.#node = node;
    this.#acceptor = acceptor;
    this.#turn = turn;
    this.#directory = directory;
    this.#store = store;
    this.#tls = tls;
    this.#secret = node.context.settings.secret;
    this.address = node.context.settings.address;
    this.log = node.context.ports.log;
    this.failed = new Promise((resolve) => {
      node.onFailure = (error): void => {
        this.#failure ??= error;
        resolve(error);
      };
    });
  }

  /**
   * Resolves when every partition of this node accepts writes.
   *
   * @throws KeyvalError the error of `failed`, such as KV_STORE or KV_STATE, if the node has failed or fails before it is ready
   * @example
   * await using node = await startNode({ port: 7101, store: 'sqlite:keys.db' });
   * await node.ready();
   */
  async ready(): Promise<void> {
    await Promise.race([this.#node.serving(), this.failed]);
    if (this.#failure !== null) throw this.#failure;
  }

  /** What `status` says of this node. */
  status(): Record<string, unknown> {
    return JSON.parse(this.#node.status()) as Record<string, unknown>;
  }

  /** The map that the nodes gossip, as this one has it, and elections. @throws KeyvalError KV_USAGE where gossip is off */
  get vine(): SharedVine<false> {
    if (this.gossip !== null) return this.gossip.vine;
    throw new KeyvalError(
      'KV_USAGE',
      `${this.address} runs with gossip: 'off'; start it without that to use node.vine`,
    );
  }

  /** A client in this program; requests for this node's own partitions pass through no socket. */
  async client<V = string>(options: ConnectOptions<V> = {}): Promise<Client<V>> {
    const settings = this.#settingsOf(options);
    const client = new Client<V>(settings, this.#ports());
    await firstConnection(client, settings.connectTimeoutMs, options.signal);
    return client;
  }

  /** @internal The same at once. `owner`: with which the ids of its sessions begin; null: drawn by chance. */
  connecting<V>(options: ConnectOptions<V>, owner: Uint8Array | null): Client<V> {
    const ports = this.#ports();
    const flows = new Flows(ports.random);
    if (owner !== null) flows.owner.set(owner);
    return new Client<V>(this.#settingsOf(options), ports, flows);
  }

  #settingsOf<V>(options: ConnectOptions<V>): ClientSettings<V> {
    const secret = this.#secret === null ? {} : { secret: this.#secret };
    const { settings, clusterMap } = this.#node.context;
    const { cluster } = settings;
    const leaseMs = Math.min(USUAL_LEASE_MS, (clusterMap?.settings ?? settings).maxLeaseMs);
    const name = `${this.address} (in process)`;
    return this.#withTls(clientSettings<V>([this.address], { cluster, leaseMs, ...secret, ...options }, name));
  }

  #ports(): ClientPorts {
    return { ...systemPorts(), transport: this.#transport(), turn: this.#turn };
  }

  /** A client without TLS options of its own calls other nodes as this node does. */
  #withTls<V>(settings: ClientSettings<V>): ClientSettings<V> {
    if (settings.tls !== null) loadTls(settings.tls);
    if (settings.tls !== null || this.#tls === null) return settings;
    // The renewal thread reaches even this node through a socket.
    return { ...settings, tls: this.#tls.settings(), renewal: this.#tls.trustsItself ? settings.renewal : 'main' };
  }

  /** Memory for the own address, TCP for all others. */
  #transport(): Transport {
    const accept = (channel: Channel): ChannelHandler => this.#node.accept(channel);
    return {
      connect: (address: Address, handlerOf, timeoutMs, tls) => {
        if (formatAddress(address) !== this.address) return tcpTransport.connect(address, handlerOf, timeoutMs, tls);
        if (this.#closing !== null) return Promise.reject(new Error('the node was closed'));
        return Promise.resolve(connectInMemory(this.address, accept, handlerOf));
      },
    };
  }

  /**
   * Stops the node. It finishes the requests in flight (at most 5 s), stores the remaining writes (at most 30 s more) and closes
   * every connection. Writes that did not reach the store go to a rescue file; see `closeError`.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#acceptor.close();
    this.users?.close();
    this.#tls?.close();
    await Promise.all([this.gossip?.vine.end(), this.http?.close()]);
    const stopped = this.#node.stop(CLOSE_GRACE_MS).then((error) => {
      this.closeError = error;
    });
    await Promise.all([stopped, this.gossip?.close(stopped)]);
    await this.#node.context.ports.workers.close();
    await this.#node.context.ports.liveness?.close();
    await this.#store?.close();
    await this.#directory?.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

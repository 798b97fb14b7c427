/**
 * Defines `RunningNode`, the handle that `startNode` returns. This module imports only types from the server, so
 * loading it does not load the server's code.
 */
import { formatAddress } from '../base/address.ts';
import type { Address, Channel, ChannelHandler, Log, Transport } from '../base/ports.ts';
import type { Turn } from '../base/turn.ts';
import { Client } from '../client/client.ts';
import type { ClientPorts } from '../client/connection/node-link.ts';
import { waitForFirstConnection } from '../client/first-connection.ts';
import { systemPorts } from '../client/index.ts';
import { type ClientSettings, type ConnectOptions, clientSettings, DEFAULT_LEASE_MS } from '../client/input/options.ts';
import { Flows } from '../client/locks/flows.ts';
import { type KeyvalError, usage } from '../errors.ts';
import type { SharedVine } from '../gossip/vine/shared-vine.ts';
import type { DiskMonitor } from '../io/fs/disk-monitor.ts';
import type { StateDirectory } from '../io/fs/state-directory.ts';
import type { Acceptor } from '../io/net/acceptor.ts';
import { connectInMemory } from '../io/net/memory-channel.ts';
import { tcpTransport } from '../io/net/tcp-transport.ts';
import type { NodeStore } from '../io/store/node-store.ts';
import type { NodeTls } from '../io/tls/node-tls.ts';
import { loadTls } from '../io/tls/tls-client.ts';
import type { Node } from '../node/node.ts';
import type { ProcessMemory } from '../node/ports.ts';
import type { NodeGossip } from './start-gossip.ts';

/** How long in-flight requests may take to finish when the node closes. */
const CLOSE_GRACE_MS = 5000;

/** A keyval node that runs inside this process. Create one with `startNode`. */
export class RunningNode implements AsyncDisposable {
  /** The address at which clients and other nodes reach this node, as `host:port`. */
  readonly address: string;
  /** The node's logger. Entries below the `logLevel` option are discarded. */
  readonly log: Log;
  /**
   * Resolves with the error when the node cannot continue, for example because its state directory is full or damaged,
   * or because its durable store belongs to another cluster. The program should then close the node.
   *
   * @example
   * node.failed.then((error) => {
   *   console.error(error.message);
   *   return node.close();
   * });
   */
  readonly failed: Promise<KeyvalError>;
  /**
   * The outcome of `close()`: a `KV_STORE` error if acknowledged writes did not reach the durable store, otherwise
   * null. The error message names the rescue file, from which the node restores those writes on its next start.
   *
   * @example
   * await node.close();
   * if (node.closeError !== null) process.exitCode = node.closeError.exitCode;
   */
  closeError: KeyvalError | null = null;
  /** @internal The watcher of the users file, or null if the node has no such file. */
  users: { close(): void } | null = null;
  /** @internal The servers of HTTP and of the Redis protocol. */
  gateways: readonly { close(): Promise<void> }[] = [];
  /** @internal */
  gossip: NodeGossip | null = null;
  /** @internal */
  disks: DiskMonitor | null = null;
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
   * Resolves when all replicas on this node are in sync and the partitions of which it is primary accept writes. Unlike
   * `/readyz`, it does not wait for lost partitions, so the program can then load or restart them.
   *
   * @throws KeyvalError KV_STORE, KV_STATE or another fatal error if the node fails before it is ready; see `failed`.
   * @example
   * await using node = await startNode({ port: 7101 });
   * await node.ready();
   */
  async ready(): Promise<void> {
    await Promise.race([this.#node.serving(), this.failed]);
    if (this.#failure !== null) throw this.#failure;
  }

  /** @internal Makes the node control the size of its process, which must run nothing else. */
  ownProcess(process: ProcessMemory): void {
    const { memory, ports } = this.#node.context;
    memory.ownProcess(process, ports.clock);
  }

  /** @internal Resolves when `/readyz` first reports that the node is ready. */
  serving(): Promise<void> {
    return this.#node.serving(true);
  }

  /**
   * Returns a snapshot of this node's status, including its version, uptime, memory usage and numbers of keys and
   * locks.
   *
   * @example
   * const { keys, memory } = node.status();
   * console.log(keys, memory);
   */
  status(): Record<string, unknown> {
    return JSON.parse(this.#node.status()) as Record<string, unknown>;
  }

  /**
   * This node's view of the vine, an eventually consistent map that the nodes share by gossip. The vine also offers
   * leader elections.
   *
   * @throws KeyvalError KV_USAGE if the node was started with `gossip: 'off'`.
   * @example
   * node.vine.set('motd', 'hello, world');
   */
  get vine(): SharedVine<false> {
    if (this.gossip !== null) return this.gossip.vine;
    throw usage(`${this.address} was started with gossip: 'off'; remove that option to use node.vine`);
  }

  /**
   * Creates a client that is connected to this node's cluster. Requests to this node bypass the network, and requests
   * to other nodes use TCP. By default, the client uses the node's cluster name, secret and TLS settings.
   *
   * @throws KeyvalError KV_USAGE if an option is invalid, KV_UNREACHABLE if the client cannot connect within
   *   `connectTimeoutMs`, KV_ABORTED if `signal` is aborted, or the node's error if it rejects the login.
   * @example
   * await using kv = await node.client();
   * await kv.put('greeting', 'hello');
   */
  async client<V = string>(options: ConnectOptions<V> = {}): Promise<Client<V>> {
    const settings = this.#settingsOf(options);
    const client = new Client<V>(settings, this.#ports());
    await waitForFirstConnection(client, settings, options.signal);
    return client;
  }

  /**
   * @internal Creates a client like `client()`, but returns without waiting for the connection. `owner` is the prefix
   *   of the client's session IDs, or null for a random prefix.
   */
  connecting<V>(options: ConnectOptions<V>, owner: Uint8Array | null): Client<V> {
    const ports = this.#ports();
    const flows = new Flows(ports.random);
    if (owner !== null) flows.owner.set(owner);
    return new Client<V>({ ...this.#settingsOf(options), isInternal: true }, ports, { flows });
  }

  #settingsOf<V>(options: ConnectOptions<V>): ClientSettings<V> {
    const secret = this.#secret === null ? {} : { secret: this.#secret };
    const { settings, clusterMap } = this.#node.context;
    const { cluster } = settings;
    const leaseMs = Math.min(DEFAULT_LEASE_MS, (clusterMap?.settings ?? settings).maxLeaseMs);
    const name = `${this.address} (in process)`;
    return this.#withTls(clientSettings<V>([this.address], { cluster, leaseMs, ...secret, ...options }, name));
  }

  #ports(): ClientPorts {
    return { ...systemPorts(), transport: this.#transport(), turn: this.#turn };
  }

  /** Adds the node's TLS settings to the settings of a client that has no TLS options of its own. */
  #withTls<V>(settings: ClientSettings<V>): ClientSettings<V> {
    if (settings.tls !== null) loadTls(settings.tls);
    if (settings.tls !== null || this.#tls === null) return settings;
    // The lease renewal thread uses a socket even for this node, so it works only if the node trusts its own
    // certificate.
    return { ...settings, tls: this.#tls.settings(), renewal: this.#tls.trustsItself ? settings.renewal : 'main' };
  }

  /** Returns a transport that connects to this node in memory and to all other nodes over TCP. */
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
   * Stops the node gracefully. The node hands over its partitions and finishes the requests in flight (at most 5 s),
   * persists the remaining writes (at most 30 s more) and closes every connection. Repeated calls return the same
   * promise.
   *
   * The promise also resolves if some writes did not reach the durable store. The node saves those writes in a rescue
   * file, for which it waits up to 60 s on a full disk, and sets `closeError`.
   *
   * @example
   * await node.close();
   * if (node.closeError !== null) console.error(node.closeError.message);
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    // These are closed last, also after an error, because collecting an open file handle ends the process.
    await using files = new AsyncDisposableStack();
    for (const owner of [this.#directory, this.disks, this.#store]) files.defer(() => owner?.close());
    this.#acceptor.close();
    this.users?.close();
    this.#tls?.close();
    await Promise.all([this.gossip?.vine.end(), ...this.gateways.map((gateway) => gateway.close())]);
    const stopped = this.#node.stop(CLOSE_GRACE_MS).then((error) => {
      this.closeError = error;
    });
    await Promise.all([stopped, this.gossip?.close(stopped)]);
    await this.#node.context.ports.workers.close();
    await this.#node.context.ports.liveness?.close();
  }

  /** Calls `close()` at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

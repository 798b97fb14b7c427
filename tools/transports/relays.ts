/**
 * Provides round-robin TCP load balancers ("relays") for `npm run test:transport -- relay`, one per list of endpoints.
 * They run in the test runner's process, because tests may block or pause their own process. A client needs the relay's
 * address synchronously while it parses its options, so a test requests a relay through files in a shared directory.
 */
import { createHash, randomUUID } from 'node:crypto';
import {
  existsSync,
  type FSWatcher,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  watch,
  writeFileSync,
} from 'node:fs';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseAddress } from '../../src/base/address.ts';
import type { Address } from '../../src/base/ports.ts';

const REQUEST = '.endpoints';
const REPLY = '.relay';
const POLLS_MAX = 10_000;

/**
 * Requests a TCP load balancer for the nodes at `endpoints` from the test runner's process, by writing a file to
 * `folder`. Blocks the thread until the load balancer listens, and returns its address.
 * @throws Error if the test runner has not replied after about 10 s.
 */
export function requestRelay(folder: string, endpoints: readonly string[]): string {
  const list = endpoints.join(',');
  const stem = join(folder, createHash('sha256').update(list).digest('hex'));
  if (!existsSync(stem + REPLY)) writeAtomically(stem + REQUEST, list);
  const sleeper = new Int32Array(new SharedArrayBuffer(4));
  for (let polls = 0; polls < POLLS_MAX && !existsSync(stem + REPLY); polls += 1) Atomics.wait(sleeper, 0, 0, 1);
  return readFileSync(stem + REPLY, 'utf8');
}

export class Relays implements Disposable {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'keyval-relays-'));
  /** The number of connections that were relayed. */
  connections = 0;
  readonly #servers: Map<string, Server> = new Map();
  readonly #watcher: FSWatcher = watch(this.folder, (_, name) => {
    if (name?.endsWith(REQUEST)) this.#start(join(this.folder, name.slice(0, -REQUEST.length)));
  });

  #start(stem: string): void {
    if (this.#servers.has(stem)) return;
    const endpoints = readFileSync(stem + REQUEST, 'utf8').split(',');
    let turn = 0;
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (client) => {
      const target = parseAddress(endpoints[turn % endpoints.length] as string) as Address;
      turn += 1;
      this.connections += 1;
      const node = connect({ ...target, noDelay: true, allowHalfOpen: true });
      forward(client, node);
      forward(node, client);
    });
    this.#servers.set(stem, server);
    server.listen(0, '127.0.0.1', () => {
      writeAtomically(stem + REPLY, `127.0.0.1:${(server.address() as AddressInfo).port}`);
    });
  }

  [Symbol.dispose](): void {
    this.#watcher.close();
    for (const server of this.#servers.values()) server.close();
    rmSync(this.folder, { recursive: true });
  }
}

function forward(from: Socket, to: Socket): void {
  from.unref().pipe(to);
  from.on('error', () => to.destroy());
}

function writeAtomically(path: string, text: string): void {
  const temporary = `${path}.${randomUUID()}`;
  writeFileSync(temporary, text);
  renameSync(temporary, path);
}

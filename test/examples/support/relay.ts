/** A TCP relay in front of a node. It can delay one message, so that a test acts at an exact point of an unmodified program. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

interface Trap {
  readonly pattern: RegExp;
  remaining: number;
  readonly action: () => Promise<void>;
}

export class Relay {
  /** The port of the node on 127.0.0.1. */
  targetPort = 0;
  readonly #server: Server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) =>
    this.#onConnection(socket),
  );
  readonly #sockets = new Set<Socket>();
  #traffic = '';
  #trap: Trap | null = null;

  /** Listens on `port`, or else on a free port, and returns the address. */
  async listen(port = 0): Promise<string> {
    await once(this.#server.listen(port, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Returns how often `pattern` has appeared in either direction. */
  count(pattern: RegExp): number {
    return occurrences(this.#traffic, pattern);
  }

  /** Delays the `nth` message that matches `pattern` until `action` has finished. Settles with the action. */
  before(pattern: RegExp, nth: number, action: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#trap = { pattern, remaining: nth, action: () => action().then(resolve, reject) };
    });
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #onConnection(client: Socket): void {
    const node = connect({ host: '127.0.0.1', port: this.targetPort, allowHalfOpen: true, noDelay: true });
    this.#forward(client, node);
    this.#forward(node, client);
  }

  /** A delayed message is delivered even if its sender has exited, as it would be by a slow network. */
  #forward(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    let forwarded: Promise<unknown> = Promise.resolve();
    const enqueue = (step: () => unknown): void => {
      forwarded = forwarded.then(step);
    };
    from.on('data', (chunk: Buffer) => enqueue(() => this.#inspect(chunk).then(() => to.write(chunk))));
    for (const event of ['end', 'error']) from.on(event, () => enqueue(() => to.end()));
  }

  async #inspect(chunk: Buffer): Promise<void> {
    const text = chunk.toString('latin1');
    this.#traffic += text;
    const trap = this.#trap;
    if (trap === null) return;
    trap.remaining -= occurrences(text, trap.pattern);
    if (trap.remaining > 0) return;
    this.#trap = null;
    await trap.action();
  }
}

function occurrences(text: string, pattern: RegExp): number {
  return text.split(pattern).length - 1;
}

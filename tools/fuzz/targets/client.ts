/**
 * Fuzzes the client with arbitrary frames from a node, during login and as replies. The client must not throw an
 * uncaught exception. Every request must end with a result or a KeyvalError soon after its deadline, and closing the
 * client must complete too.
 */
import { KeyvalError } from '../../../src/errors.ts';
import { RNGD } from '../../../src/protocol/opcode.ts';
import { A, ClientWorld } from '../../../test/client/support/world.ts';
import { mustHold, type Target } from '../target.ts';
import { bytes, frame, number, readStream } from '../world/frames.ts';

const SECRET = new TextEncoder().encode('the secret');
const LARGE = 'x'.repeat(70_000);
const ENTRIES_MAX = 10_000;
/** The bit flags in the first byte of a fuzz input. They select how the client logs in, sends and receives. */
const Mode = { fuzzedLogin: 1, secret: 2, inOneChunk: 4, large: 8 } as const;
const LENGTH_MAX = 2 ** 24 - 1;
const REQUEST_MS = 300;
const OPTIONS = { timeoutMs: REQUEST_MS, connectTimeoutMs: REQUEST_MS, leaseMs: 1000, renewal: 'main' } as const;
/** The number of connections that the client may open. Further attempts are refused. */
const CONNECTIONS_MAX = 3;
const STEP_MS = 100;
const STEPS = 12;

export function clientTarget(seeds: readonly Uint8Array[]): Target {
  return {
    name: 'client',
    framesFrom: 1,
    inputBytesMax: 2048,
    inputsPerLife: 1,
    seeds: [...seeds.flatMap((seed) => [bytes(0, seed), bytes(Mode.fuzzedLogin, seed)]), ...rangeReplies()],
    words: [bytes(A.length, A), number(4, 0xffff_ffff), bytes(1, number(8, 5n))],
    reset: () => undefined,
    run,
  };
}

/**
 * Returns seed inputs that each contain a reply to a `range` request. The reply has one entry and says that more pages
 * follow. There is one input for each message ID from 0 to 11, so that one of them matches the client's request.
 */
function rangeReplies(): Uint8Array[] {
  const entry = bytes(number(2, 6), number(4, 1), number(8, 5n), number(2, 0), number(4, 0), 'user:2v');
  const body = bytes(1, number(2, 1), number(2, 1), number(2, 1), entry);
  return Array.from({ length: 12 }, (_, id) => bytes(0, frame(RNGD, id, body)));
}

async function run(input: Uint8Array): Promise<void> {
  const mode = input[0] ?? 0;
  const world = new ClientWorld([A], { ...OPTIONS, ...(mode & Mode.secret ? { secret: SECRET } : {}) });
  await world.rest();
  if ((mode & Mode.fuzzedLogin) === 0) await world.end(A).welcome({ version: 1, primaries: [0, 0], members: [A] });
  const requests = new Requests();
  sendRequests(world, requests, (mode & Mode.large) !== 0);
  await world.rest();
  if ((mode & (Mode.fuzzedLogin | Mode.secret)) === 0)
    mustHold(world.end(A).asked().length > 0, 'the client is logged in and has sent requests');
  await feed(world, input.subarray(1), (mode & Mode.inOneChunk) !== 0);
  for (let step = 0; step < STEPS && requests.pending.size > 0; step += 1) await world.pass(STEP_MS);
  mustHold(requests.pending.size === 0, `every request ends: ${[...requests.pending].join(', ')}`);
  await requests.close(world);
}

/** Tracks the pending requests, and the first error that is not a KeyvalError. */
export class Requests {
  readonly pending: Set<string> = new Set();
  wrong: unknown = null;

  add(name: string, request: Promise<unknown>): void {
    this.pending.add(name);
    const onError = (error: unknown): void => {
      if (!(error instanceof KeyvalError)) this.wrong ??= error;
    };
    void request.catch(onError).then(() => this.pending.delete(name));
  }

  /** Closes the client, and checks that this ends all requests with a result or a KeyvalError. */
  async close(world: ClientWorld): Promise<void> {
    this.add('close', world.client.close());
    for (let step = 0; step < STEPS && this.pending.size > 0; step += 1) await world.pass(STEP_MS * 2);
    mustHold(this.pending.size === 0, `closing the client ends every call: ${[...this.pending].join(', ')}`);
    if (this.wrong !== null) throw this.wrong;
  }
}

function sendRequests({ client }: ClientWorld, requests: Requests, large: boolean): void {
  requests.add('get', client.get('a'));
  requests.add('getEntry', client.getEntry('b'));
  requests.add('scan', walk(client.scan({ pageSize: 10 })));
  requests.add('range', walk(client.range({ from: 'user:1', reverse: true, limit: 5 })));
  requests.add('ping', client.ping());
  requests.add('status', client.status());
  requests.add('put', client.put('key', large ? LARGE : 'value'));
  requests.add('incr', client.incr('n'));
  requests.add('delete', client.delete('d', { ifRevision: 5n }));
  requests.add('cas', client.cas('c', 0n, 'value'));
  requests.add('lock', client.lock('l', { waitMs: 100, timeoutMs: REQUEST_MS }));
}

async function walk(entries: AsyncIterable<unknown>): Promise<void> {
  let seen = 0;
  for await (const _entry of entries) {
    seen += 1;
    if (seen > ENTRIES_MAX) return;
  }
}

async function feed(world: ClientWorld, stream: Uint8Array, inOneChunk: boolean): Promise<void> {
  const { frames } = readStream(stream, LENGTH_MAX);
  const ends = inOneChunk ? [] : frames.map(({ body }) => 12 + body.length);
  let at = 0;
  for (const length of [...ends, stream.length]) {
    world.end(world.dialled.at(-1) as string).channel.receive(stream.subarray(at, at + length));
    at += length;
    await world.rest();
    if (world.dialled.length >= CONNECTIONS_MAX) for (const endpoint of world.dialled) world.unreachable.add(endpoint);
  }
}

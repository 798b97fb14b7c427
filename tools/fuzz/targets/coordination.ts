/**
 * Fuzzes the client's transactions, watches and mirrors (live local copies of a key range). The first byte of an input
 * selects the client call. Each of the frames that follow is delivered as the reply to the client's latest request,
 * whatever its message ID. The call must end with a result or a KeyvalError, at the latest when the client is closed.
 */
import type { Client } from '../../../src/client/client.ts';
import { FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { A, ATTACHMENT, ClientWorld } from '../../../test/client/support/world.ts';
import { STATELESS, type Target } from '../target.ts';
import { bytes, frame, number, readStream } from '../world/frames.ts';
import { Requests } from './client.ts';

const OPTIONS = { timeoutMs: 300, connectTimeoutMs: 300, renewal: 'main' } as const;

const calls: readonly ((client: Client) => Promise<unknown>)[] = [
  (client) =>
    client.transaction(async (tx) => {
      await tx.getMany(['{k}1', '{k}2']);
      tx.put('{k}1', 'v');
    }),
  (client) => Array.fromAsync(client.watch({ key: 'k' })),
  (client) => Array.fromAsync(client.watch({ prefix: 'k', values: false })),
  async (client) => (await client.mirror('k')).on('error', () => undefined),
];

export function coordinationTarget(): Target {
  return {
    ...STATELESS,
    name: 'coordination',
    framesFrom: 1,
    inputsPerLife: 1,
    seeds: seeds(),
    words: [revision(1), revision(2)],
    run,
  };
}

function revision(operations: number): Uint8Array {
  return number(8, ATTACHMENT + BigInt(operations));
}

function counted(...parts: readonly (number | string | Uint8Array)[]): Uint8Array {
  return bytes(number(4, bytes(...parts).length), ...parts);
}

/** Returns one seed input per client call, with the replies that a correct node would send. */
function seeds(): Uint8Array[] {
  const polled = (head: number, ...batches: Uint8Array[]): Uint8Array =>
    frame(op.PLLD, 0, number(4, 77), number(2, 0), 0, revision(head), counted(...batches));
  const event = (cause: number, value: string): Uint8Array => bytes(cause, number(2, 1), number(4, 1), 'k', value);
  const changes = (value: string): Uint8Array =>
    polled(3, revision(2), counted(event(0, value)), revision(3), counted(event(0, value), event(3, '')));
  const entry = bytes(number(2, 1), number(4, 1), revision(1), number(6, 0), 'kv');
  const listed = frame(op.RNGD, 0, 0, number(2, 1), number(2, 0), entry);
  const got = frame(op.MGOT, 0, 1, revision(2), revision(1), counted('v'), number(8, 0), counted());
  const attached = frame(op.DONE, 0, 1, revision(0));
  return [
    bytes(0, got, attached, frame(op.DONE, 0, 1, revision(3), number(8, 0))),
    bytes(0, got, attached, frame(op.DONE, 0, 0, revision(3), number(4, 1), number(4, 0)), got),
    bytes(1, polled(1), frame(op.GOTK, 0, 1, revision(1), number(6, 0), 'v'), polled(1), changes('v')),
    bytes(2, polled(1), listed, changes('')),
    bytes(3, polled(1), listed, changes('v')),
  ];
}

async function run(input: Uint8Array): Promise<void> {
  const world = new ClientWorld([A], OPTIONS);
  await world.rest();
  const node = world.end(A);
  await node.welcome({ version: 1, primaries: [0], members: [A] });
  const call = calls[(input[0] ?? 0) % calls.length] as (typeof calls)[number];
  const requests = new Requests();
  requests.add('call', call(world.client));
  let messageId = 0;
  for (const { opcode, body } of readStream(input.subarray(1), FRAME_LENGTH_MAX).frames) {
    await world.pass(20);
    await world.rest();
    messageId = node.asked().at(-1)?.messageId ?? messageId;
    await node.say(opcode, messageId, body);
  }
  await world.rest();
  await requests.close(world);
}

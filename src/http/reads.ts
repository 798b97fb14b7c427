/** GET and HEAD of a key. */
import { hashSlot, partitionOfSlot } from '../base/hash-slot.ts';
import { type Entry, Shape } from '../client/connection/answers.ts';
import { nameOf } from '../client/input/naming.ts';
import { Operation, type Settle } from '../client/requests/operation.ts';
import { KeyvalError } from '../errors.ts';
import { AGE_UNKNOWN, ReadsFlag } from '../protocol/client-codec.ts';
import { GETK } from '../protocol/opcode.ts';
import { answerBytes, answerJson } from './answers.ts';
import type { Call } from './call.ts';

export async function getKey(call: Call): Promise<void> {
  const { exchange, key, node } = call;
  const { answerHeaders, headers } = exchange;
  const isLocal = call.query.flag('local');
  if (isLocal) {
    const { staleReads } = node.dataPlane;
    const partition = partitionOfSlot(hashSlot(key, 0, key.length), node.context.partitionCount);
    if (staleReads.readable(partition) === null)
      return notFound(call, `this node keeps no copy of the partition of ${nameOf(key)}; ask without ?local`);
    tellAge(call, staleReads.ageMs(partition));
  }
  const entry = await readEntry(call, key, isLocal, (bytes) => exchange.reserve(bytes));
  if (entry === null) return notFound(call);
  const { revision, ttlMs, value } = entry;
  const tag = `"${revision}"`;
  if (headers['if-match'] !== undefined && !names(headers['if-match'], tag))
    throw new KeyvalError('KV_CONFLICT', `the key ${nameOf(key)} has revision ${revision}`, { revision });
  answerHeaders.push('ETag', tag);
  if (ttlMs !== null) answerHeaders.push('X-TTL', `${Math.ceil(ttlMs / 1000)}`);
  if (names(headers['if-none-match'] ?? '', tag)) return exchange.answer(304, null);
  answerBytes(exchange, 200, 'application/octet-stream', value);
}

function names(condition: string, tag: string): boolean {
  return condition === '*' || condition.includes(tag);
}

/** Too usual an answer to pay for the stack of an error. */
export function notFound({ exchange, key }: Call, message: string = `there is no key ${nameOf(key)}`): void {
  answerJson(exchange, 404, { code: 'KV_NOT_FOUND', message, outcome: 'not-done' });
}

export function tellAge({ exchange }: Call, ageMs: number): void {
  exchange.answerHeaders.push('X-Age-Ms', ageMs === AGE_UNKNOWN ? 'unknown' : `${ageMs}`);
}

/** As `getEntry`, from this node's copy if asked; `reserve` may refuse a large value before it takes memory. */
export function readEntry(
  { clients, node }: Call,
  key: Uint8Array,
  isLocal: boolean,
  reserve: (bytes: number) => void,
): Promise<Entry<Buffer> | null> {
  const { dispatcher, timeoutMs } = clients.keys;
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + timeoutMs;
  return new Promise((resolve, reject) => {
    const operation = new Operation(GETK, key, null, deadlineMs, resolve as Settle, reject);
    operation.shape = Shape.entry;
    operation.reserve = reserve;
    if (isLocal) {
      operation.flags = ReadsFlag.stale;
      operation.link = dispatcher.links.find(({ endpoint }) => endpoint === node.context.settings.address) ?? null;
      if (operation.link === null) throw new KeyvalError('KV_MOVED', 'this node is no member of the cluster');
    }
    dispatcher.submit(operation);
  });
}

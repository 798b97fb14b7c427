/**
 * Helpers for attacks: finds keys and partitions whose primary is the attacked node, using its routing table, and
 * creates and attaches sessions.
 */
import type { Prng } from '../../src/base/prng.ts';
import type { RoutingTable } from '../../src/protocol/hello-codec.ts';
import { attach } from '../../test/helpers/bodies.ts';
import { partitionOfKey } from '../chaos/watch.ts';
import { describeReply, OWNER, type Wire } from './wire.ts';

/** Returns `count` keys whose primary is the attacked node, or another node if `elsewhere` is true. */
export function keysOf(table: RoutingTable, count: number, prefix: string, elsewhere = false): string[] {
  const keys: string[] = [];
  for (let number = 0; keys.length < count; number += 1) {
    const key = `${prefix}${number}`;
    const primary = table.primaries[partitionOfKey(key, table.partitions)];
    if ((primary === table.self) !== elsewhere) keys.push(key);
  }
  return keys;
}

/** Returns the partitions whose primary is the attacked node. */
export function partitionsOf(table: RoutingTable): number[] {
  return [...table.primaries.keys()].filter((partition) => table.primaries[partition] === table.self);
}

export function newSession(random: Prng, owner: Uint8Array = OWNER): Buffer {
  return Buffer.concat([owner, randomBytes(random, 8)]);
}

export function randomBytes(random: Prng, count: number): Buffer {
  return Buffer.from(Array.from({ length: count }, () => random.below(256)));
}

/** Attaches a session to the partition of `key`, and returns the attachment ID. Throws on any other reply. */
export async function attachTo(
  wire: Wire,
  { partitions }: RoutingTable,
  key: string,
  session: Uint8Array,
  leaseMs?: number,
): Promise<bigint> {
  const partition = partitionOfKey(key, partitions);
  const body = attach({ partition, session, ...(leaseMs === undefined ? {} : { leaseMs }) });
  const reply = await wire.request('ATCH', 0x7000_0000 + partition, body);
  if (reply?.opcode !== 'DONE') throw new Error(`ATCH was answered by ${describeReply(reply)}`);
  return reply.body.readBigUInt64BE(1);
}

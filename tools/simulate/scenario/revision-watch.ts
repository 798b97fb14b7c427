/**
 * Checks that revisions and fencing tokens never repeat. Each new one must be greater than all that any client had
 * received from the same partition before the request was sent. Unlike the linearizability checker, this check also
 * applies across a partition's data loss and a restore of disks from a backup.
 */

import type { World } from '../../../src/testing/world/world.ts';
import type { KeyNames } from './key-names.ts';
import type { Recorded } from './recorder.ts';

/** The check remembers at least this many of the latest revisions per partition. */
const REMEMBERED = 5000;

export class RevisionWatch {
  readonly #world: World;
  readonly #names: KeyNames;
  /** For each partition, every revision that set a new maximum, and the time at which a client received it. */
  readonly #records: { readonly revision: bigint; readonly atNs: number }[][] = [];

  constructor(world: World, names: KeyNames) {
    this.#world = world;
    this.#names = names;
  }

  answered({ kind, key, sentNs }: Recorded, answer: Readonly<Record<string, unknown>>, atNs: number): void {
    const isWrite = kind === 'put' || (kind === 'cas' && answer.ok === true);
    const text = isWrite ? answer.ver : kind === 'acquire' ? answer.token : undefined;
    if (typeof text !== 'string') return;
    const revision = BigInt(text);
    const partition = this.#names.partitionOf(key);
    const records = this.#records[partition] ?? [];
    this.#records[partition] = records;
    const before = records.findLast((record) => record.atNs < sentNs)?.revision ?? 0n;
    if (revision <= before)
      this.#world.fail(
        'revision repeats',
        `${kind} '${key}' returned ${revision}, after partition ${partition} had issued ${before}`,
      );
    if (revision > (records.at(-1)?.revision ?? 0n)) records.push({ revision, atNs });
    if (records.length > 2 * REMEMBERED) records.splice(0, REMEMBERED);
  }
}

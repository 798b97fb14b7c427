/**
 * An approximate set of lock owners with bounded memory, used to filter the reports for deadlock detection (L16). An
 * owner is a flow, which is a sequential task within a client. Owners are hashed into 2²⁰ buckets, so false positives
 * are possible. They only make a report longer and never hide a waiting request.
 */
export const OWNER_BUCKETS: number = 1 << 20;
export const OWNER_BITMAP_BYTES: number = OWNER_BUCKETS / 8;

/**
 * Returns the first 4 bytes of a session ID as a number. They are random, and the same for all sessions of a client.
 */
export function clientNumber(session: string): number {
  return Number.parseInt(session.slice(0, 8), 16);
}

/** Returns the bucket of a lock owner. Consecutive flow IDs of one client never share a bucket. */
export function ownerBucket(client: number, flow: number): number {
  return (client + flow) & (OWNER_BUCKETS - 1);
}

export class OwnerFilter {
  /** Allocated on first use, because most deadlock searches find no owner. */
  #bitmap: Uint8Array | null = null;
  readonly #buckets: number[] = [];

  /** The buckets in the set, in the order in which they were added. */
  get buckets(): readonly number[] {
    return this.#buckets;
  }

  /** The set as a bitmap, in which bucket N is bit N mod 8 of byte N ÷ 8. */
  get bitmap(): Uint8Array {
    this.#bitmap ??= new Uint8Array(OWNER_BITMAP_BYTES);
    return this.#bitmap;
  }

  has(bucket: number): boolean {
    return this.#bitmap !== null && ((this.#bitmap[bucket >>> 3] as number) & (1 << (bucket & 7))) !== 0;
  }

  add(bucket: number): void {
    if (this.has(bucket)) return;
    const { bitmap } = this;
    bitmap[bucket >>> 3] = (bitmap[bucket >>> 3] as number) | (1 << (bucket & 7));
    this.#buckets.push(bucket);
  }

  addOwner({ session, flow }: { readonly session: string; readonly flow: number }): void {
    this.add(ownerBucket(clientNumber(session), flow));
  }
}

/** A cache of bounded size in which each user has separate entries. When it is full, the user with the most loses the oldest. */

const ENTRY_OVERHEAD_BYTES = 256;

interface Entries<V> {
  /** The entries, oldest first. */
  readonly byId: Map<string, { readonly value: V; readonly bytes: number }>;
  bytes: number;
}

export class UserCache<V> {
  readonly #bytesMax: number;
  readonly #byUser: Map<string, Entries<V>> = new Map();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(user: string, id: string): V | undefined {
    return this.#byUser.get(user)?.byId.get(id)?.value;
  }

  set(user: string, id: string, value: V, valueBytes: number): void {
    this.delete(user, id);
    const own = this.#byUser.get(user) ?? { byId: new Map(), bytes: 0 };
    const bytes = valueBytes + ENTRY_OVERHEAD_BYTES;
    this.#byUser.set(user, own);
    own.byId.set(id, { value, bytes });
    own.bytes += bytes;
    this.#bytes += bytes;
    while (this.#bytes > this.#bytesMax) {
      const [name, { byId }] = this.#byUser
        .entries()
        .reduce((one, other) => (other[1].bytes > one[1].bytes ? other : one));
      this.delete(name, byId.keys().next().value as string);
    }
  }

  delete(user: string, id: string): void {
    const own = this.#byUser.get(user);
    const entry = own?.byId.get(id);
    if (own === undefined || entry === undefined) return;
    own.byId.delete(id);
    own.bytes -= entry.bytes;
    this.#bytes -= entry.bytes;
    if (own.byId.size === 0) this.#byUser.delete(user);
  }

  clear(user: string): void {
    this.#bytes -= this.#byUser.get(user)?.bytes ?? 0;
    this.#byUser.delete(user);
  }
}

/** A user that has logged in, and its rights by key prefix. What is not granted is denied; no right includes another. */
import { shown } from '../../protocol/deadlock-cycle.ts';

export const RIGHTS = ['read', 'write', 'lock', 'admin'] as const;
export type Right = (typeof RIGHTS)[number];
/** By right: the prefixes of the keys that it holds for. */
export type Grants = { readonly [right in Right]?: readonly string[] };

/** The prefix of every key. A right for it is one for the whole cluster. */
export const ALL_KEYS: Uint8Array = new Uint8Array(0);

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export class User {
  readonly name: string;
  /** False once the user was removed, or its password or certificate name was changed: it may do nothing then. */
  isValid = true;
  #prefixes: Readonly<Record<Right, readonly Uint8Array[]>>;

  constructor(name: string, grants: Grants) {
    this.name = name;
    this.#prefixes = prefixesOf(grants);
  }

  /** Whether the right holds for a key, and so for all keys that begin with it. */
  may(right: Right, keyOrPrefix: Uint8Array, start = 0, end: number = keyOrPrefix.length): boolean {
    const prefixes = this.#prefixes[right];
    for (let index = 0; index < prefixes.length; index += 1) {
      if (beginsWith(keyOrPrefix, start, end, prefixes[index] as Uint8Array)) return true;
    }
    return false;
  }

  mayAnywhere(right: Right): boolean {
    return this.#prefixes[right].length > 0;
  }

  /** Whether it may know who holds these locks and who waits for them. */
  maySeeLocks(keyOrPrefix: Uint8Array): boolean {
    return this.may('lock', keyOrPrefix) || this.may('admin', keyOrPrefix);
  }

  /** Replaces the rights. True: the user has lost one. */
  regrant(grants: Grants): boolean {
    const before = this.#prefixes;
    this.#prefixes = prefixesOf(grants);
    return RIGHTS.some((right) => before[right].some((prefix) => !this.may(right, prefix)));
  }

  revoke(): void {
    this.isValid = false;
    this.#prefixes = prefixesOf({});
  }
}

/** The text of KV_FORBIDDEN. */
export function forbiddenText({ name }: User, right: Right, keyOrPrefix: Uint8Array): string {
  const what = keyOrPrefix.length === 0 ? 'all keys (the prefix "")' : `'${shown(decoder.decode(keyOrPrefix))}'`;
  return `user '${name}' lacks the right '${right}' for ${what}; rights are granted in the nodes' --users file`;
}

function prefixesOf({ read, write, lock, admin }: Grants): Record<Right, Uint8Array[]> {
  const encoded = (prefixes: readonly string[] = []): Uint8Array[] => prefixes.map((prefix) => encoder.encode(prefix));
  return { read: encoded(read), write: encoded(write), lock: encoded(lock), admin: encoded(admin) };
}

function beginsWith(bytes: Uint8Array, start: number, end: number, prefix: Uint8Array): boolean {
  if (prefix.length > end - start) return false;
  for (let at = 0; at < prefix.length; at += 1) if (bytes[start + at] !== prefix[at]) return false;
  return true;
}

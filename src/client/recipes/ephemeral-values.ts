/** Lets elections and registrations write the values of either a client or a namespace. */
import { AtomicKind } from '../../protocol/atomic-codec.ts';
import type { ClientCore } from '../client-core.ts';
import type { Key } from '../input/key-buffer.ts';
import type { RequestOptions } from '../input/request-options.ts';
import { valueStep } from '../transactions/operations.ts';

/** @internal */
export interface EphemeralValues<V> {
  /** The key without the prefix of its namespace. */
  readonly relativeKey: Key;
  /** Acquires the lock on the full key. Its `put` encodes the values. */
  readonly lock: ClientCore<V>['lock'];
  /** Fails if the key cannot have this value. Returns a promise only if a schema is asynchronous. */
  validate(value: V, options: RequestOptions | undefined): Promise<unknown> | undefined;
}

/** @internal Returns the values of `key` in the client's own codec. */
export function clientValues<V>({ lock, settings }: ClientCore<V>, key: Key): EphemeralValues<V> {
  return {
    relativeKey: key,
    lock,
    validate: (value) => void valueStep(AtomicKind.putEphemeral, key, value, undefined, settings.codec),
  };
}

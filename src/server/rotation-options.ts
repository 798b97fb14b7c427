/** A node's options for rotating the cluster secret (docs/operations/rotating-the-secret.md). */
import { bytes, type Kinds } from '../base/option-table.ts';
import { normalizeSecret } from '../base/secret.ts';
import { KeyvalError } from '../errors.ts';
import type { RotationSettings } from '../node/settings.ts';

export interface RotationOptions {
  /**
   * A second secret that the node accepts from clients and other nodes while the secret is being rotated. The node
   * itself always logs in with `secret`. Default: only `secret` is accepted.
   */
  readonly acceptSecret?: string | Uint8Array;
  /**
   * The key from which the session IDs of users are derived. It must be the same on all nodes, and users lose their
   * locks if it changes. Default: `secret`. It is not accepted for logins.
   */
  readonly sessionKey?: string | Uint8Array;
}

export const rotationKinds: Kinds<RotationOptions> = { acceptSecret: bytes, sessionKey: bytes };

/**
 * Validates the options for secret rotation and converts them to bytes.
 * @throws KeyvalError KV_USAGE if a value is empty or another option that it requires is missing.
 */
export function rotationSettingsOf(
  { acceptSecret, sessionKey, users }: RotationOptions & { readonly users?: string },
  secret: Uint8Array | null,
): RotationSettings {
  if (acceptSecret !== undefined && users !== undefined && sessionKey === undefined) {
    throw usage(
      '--accept-secret-file with --users needs --session-key-file, or users would lose their locks when the secret changes; set --session-key-file to a copy of the old secret, and keep that option after the rotation',
    );
  }
  return {
    ...(acceptSecret !== undefined && { acceptSecret: bytesOf('--accept-secret-file', acceptSecret, secret) }),
    ...(sessionKey !== undefined && { sessionKey: bytesOf('--session-key-file', sessionKey, secret) }),
  };
}

function bytesOf(option: string, given: string | Uint8Array, secret: Uint8Array | null): Uint8Array {
  if (secret === null) throw usage(`${option} needs --secret-file FILE`);
  const value = typeof given === 'string' ? new TextEncoder().encode(given) : given;
  if (normalizeSecret(value).length === 0) throw usage(`${option} is empty`);
  return value;
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}

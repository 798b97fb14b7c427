/** The client side of a password login on one connection; see protocol/password-proofs.ts. */
import { hexOf } from '../../base/bytes.ts';
import type { Crypto } from '../../base/ports.ts';
import { passwordHint } from '../../base/white-space.ts';
import { KeyvalError } from '../../errors.ts';
import { NONCE_BYTES } from '../../protocol/hello-codec.ts';
import { clientProof, hashOf, nodeProof, SALT_BYTES, type Transcript } from '../../protocol/password-proofs.ts';
import type { UserLogin } from '../input/user-login.ts';

/**
 * The maximum number of cached scrypt results, one per salt. Nodes that share a users file have the same salt for a
 * user.
 */
const SALTS_MAX = 128;

/**
 * The most recent scrypt computation of each client. Logins run one after another, so that later ones usually find the
 * result in the cache.
 */
const stretching: WeakMap<UserLogin, Promise<unknown>> = new WeakMap();

interface Attempt {
  readonly salt: string;
  /** The proof expected from the node. Null while scrypt is still running. */
  expected: Uint8Array | null;
}

export class PasswordLogin {
  readonly #user: UserLogin;
  readonly #crypto: Crypto;
  #attempt: Attempt | null = null;

  constructor(user: UserLogin, crypto: Crypto) {
    this.#user = user;
    this.#crypto = crypto;
  }

  /**
   * Computes the password proof (the body of PROV) for the node's challenge. Resolves to null if the connection has
   * closed in the meantime.
   * @throws KeyvalError synchronously: KV_UNAUTHORIZED if the node has no users, or KV_BAD_FRAME if the challenge is
   *   malformed.
   */
  reply(transcript: Transcript): Promise<Uint8Array | null> {
    const [, challenge] = transcript;
    if (challenge.length === NONCE_BYTES) throw noUsers();
    if (challenge.length !== NONCE_BYTES + SALT_BYTES || this.#attempt !== null) {
      throw new KeyvalError('KV_BAD_FRAME', 'the node sent a malformed or duplicate login challenge (CHAL)');
    }
    const salt = challenge.slice(NONCE_BYTES);
    const attempt: Attempt = { salt: hexOf(salt), expected: null };
    this.#attempt = attempt;
    const prove = (): Promise<Uint8Array | null> => this.#prove(attempt, salt, transcript);
    const proof = (stretching.get(this.#user) ?? Promise.resolve()).then(prove, prove);
    stretching.set(this.#user, proof);
    return proof;
  }

  async #prove(attempt: Attempt, salt: Uint8Array, transcript: Transcript): Promise<Uint8Array | null> {
    if (attempt !== this.#attempt) return null;
    const crypto = this.#crypto;
    const { password, stretched } = this.#user;
    const key = stretched.get(attempt.salt) ?? (await crypto.scrypt(password, salt));
    if (stretched.size >= SALTS_MAX) stretched.clear();
    stretched.set(attempt.salt, key);
    attempt.expected = nodeProof(crypto, hashOf(crypto, key, salt), transcript);
    return clientProof(crypto, key, transcript);
  }

  /**
   * Verifies the `proof` in the node's login reply (WLCM), which shows that the node has the user's password hash.
   * @throws KeyvalError KV_UNAUTHORIZED if the proof is wrong or the node has no users.
   */
  checkNode(proof: Uint8Array): void {
    if (this.#attempt === null) throw noUsers();
    const { expected } = this.#attempt;
    if (expected !== null && this.#crypto.equal(proof, expected)) return;
    throw new KeyvalError('KV_UNAUTHORIZED', 'the node does not know the password of the user');
  }

  /** Returns the error to report for a failed login. It has a hint if the password has white space around it. */
  refused(failure: KeyvalError): KeyvalError {
    if (this.#attempt === null || failure.code !== 'KV_UNAUTHORIZED') return failure;
    const hint = passwordHint(new TextDecoder('utf-8', { ignoreBOM: true }).decode(this.#user.password));
    return hint === '' ? failure : new KeyvalError(failure.code, failure.message + hint);
  }

  /** Discards the login attempt when the login has finished or the connection has closed. */
  ended(): void {
    this.#attempt = null;
  }
}

function noUsers(): KeyvalError {
  return new KeyvalError('KV_UNAUTHORIZED', 'the node has no users; start it with --users, or connect without a user');
}

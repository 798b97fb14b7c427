/**
 * The login of a user on one connection (protocol/password-proofs.ts). A password that the node has refused is not tried again for a
 * while unless the salt changes: a program with an outdated password would use up the guesses of all others on its machine.
 */
import { hexOf } from '../../base/bytes.ts';
import type { Clock, Crypto } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { NONCE_BYTES } from '../../protocol/hello-codec.ts';
import { clientProof, hashOf, nodeProof, SALT_BYTES, type Transcript } from '../../protocol/password-proofs.ts';
import type { UserLogin } from '../input/user-login.ts';

const REFUSAL_KEPT_MS = 60_000;
/** Nodes that share a users file have one salt for a user. */
const SALTS_MAX = 128;

/** The latest run of scrypt for a client: its links wait for each other, and mostly find the work done. */
const stretching: WeakMap<UserLogin, Promise<unknown>> = new WeakMap();

interface Attempt {
  readonly salt: string;
  /** The proof that the node owes; null while the password is being stretched. */
  expected: Uint8Array | null;
}

/** The last rejection of the password. The connections of one link share it. */
export interface RefusalMemory {
  last: { readonly salt: string; readonly error: KeyvalError; readonly untilMs: number } | null;
}

export class PasswordLogin {
  readonly #user: UserLogin;
  readonly #crypto: Crypto;
  readonly #clock: Clock;
  #attempt: Attempt | null = null;
  readonly #refusals: RefusalMemory;

  constructor(
    user: UserLogin,
    { crypto, clock }: { readonly crypto: Crypto; readonly clock: Clock },
    refusals: RefusalMemory,
  ) {
    this.#refusals = refusals;
    this.#user = user;
    this.#crypto = crypto;
    this.#clock = clock;
  }

  /** Gives the body of PROV; null: the connection has ended meanwhile. @throws KeyvalError KV_UNAUTHORIZED, KV_BAD_FRAME, at once */
  answer(said: Transcript): Promise<Uint8Array | null> {
    const [, challenge] = said;
    if (challenge.length === NONCE_BYTES) throw noUsers();
    if (challenge.length !== NONCE_BYTES + SALT_BYTES || this.#attempt !== null) {
      throw new KeyvalError('KV_BAD_FRAME', 'CHAL does not have its layout, or came twice');
    }
    const salt = challenge.slice(NONCE_BYTES);
    const attempt: Attempt = { salt: hexOf(salt), expected: null };
    const refusal = this.#refusals.last;
    if (refusal?.salt === attempt.salt && this.#clock.monotonicMs() < refusal.untilMs) throw refusal.error;
    this.#attempt = attempt;
    const prove = (): Promise<Uint8Array | null> => this.#prove(attempt, salt, said);
    const proof = (stretching.get(this.#user) ?? Promise.resolve()).then(prove, prove);
    stretching.set(this.#user, proof);
    return proof;
  }

  async #prove(attempt: Attempt, salt: Uint8Array, said: Transcript): Promise<Uint8Array | null> {
    if (attempt !== this.#attempt) return null;
    const crypto = this.#crypto;
    const { password, stretched } = this.#user;
    const key = stretched.get(attempt.salt) ?? (await crypto.scrypt(password, salt));
    if (stretched.size >= SALTS_MAX) stretched.clear();
    stretched.set(attempt.salt, key);
    attempt.expected = nodeProof(crypto, hashOf(crypto, key, salt), said);
    return clientProof(crypto, key, said);
  }

  /** `proof`: as WLCM has it. @throws KeyvalError KV_UNAUTHORIZED */
  checkNode(proof: Uint8Array): void {
    if (this.#attempt === null) throw noUsers();
    const { expected } = this.#attempt;
    if (expected !== null && this.#crypto.equal(proof, expected)) return;
    throw new KeyvalError('KV_UNAUTHORIZED', 'the node does not know the password of the user');
  }

  refused(error: KeyvalError): void {
    if (this.#attempt === null || error.code !== 'KV_UNAUTHORIZED') return;
    this.#refusals.last = { salt: this.#attempt.salt, error, untilMs: this.#clock.monotonicMs() + REFUSAL_KEPT_MS };
  }

  /** The connection is gone. */
  ended(): void {
    this.#attempt = null;
  }
}

function noUsers(): KeyvalError {
  return new KeyvalError('KV_UNAUTHORIZED', 'the node has no users; start it with --users, or connect without a user');
}

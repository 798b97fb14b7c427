/**
 * Handles the node's side of a user's login, by password or by client certificate. `Callee` is the equivalent for
 * logins with the cluster secret.
 */
import type { Channel, Random } from '../../base/ports.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { BY_CERTIFICATE, encodeWelcome, NO_PROOF, NONCE_BYTES, type Welcome } from '../../protocol/hello-codec.ts';
import { CHAL, WLCM } from '../../protocol/opcode.ts';
import { SALT_BYTES, type Transcript } from '../../protocol/password-proofs.ts';
import type { Access } from '../access/access.ts';
import type { User } from '../access/user.ts';

export class UserCallee {
  /** The authenticated user, or null until authentication has succeeded. */
  user: User | null = null;
  readonly #name: string;
  readonly #channel: Channel;
  readonly #access: Access;
  readonly #random: Random;
  #transcript: Transcript | null = null;
  #proof: Uint8Array = NO_PROOF;

  constructor(name: string, channel: Channel, access: Access, random: Random) {
    this.#name = name;
    this.#channel = channel;
    this.#access = access;
    this.#random = random;
  }

  /**
   * Handles the HELO frame. Returns true if the client certificate has authenticated the user, or false after sending a
   * password challenge.
   * @throws KeyvalError KV_UNAUTHORIZED if the certificate does not identify a user.
   */
  hello(body: Uint8Array, _version: number | null, writer: FrameWriter): boolean {
    if (this.#name === BY_CERTIFICATE) {
      this.user = this.#access.byCertificate(this.#channel.certificateName ?? null);
      return true;
    }
    const challenge = new Uint8Array(NONCE_BYTES + SALT_BYTES);
    this.#random.fill(challenge.subarray(0, NONCE_BYTES));
    challenge.set(this.#access.saltOf(this.#name), NONCE_BYTES);
    this.#transcript = [body, challenge];
    writer.write(CHAL, 0, challenge);
    return false;
  }

  /**
   * Verifies the client's response to the password challenge. Always returns '', because a user's proof, unlike a
   * node's, contains no target address.
   * @throws KeyvalError KV_UNAUTHORIZED if the proof is wrong, or KV_OVERLOADED after too many failed attempts.
   */
  proof(body: Uint8Array): string {
    const { user, proof } = this.#access.byProof(
      this.#name,
      this.#transcript as Transcript,
      body,
      this.#channel.remoteAddress,
    );
    this.user = user;
    this.#proof = proof;
    return '';
  }

  welcome(welcome: Omit<Welcome, 'proof'>, writer: FrameWriter): void {
    writer.begin(WLCM, 0);
    encodeWelcome(writer, { ...welcome, proof: this.#proof });
    writer.end();
  }
}

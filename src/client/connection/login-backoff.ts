/**
 * Holds back credentials that a node has just rejected. Otherwise, a program with an outdated password would use up the
 * logins that the node allows for its address. All clients of a process share this, because a program may call
 * `connect` in a loop or for every request.
 */
import { hexOf } from '../../base/bytes.ts';
import type { Clock } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { NONCE_BYTES } from '../../protocol/hello-codec.ts';
import type { ConnectionParts, Route } from './node-connection.ts';

/**
 * The backoff for a rejected password. It can be long, because a changed password has a new salt and is therefore tried
 * immediately.
 */
const PASSWORD_POLICY = { rejectionsMin: 1, pauseMs: 60_000 } as const;
const SECRET_POLICY = { rejectionsMin: 5, pauseMs: 2000 } as const;
const ENTRIES_MAX = 1000;

type Rejections = Map<string, { readonly error: KeyvalError; readonly count: number; readonly atMs: number }>;

/** The recent rejections of each process. The clock is the key, because each simulated process has its own. */
const byProcess: WeakMap<Clock, Rejections> = new WeakMap();

/** The backoff for one login. */
export class LoginBackoff {
  readonly #clock: Clock;
  readonly #rejections: Rejections;
  readonly #credentials: string;
  readonly #key: string;
  readonly #policy: typeof PASSWORD_POLICY | typeof SECRET_POLICY;

  /**
   * Looks up the recent rejections of the credentials for this route.
   * @throws KeyvalError KV_UNAUTHORIZED if the client must not reply to this challenge yet.
   */
  constructor(
    { endpoint, target }: Route,
    { ports, options: { user, secret } }: ConnectionParts,
    challenge: Uint8Array,
  ) {
    const salt = challenge.subarray(NONCE_BYTES);
    this.#credentials = `${endpoint} ${user?.name} ${hexOf(ports.crypto.hmac(user?.password ?? secret ?? salt, [salt]))}`;
    this.#key = `${this.#credentials} ${target}`;
    this.#clock = ports.clock;
    this.#rejections = byProcess.get(ports.clock) ?? new Map();
    byProcess.set(ports.clock, this.#rejections);
    this.#policy = user ? PASSWORD_POLICY : SECRET_POLICY;
    const error = this.recentRejection();
    if (error !== null) throw error;
  }

  /** Returns the error to report instead of sending the credentials, or null if the client may send them. */
  recentRejection(): KeyvalError | null {
    const { rejectionsMin, pauseMs } = this.#policy;
    const last = this.#rejections.get(this.#key);
    if (last === undefined || last.count < rejectionsMin || this.#clock.monotonicMs() >= last.atMs + pauseMs)
      return null;
    return new KeyvalError(last.error.code, last.error.message);
  }

  /**
   * Ends the backoff after a successful login. This includes the nodes that the endpoint relays to, which may have
   * loaded the user meanwhile.
   */
  onAccepted(): void {
    for (const key of this.#rejections.keys()) if (key.startsWith(this.#credentials)) this.#rejections.delete(key);
  }

  onFailed(error: KeyvalError): void {
    if (error.code !== 'KV_UNAUTHORIZED') return;
    if (this.#rejections.size >= ENTRIES_MAX) this.#rejections.clear();
    const count = (this.#rejections.get(this.#key)?.count ?? 0) + 1;
    this.#rejections.set(this.#key, { error, count, atMs: this.#clock.monotonicMs() });
  }
}

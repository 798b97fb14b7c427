/**
 * Holds a node's current users and authenticates logins. An unknown user name goes through the same steps as a known
 * one, against a dummy hash that no password matches, so that a login does not reveal which users exist.
 */

import { hexOf } from '../../base/bytes.ts';
import type { Clock, Crypto } from '../../base/ports.ts';
import { normalizeSecret } from '../../base/secret.ts';
import { NO_USER } from '../../base/shares.ts';
import { finish, StepCounter, type Steps } from '../../base/steps.ts';
import { passwordHint, secretHint } from '../../base/white-space.ts';
import { KeyvalError } from '../../errors.ts';
import { WRONG_SECRET } from '../../protocol/error-texts.ts';
import { NO_PROOF, OWNER_BYTES } from '../../protocol/hello-codec.ts';
import type { AnnouncedOptions } from '../../protocol/options-codec.ts';
import {
  hashPassword,
  isClientProof,
  nodeProof,
  type PasswordHash,
  SALT_BYTES,
  type Transcript,
  USER_NAME_FORM,
} from '../../protocol/password-proofs.ts';
import type { RotationSettings } from '../settings.ts';
import { Guesses, type LoginAttempt, sourceOf } from './guesses.ts';
import { HashQueue } from './hash-queue.ts';
import { parseHash } from './hash-text.ts';
import { Permissions, RIGHTS } from './permissions.ts';
import { User } from './user.ts';
import type { UserEntry, UsersDocument } from './users-document.ts';

export type Credentials =
  | { readonly name: string; readonly password: string }
  | { readonly secret: string }
  | { readonly certificateName: string };

interface Account {
  readonly user: User;
  readonly hash: PasswordHash | null;
  /** The password hash and certificate name from the users file. If either changes, existing logins are revoked. */
  readonly login: string;
  /** A keyed digest of the password after its first successful check, so that later logins skip the expensive hash. */
  knownDigest: Uint8Array;
}

/**
 * The identity of clients that log in with the cluster secret. It has all permissions, and its name is not a valid user
 * name.
 */
export const SUPERUSER: User = new User('(secret)', { read: [''], write: [''], lock: [''], admin: [''] });

const FINGERPRINT_BYTES = 16;
/** The number of a user's prefixes that are hashed in one step. */
const PREFIXES_PER_STEP = 1000;

const utf8 = new TextEncoder();

const GATEWAY_SUFFIX = / \((?:HTTP|Redis)\)$/;

/** Returns the name of a client or session that the HTTP API creates for `caller`, who connects from `host`. */
export function httpNameOf(caller: User, host: string): string {
  return `${callerAt(caller, host)} (HTTP)`;
}

/** Like `httpNameOf`, for the Redis gateway. */
export function redisNameOf(caller: User, host: string): string {
  return `${callerAt(caller, host)} (Redis)`;
}

/** Returns true for the name of a gateway's internal client or session. */
export function isGatewayName(name: string): boolean {
  return GATEWAY_SUFFIX.test(name);
}

function callerAt(caller: User, host: string): string {
  return caller === SUPERUSER ? host : `${caller.name}@${host}`;
}

export class Access {
  /** True if the node has neither a secret nor users, so that every client has all permissions. */
  readonly isOpen: boolean;
  /** Whether the node was given a users file. */
  hasUsers = false;
  /** A digest of the current users that does not depend on their order, or null without a users file. */
  usersDigest: Uint8Array | null = null;
  /** Called after a reload with the users that lost a permission or whose login was revoked. */
  onCurtailed: ((users: ReadonlySet<User>) => void) | null = null;
  /**
   * Called when a client logs in with the additional secret that is accepted during a rotation. `from` is `host:port`.
   */
  onAcceptedSecret: ((from: string, client: string) => void) | null = null;
  readonly #secret: Uint8Array;
  readonly #acceptSecret: Uint8Array | null;
  readonly #sessionKey: Uint8Array;
  readonly #crypto: Crypto;
  readonly #guesses: Guesses;
  readonly #queue: HashQueue = new HashQueue();
  /** The password checks in progress. Concurrent logins with the same source and credentials share one check. */
  readonly #checks: Map<string, Promise<User>> = new Map();
  #accounts: ReadonlyMap<string, Account> = new Map();
  #byCertificate: ReadonlyMap<string, User> = new Map();
  #seed: Uint8Array = NO_PROOF;

  constructor(
    secret: Uint8Array | null,
    { crypto, clock }: { readonly crypto: Crypto; readonly clock: Clock },
    { acceptSecret, sessionKey }: RotationSettings = {},
  ) {
    this.isOpen = secret === null;
    this.#secret = normalizeSecret(secret ?? NO_PROOF);
    this.#acceptSecret = acceptSecret === undefined ? null : normalizeSecret(acceptSecret);
    this.#sessionKey = sessionKey === undefined ? this.#secret : normalizeSecret(sessionKey);
    this.#crypto = crypto;
    this.#guesses = new Guesses(clock);
  }

  /** True if there are several users, so that each gets only a share of a limit (base/shares.ts). */
  get isShared(): boolean {
    return this.#accounts.size > 1;
  }

  /**
   * Returns the ID of the user on whose behalf a client or session called `name` acts, or NO_USER. `user` is the user
   * that has logged in. A gateway logs in with the secret instead, and puts its caller into the name.
   */
  userIdOf(user: User | null, name = ''): number {
    if (user !== null) return user === SUPERUSER ? NO_USER : user.id;
    if (!this.hasUsers || !isGatewayName(name)) return NO_USER;
    return this.#accounts.get(name.slice(0, Math.max(0, name.lastIndexOf('@'))))?.user.id ?? NO_USER;
  }

  /** Like `userIdOf`, but returns NO_USER for the only user of a cluster, which may use all of a limit. */
  shareOf(user: User): number {
    return this.isShared ? this.userIdOf(user) : NO_USER;
  }

  /** Replaces all users. The change also applies to users that have logged in. */
  replace(document: UsersDocument): void {
    finish(this.replaceInSteps(document));
  }

  /**
   * Does the same as `replace` in small steps. The previous users apply until the last step, which switches to the new
   * ones atomically. The caller must not start another replacement before this one has finished.
   */
  *replaceInSteps({ seed = '', users }: UsersDocument): Steps<void> {
    const before = this.#accounts;
    const accounts = new Map<string, Account>();
    const byCertificate = new Map<string, User>();
    const updates: { user: User; permissions: Permissions }[] = [];
    const curtailed = new Set<User>();
    const counter = new StepCounter();
    const usersDigest = new Uint8Array(NO_PROOF.length);
    for (const entry of users) {
      const previous = before.get(entry.name);
      const account = previous?.login === loginOf(entry) ? previous : accountOf(entry);
      const { user } = account;
      const permissions = yield* Permissions.build(entry, counter);
      if (!(yield* permissions.includes(user.permissions, counter))) curtailed.add(user);
      updates.push({ user, permissions });
      accounts.set(entry.name, account);
      const digest = yield* digestOfUser(this.#crypto, entry);
      for (let at = 0; at < digest.length; at += 1)
        usersDigest[at] = (usersDigest[at] as number) ^ (digest[at] as number);
      if (entry.certificate !== undefined) byCertificate.set(entry.certificate, user);
      if (counter.count()) yield;
    }
    const removed: Account[] = [];
    for (const [name, account] of before) {
      if (accounts.get(name) !== account) {
        removed.push(account);
        curtailed.add(account.user);
      }
      if (counter.count()) yield;
    }
    for (const { user, permissions } of updates) user.permissions = permissions;
    for (const account of removed) {
      account.user.revoke();
    }
    this.#accounts = accounts;
    this.#guesses.forgetRejected();
    this.#byCertificate = byCertificate;
    this.#seed = utf8.encode(seed);
    this.hasUsers = true;
    this.usersDigest = usersDigest;
    if (curtailed.size > 0) this.onCurtailed?.(curtailed);
  }

  /**
   * Authenticates credentials that were sent directly, without a challenge, and returns the user. `from` is the
   * client's `host:port`.
   * @throws KeyvalError KV_UNAUTHORIZED if the credentials are wrong, or KV_OVERLOADED if logins are being
   *   rate-limited.
   */
  async authenticate(credentials: Credentials, from: string): Promise<User> {
    if (this.isOpen) return SUPERUSER;
    if ('certificateName' in credentials) return this.byCertificate(credentials.certificateName);
    if ('secret' in credentials) return this.#bySecret(credentials.secret, from);
    return await this.#byPassword(credentials.name, credentials.password, sourceOf(from));
  }

  hasUser(name: string): boolean {
    return this.#accounts.has(name);
  }

  findByCertificate(name: string | null): User | undefined {
    return name === null ? undefined : this.#byCertificate.get(name);
  }

  /**
   * Returns the user for the name in a verified client certificate.
   * @throws KeyvalError KV_UNAUTHORIZED if `name` is null or no user has that certificate.
   */
  byCertificate(name: string | null): User {
    const user = this.findByCertificate(name);
    if (user !== undefined) return user;
    const why =
      name === null ? 'the connection has no verified client certificate' : 'no user has this client certificate';
    throw new KeyvalError(
      'KV_UNAUTHORIZED',
      `${why}; log in with a user name and password, or with the cluster secret`,
    );
  }

  /**
   * Returns a user that another node has already authenticated.
   * @throws KeyvalError KV_UNAUTHORIZED if this node has no such user.
   */
  byName(name: string): User {
    const user = this.#accounts.get(name)?.user;
    if (user !== undefined) return user;
    throw new KeyvalError('KV_UNAUTHORIZED', `this node has no user '${name}'; give all nodes the same --users file`);
  }

  saltOf(name: string): Uint8Array {
    return this.#hashOf(name).salt;
  }

  /**
   * Verifies a challenge-response password login. Returns the user and the node's own proof.
   * @throws KeyvalError KV_UNAUTHORIZED if the proof is wrong, or KV_OVERLOADED if logins are being rate-limited.
   */
  byProof(name: string, transcript: Transcript, proof: Uint8Array, from: string): { user: User; proof: Uint8Array } {
    if (!USER_NAME_FORM.test(name)) throw wrongLogin();
    const attempt = this.#guesses.charge(sourceOf(from), name);
    const account = this.#accounts.get(name);
    const hash = this.#hashOf(name);
    if (!isClientProof(this.#crypto, hash, transcript, proof) || account === undefined) throw wrongLogin();
    attempt.onAccepted();
    return { user: account.user, proof: nodeProof(this.#crypto, hash, transcript) };
  }

  /**
   * Returns the prefix of a user's session IDs in the cluster, given the prefix that its client claims. A user cannot
   * choose the result, so it cannot name another user's session. All nodes must compute the same result for as long as
   * a session lives, which is why the session key stays the same while the secret is rotated.
   */
  ownerOf({ name }: User, claimed: Uint8Array): Uint8Array {
    return this.#crypto.hmac(this.#sessionKey, [utf8.encode(`owner ${name} `), claimed]).slice(0, OWNER_BYTES);
  }

  /**
   * Returns the fingerprints of the secret, the users and the session key with which other nodes compare theirs (H25).
   * They are keyed with the secret and salted with this node's incarnation. Like a recorded login, they let an
   * eavesdropper test guesses of the secret, but reveal nothing else to anyone who does not know it.
   */
  fingerprints(incarnation: Uint8Array): AnnouncedOptions {
    return this.#fingerprints(this.#secret, incarnation);
  }

  /**
   * Returns the fingerprints that the node with this incarnation sends if it agrees with this node. During a rotation
   * it may use either secret, which `ofSecret` identifies. If it uses neither, only the secret can be compared.
   */
  expectedFingerprints(incarnation: Uint8Array, ofSecret: string | undefined): AnnouncedOptions {
    const secrets = this.#acceptSecret === null ? [this.#secret] : [this.#secret, this.#acceptSecret];
    const candidates = secrets.map((secret) => this.#fingerprints(secret, incarnation));
    return candidates.find((one) => one['secret-file'] === ofSecret) ?? { 'secret-file': 'unknown' };
  }

  #fingerprints(secret: Uint8Array, incarnation: Uint8Array): AnnouncedOptions {
    if (this.isOpen) return {};
    const fingerprint = (option: string, value: Uint8Array): string =>
      hexOf(
        this.#crypto.hmac(secret, [utf8.encode(`fingerprint ${option} `), incarnation, value]),
        0,
        FINGERPRINT_BYTES,
      );
    const ofSecret = { 'secret-file': fingerprint('secret-file', new Uint8Array(0)) };
    // Only users' sessions depend on the session key. Without users, it changes with the secret during a rotation.
    if (this.usersDigest === null) return { ...ofSecret, users: 'none' };
    const ofSessionKey = fingerprint('session-key-file', this.#sessionKey);
    return { ...ofSecret, users: fingerprint('users', this.usersDigest), 'session-key-file': ofSessionKey };
  }

  #bySecret(secret: string, from: string): User {
    const bytes = normalizeSecret(utf8.encode(secret));
    const given = this.#digest('secret', bytes);
    const attempt = this.#guesses.charge(sourceOf(from), SUPERUSER.name, hexOf(given));
    if (attempt.isRepeat) throw wrongSecret(bytes);
    const matches = (known: Uint8Array | null): boolean =>
      known !== null && this.#crypto.equal(given, this.#digest('secret', known));
    if (!matches(this.#secret)) {
      if (!matches(this.#acceptSecret)) {
        attempt.onRejected();
        throw wrongSecret(bytes);
      }
      this.onAcceptedSecret?.(from, 'HTTP or Redis');
    }
    attempt.onAccepted();
    return SUPERUSER;
  }

  #byPassword(name: string, password: string, source: string): Promise<User> {
    if (!this.hasUsers || !USER_NAME_FORM.test(name)) throw wrongLogin(password);
    const digest = this.#digest(`password ${name} `, utf8.encode(password));
    const key = `${source} ${hexOf(digest)}`;
    const attempt = this.#guesses.charge(source, name, hexOf(digest));
    if (attempt.isRepeat) throw wrongLogin(password);
    let check = this.#checks.get(key);
    if (check === undefined) {
      check = this.#check(name, password, digest, source, attempt).finally(() => this.#checks.delete(key));
      this.#checks.set(key, check);
    } else attempt.refund();
    return check;
  }

  async #check(
    name: string,
    password: string,
    digest: Uint8Array,
    source: string,
    attempt: LoginAttempt,
  ): Promise<User> {
    const crypto = this.#crypto;
    const account = this.#accounts.get(name);
    const { salt, storedKey } = this.#hashOf(name);
    const matchesHash = async (): Promise<boolean> =>
      crypto.equal((await hashPassword(crypto, password, salt)).storedKey, storedKey);
    const isKnown = crypto.equal(digest, account?.knownDigest ?? NO_PROOF);
    const isRight = isKnown || (await this.#queue.run(source, this.#guesses.isFamiliar(source, name), matchesHash));
    if (!isRight) attempt.onRejected();
    if (!isRight || !account?.user.isValid) throw wrongLogin(password);
    account.knownDigest = digest;
    attempt.onAccepted();
    return account.user;
  }

  /**
   * Returns a user's password hash, or a dummy hash if there is none. Dummy salts are derived from the users file's
   * seed, because deriving them from the cluster secret would allow offline guessing of the secret.
   */
  #hashOf(name: string): PasswordHash {
    const salt = this.#crypto.hmac(this.#seed, [utf8.encode(name)]).slice(0, SALT_BYTES);
    return this.#accounts.get(name)?.hash ?? { salt, storedKey: NO_PROOF, nodeKey: NO_PROOF };
  }

  #digest(purpose: string, bytes: Uint8Array): Uint8Array {
    return this.#crypto.hmac(this.#secret, [utf8.encode(purpose), bytes]);
  }
}

function loginOf({ passwordHash = '', certificate = '' }: UserEntry): string {
  return `${passwordHash} ${certificate}`;
}

/** Hashes a user's name, credentials and permissions. */
function* digestOfUser(crypto: Crypto, entry: UserEntry): Steps<Uint8Array> {
  let digest = NO_PROOF;
  let text = JSON.stringify([entry.name, loginOf(entry)]);
  for (const right of RIGHTS) {
    const prefixes = entry[right] ?? [];
    for (let at = 0; at < prefixes.length; at += PREFIXES_PER_STEP) {
      text += right + JSON.stringify(prefixes.slice(at, at + PREFIXES_PER_STEP));
      if (prefixes.length < at + PREFIXES_PER_STEP) break;
      digest = crypto.hmac(digest, [utf8.encode(text)]);
      text = '';
      yield;
    }
  }
  return crypto.hmac(digest, [utf8.encode(text)]);
}

function accountOf(entry: UserEntry): Account {
  const hash = entry.passwordHash === undefined ? null : parseHash(entry.passwordHash);
  return { user: new User(entry.name), hash, login: loginOf(entry), knownDigest: NO_PROOF };
}

function wrongSecret(given: Uint8Array): KeyvalError {
  return new KeyvalError('KV_UNAUTHORIZED', WRONG_SECRET + secretHint(given));
}

/** The hint depends only on the password that the caller has sent, so it reveals nothing about the user. */
function wrongLogin(given = ''): KeyvalError {
  return new KeyvalError('KV_UNAUTHORIZED', `the user name or the password is wrong${passwordHint(given)}`);
}

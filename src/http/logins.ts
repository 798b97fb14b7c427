/**
 * Authenticates HTTP requests. Every request must carry its own credentials, because a proxy may send requests of
 * different users over one connection. Verified credentials are cached per connection.
 */
import { isLoopback } from '../base/address.ts';
import { KeyvalError } from '../errors.ts';
import type { HttpConnection } from '../io/http/http-connections.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { type Access, type Credentials, SUPERUSER } from '../node/access/access.ts';
import type { User } from '../node/access/user.ts';

/** The maximum number of verified credentials cached per connection. */
const LOGINS_MAX = 16;

export class Logins {
  readonly #access: Access;
  /**
   * The authenticated users of each connection, keyed by Authorization header. A Map compares hashes first, so the
   * lookup time does not leak another caller's header.
   */
  readonly #cache: WeakMap<HttpConnection, Map<string | undefined, User>> = new WeakMap();

  constructor(access: Access) {
    this.#access = access;
  }

  /** Returns the cached user for the request's credentials, or null if they must be verified with `logIn`. */
  known({ connection, headers }: HttpExchange): User | null {
    const caller = this.#cache.get(connection)?.get(headers.authorization);
    return caller?.isValid ? caller : null;
  }

  /**
   * Verifies the request's credentials, caches the result and returns the user.
   * @throws KeyvalError KV_UNAUTHORIZED if the login fails, or KV_OVERLOADED if logins are being rate-limited.
   */
  async logIn({ connection, headers: { authorization } }: HttpExchange): Promise<User> {
    const caller = await this.#authenticate(connection, authorization);
    const known = this.#cache.get(connection) ?? new Map();
    if (known.size >= LOGINS_MAX) known.clear();
    this.#cache.set(connection, known.set(authorization, caller));
    return caller;
  }

  async #authenticate({ remoteHost, remoteAddress, info }: HttpConnection, header: string | undefined): Promise<User> {
    if (info.tlsFault) throw unauthorized(info.tlsFault);
    if (this.#access.isOpen) {
      if (isLoopback(remoteHost)) return SUPERUSER;
      throw unauthorized(
        'HTTP requests from other machines require authentication; start the node with --users or --secret-file',
      );
    }
    return this.#access.authenticate(credentialsOf(header, info.certificateName), remoteAddress);
  }
}

function credentialsOf(header: string | undefined, certificateName: string | null): Credentials {
  if (header === undefined && certificateName !== null) return { certificateName };
  const [, scheme, given] = /^(basic|bearer) +(.+)$/i.exec(header ?? '') ?? [];
  if (given === undefined)
    throw unauthorized(
      'authentication is required; send an Authorization header (Basic or Bearer), for example with curl -u NAME',
    );
  const text = Buffer.from(given, scheme?.toLowerCase() === 'basic' ? 'base64' : 'latin1').toString();
  const colon = text.indexOf(':');
  const password = text.slice(colon + 1);
  return colon > 0 ? { name: text.slice(0, colon), password } : { secret: password };
}

function unauthorized(message: string): KeyvalError {
  return new KeyvalError('KV_UNAUTHORIZED', message);
}

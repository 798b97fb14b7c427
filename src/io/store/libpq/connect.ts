/**
 * Opens a PostgreSQL connection the way libpq does: it tries each host, with and without TLS, until a server matches
 * `target_session_attrs` (S23).
 */
import pg from 'pg';
import { StoreError } from '../../../durable/store-port.ts';
import { describeFailure, PASSWORD_ADVICE, stateOf } from './failures.ts';
import { invalidSetting } from './parameters.ts';
import { findPassword } from './password-file.ts';
import type { AuthMethod, ConnectionSettings, Server, Target } from './settings.ts';
import { tlsOptions } from './tls-settings.ts';

/**
 * The SQLSTATE of a server that is starting, stopping or recovering. After any other rejection by a server, libpq does
 * not try the next host.
 */
const CANNOT_CONNECT_NOW = '57P03';
/** The error message with which `pg` reports that the server declined TLS. */
const NO_TLS = 'The server does not support SSL connections';
const SESSION_STATE = "SELECT current_setting('transaction_read_only') = 'on', pg_catalog.pg_is_in_recovery()";

interface Failure {
  readonly server: Server;
  readonly cause: unknown;
}

/**
 * Returns a client that is connected to the first suitable server. `defaultTimeoutMs` limits each attempt unless
 * `connect_timeout` is set. Reports to `warn` if a primary is preferred and the server is a standby.
 * @throws StoreError that lists why each server failed, or the abort reason if `signal` is aborted.
 */
export async function connect(
  settings: ConnectionSettings,
  defaultTimeoutMs: number,
  signal: AbortSignal,
  warn: (message: string) => void = () => {},
): Promise<pg.Client> {
  const servers = settings.shufflesServers ? shuffled(settings.servers) : settings.servers;
  const targets = targetsOf(settings);
  const failures: Failure[] = [];
  const standbys = new Set<Server>();
  let candidates = servers;
  for (const target of targets) {
    const loggedIn: Server[] = [];
    for (const server of candidates) {
      for (const usesTls of server.isSocket ? [false] : settings.tls.attempts) {
        const attempt = new Attempt(settings, server, usesTls);
        try {
          const client = await attempt.run(target, settings.connectTimeoutMs ?? defaultTimeoutMs, signal);
          if (standbys.has(server)) warn(standbyWarning(server));
          return client;
        } catch (cause) {
          signal.throwIfAborted();
          if (target === 'primary' && attempt.isStandby) standbys.add(server);
          if (attempt.isLoggedIn && target !== targets.at(-1)) loggedIn.push(server);
          else failures.push({ server, cause });
          if (!attempt.mayTryOtherTransport(cause)) break;
        }
      }
      const isRejected = failures.some(
        (failure) => failure.server === server && !['', CANNOT_CONNECT_NOW].includes(stateOf(failure.cause)),
      );
      if (isRejected && !server.isDefaultSocket) break;
    }
    // Only a server that is reachable but of the wrong kind can match the next target.
    candidates = loggedIn;
  }
  throw summarize(settings, failures);
}

/** Returns the kinds of server to look for, in order of preference. */
function targetsOf({ target, preferredTarget, servers }: ConnectionSettings): Target[] {
  if (target !== undefined && target !== 'any') return target === 'prefer-standby' ? ['standby', 'any'] : [target];
  // Even a single server is checked for being a primary, so that a standby causes a warning.
  if (preferredTarget === 'primary' && target === undefined) return ['primary', 'any'];
  return preferredTarget === 'read-write' && servers.length > 1 ? ['read-write', 'any'] : ['any'];
}

function standbyWarning({ address, port }: Server): string {
  return `found no primary, so keyval reads the standby ${address} port ${port}, which may lack the latest writes; set target_session_attrs to primary to fail instead, or to any to accept a standby`;
}

/** One attempt to connect to one PostgreSQL server, with or without TLS. */
class Attempt {
  isLoggedIn = false;
  /** True if the check of the target found that the server is a standby. */
  isStandby = false;
  readonly #settings: ConnectionSettings;
  readonly #server: Server;
  readonly #usesTls: boolean;
  /** True after the socket has connected and until the server accepts the login. */
  #isNegotiating = false;
  #authMethod: AuthMethod = 'none';
  #offersBinding = false;
  /** True while the server has started SCRAM authentication but has not yet proved that it knows the password. */
  #owesProof = false;

  constructor(settings: ConnectionSettings, server: Server, usesTls: boolean) {
    this.#settings = settings;
    this.#server = server;
    this.#usesTls = usesTls;
  }

  async run(target: Target, timeoutMs: number, signal: AbortSignal): Promise<pg.Client> {
    const client = this.#createClient();
    const abort = (reason: Error): void => {
      this.#isNegotiating = false;
      client.connection.stream.destroy(reason);
    };
    const onAbort = (): void => abort(signal.reason);
    const timer = setTimeout(() => abort(new Error(`timeout expired after ${timeoutMs} ms`)), timeoutMs);
    signal.addEventListener('abort', onAbort);
    try {
      await client.connect();
      if (this.#owesProof) throw invalidSetting('the server did not complete the SCRAM authentication');
      this.#checkAuthMethod();
      this.isLoggedIn = true;
      await this.#checkTarget(client, target);
      return client;
    } catch (cause) {
      client.connection.stream.destroy();
      throw cause;
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', onAbort);
    }
  }

  /**
   * Returns true if `sslmode=allow` or `prefer` should retry this server with TLS toggled. That applies only if the TLS
   * handshake or the login failed.
   */
  mayTryOtherTransport(cause: unknown): boolean {
    if (cause instanceof StoreError) return false;
    return this.#isNegotiating && stateOf(cause) !== CANNOT_CONNECT_NOW;
  }

  #createClient(): pg.Client {
    const settings = this.#settings;
    const config = {
      ...settings.timeouts,
      host: this.#server.address,
      port: this.#server.port,
      user: settings.user,
      database: settings.database,
      password: () => this.#password(),
      ssl: this.#usesTls && tlsOptions(settings.tls, this.#server.name),
      sslnegotiation: this.#usesTls ? settings.tls.negotiation : 'postgres',
      enableChannelBinding: this.#usesTls && settings.channelBinding !== 'disable',
      // Pass a space instead of an empty string, which `pg` would replace with PGOPTIONS.
      options: settings.options === '' ? ' ' : settings.options,
      application_name: settings.applicationName,
      keepAlive: settings.keepAlive,
      keepAliveInitialDelayMillis: settings.keepAliveIdleMs,
      pipeline: true,
    } as const;
    const client = new pg.Client(config);
    // Errors also reject the pending call, which is where they are handled.
    client.on('error', () => {});
    // These listeners run before those of `pg`, which registers its own in `connect()`.
    client.connection
      .on('connect', () => {
        this.#isNegotiating = true;
      })
      .on('authenticationCleartextPassword', () => {
        this.#authMethod = 'password';
      })
      .on('authenticationMD5Password', () => {
        this.#authMethod = 'md5';
      })
      .on('authenticationSASL', ({ mechanisms }: { mechanisms: string[] }) => {
        this.#authMethod = 'scram-sha-256';
        this.#offersBinding = this.#usesTls && mechanisms.includes('SCRAM-SHA-256-PLUS');
        this.#owesProof = true;
      })
      .on('authenticationSASLFinal', () => {
        this.#owesProof = false;
      })
      .on('authenticationOk', () => {
        this.#isNegotiating = false;
      });
    return client;
  }

  /**
   * Returns the password for this server. `pg` calls this only when the server requests a password, so the
   * authentication method can be checked before the password is sent.
   */
  #password(): string {
    this.#checkAuthMethod();
    const { password, passwordFile, database, user } = this.#settings;
    if (password !== undefined) return password;
    const { name, port, isDefaultSocket } = this.#server;
    const hosts = isDefaultSocket || name === '/var/run/postgresql' ? [name, 'localhost'] : [name];
    const found = passwordFile && findPassword(passwordFile, { hosts, port, database, user });
    if (!found) throw invalidSetting(`the database requires a password${PASSWORD_ADVICE}`);
    return found;
  }

  #checkAuthMethod(): void {
    const { authMethods, channelBinding } = this.#settings;
    const method = this.#authMethod;
    if (!authMethods.includes(method))
      throw invalidSetting(`the server uses the authentication method ${method}, which require_auth does not allow`);
    if (channelBinding === 'require' && !(method === 'scram-sha-256' && this.#offersBinding))
      throw invalidSetting('channel_binding=require needs TLS and a server that authenticates with scram-sha-256');
  }

  async #checkTarget(client: pg.Client, target: Target): Promise<void> {
    if (target === 'any') return;
    const { rows } = await client.query({ text: SESSION_STATE, rowMode: 'array' });
    const [isReadOnly, isStandby] = rows[0] as [boolean, boolean];
    this.isStandby = isStandby;
    const access = isReadOnly ? 'read-only' : 'read-write';
    const role = isStandby ? 'standby' : 'primary';
    if (target !== access && target !== role)
      throw invalidSetting(`the server is a ${access} ${role}, but target_session_attrs is ${target}`);
  }
}

function summarize({ servers, tls }: ConnectionSettings, failures: readonly Failure[]): StoreError {
  const reasons = failures
    .filter(({ cause }) => tls.attempts.length === 1 || (cause as Error).message !== NO_TLS)
    .map(({ server, cause }) => {
      const reason = describeFailure(cause).message;
      return servers.length === 1 ? reason : `${server.address} port ${server.port}: ${reason}`;
    });
  return new StoreError('transient', [...new Set(reasons)].join('. Then: '));
}

function shuffled<T>(items: readonly T[]): T[] {
  return items
    .map((item) => ({ item, rank: Math.random() }))
    .sort((one, other) => one.rank - other.rank)
    .map(({ item }) => item);
}

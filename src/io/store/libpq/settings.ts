/**
 * Resolves a `postgres://` URL and the PG* environment variables into connection settings, as psql would (S23). The
 * `pg` package interprets URLs differently, so it is only ever given explicit options. This file does not import `pg`,
 * so the main thread can use it to validate a URL at startup.
 */
import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import type { PostgresParameter } from '../../../durable/postgres-url.ts';
import { currentAccount, invalidSetting, Parameters } from './parameters.ts';
import { resolveTls, type TlsSettings } from './tls-settings.ts';

const DEFAULT_PORT = 5432;
/** The default Unix socket directory that Linux distributions compile into libpq. Other builds use /tmp. */
const PACKAGED_SOCKET_FOLDER = '/var/run/postgresql';
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

const TARGETS = ['any', 'read-write', 'read-only', 'primary', 'standby', 'prefer-standby'] as const;
const AUTH_METHODS = ['none', 'password', 'md5', 'scram-sha-256', 'gss', 'sspi', 'oauth'] as const;
const PG_TIMEOUTS = [
  'statement_timeout',
  'lock_timeout',
  'idle_in_transaction_session_timeout',
  'query_timeout',
] as const;
export type Target = (typeof TARGETS)[number];
export type AuthMethod = (typeof AUTH_METHODS)[number];

/**
 * The libpq parameters that keyval does not support, except for values that match `unless`. A `fatal` parameter causes
 * an error rather than a warning, because ignoring it would be unsafe.
 */
const UNSUPPORTED: readonly { name: PostgresParameter; unless?: RegExp; fatal?: true; reason: string }[] = [
  { name: 'gssencmode', unless: /^(?:disable|prefer)$/, fatal: true, reason: 'keyval does not support GSSAPI' },
  { name: 'requirepeer', fatal: true, reason: 'Node.js cannot identify the owner of a socket' },
  { name: 'sslcertmode', unless: /^(?!require$)/, fatal: true, reason: 'Node.js does not report certificate requests' },
  { name: 'replication', unless: /^(?:0|false|off|no)$/, fatal: true, reason: 'keyval needs an ordinary session' },
  { name: 'min_protocol_version', unless: /^3\.0$/, fatal: true, reason: 'keyval uses protocol 3.0' },
  { name: 'max_protocol_version', unless: /^3\.0$/, reason: 'keyval uses protocol 3.0' },
  { name: 'gsslib', reason: 'keyval does not support GSSAPI' },
  { name: 'gssdelegation', unless: /^0$/, reason: 'keyval does not support GSSAPI' },
  { name: 'krbsrvname', reason: 'keyval does not support GSSAPI' },
  { name: 'sslsni', unless: /^1$/, reason: 'keyval always sends the server name' },
  { name: 'sslcompression', unless: /^0$/, reason: 'Node.js does not support TLS compression' },
  { name: 'client_encoding', unless: /^(?:utf-?8|unicode|auto)$/i, reason: 'keyval always uses UTF-8' },
  { name: 'keepalives_interval', reason: 'keyval sets its own timeouts' },
  { name: 'keepalives_count', reason: 'keyval sets its own timeouts' },
  { name: 'tcp_user_timeout', reason: 'keyval sets its own timeouts' },
];

export interface Server {
  /** The connection target: a host name, an IP address, or the directory of a Unix socket. */
  readonly address: string;
  readonly port: number;
  /** The host name that the server's certificate must match. It differs from `address` if `hostaddr` is set. */
  readonly name: string;
  readonly isSocket: boolean;
  /** True for the Unix socket that is tried when no host is given. It matches `localhost` in the password file. */
  readonly isDefaultSocket: boolean;
}

export interface ConnectionSettings {
  readonly servers: readonly Server[];
  readonly shufflesServers: boolean;
  /** The value of `target_session_attrs`, or undefined if it is not set. */
  readonly target: Target | undefined;
  /** The kind of server to try first if `target` permits any. The store sets this; psql has no such setting. */
  readonly preferredTarget?: 'read-write' | 'primary';
  readonly user: string;
  readonly database: string;
  readonly password: string | undefined;
  readonly passwordFile: string | undefined;
  readonly authMethods: readonly AuthMethod[];
  readonly channelBinding: 'disable' | 'prefer' | 'require';
  readonly tls: TlsSettings;
  /** The timeout for each connection attempt, from `connect_timeout`. Undefined if the store's default applies. */
  readonly connectTimeoutMs: number | undefined;
  readonly keepAlive: boolean;
  readonly keepAliveIdleMs: number;
  readonly options: string | undefined;
  readonly applicationName: string;
  readonly timeouts: Partial<Record<(typeof PG_TIMEOUTS)[number], number>>;
  /** Warnings about the settings, for the operator. They never contain a secret. */
  readonly warnings: readonly string[];
}

/**
 * Returns the connection settings for a `postgres://` URL in the environment `env`.
 * @throws StoreError if a parameter is invalid or requires a feature that keyval does not support.
 */
export function resolveSettings(url: string, env: NodeJS.ProcessEnv): ConnectionSettings {
  const parameters = new Parameters(url, env);
  checkSupport(parameters);
  const servers = serversOf(parameters);
  const user = parameters.get('user') ?? defaultUser(parameters);
  const timeoutSeconds = parameters.integer('connect_timeout') ?? 0;
  const timeouts = PG_TIMEOUTS.map((name) => [name, Number.parseInt(parameters.get(name) ?? '', 10)] as const);
  return {
    servers,
    shufflesServers: parameters.choice('load_balance_hosts', ['disable', 'random']) === 'random',
    target: parameters.choice('target_session_attrs', TARGETS),
    user,
    database: parameters.get('dbname') ?? user,
    password: parameters.get('password'),
    passwordFile: parameters.get('passfile') ?? parameters.userFile('.pgpass', 'pgpass.conf'),
    authMethods: authMethodsOf(parameters),
    // Channel binding is off by default, because `pg` does not support it for every kind of certificate, and `prefer`
    // guarantees nothing.
    channelBinding: parameters.choice('channel_binding', ['disable', 'prefer', 'require']) ?? 'disable',
    tls: resolveTls(
      parameters,
      servers.some((server) => !server.isSocket),
    ),
    connectTimeoutMs: timeoutSeconds > 0 ? Math.min(timeoutSeconds * 1000, TIMEOUT_MS_MAX) : undefined,
    keepAlive: parameters.integer('keepalives') !== 0,
    keepAliveIdleMs: Math.max(0, parameters.integer('keepalives_idle') ?? 0) * 1000,
    options: parameters.get('options'),
    applicationName: parameters.get('application_name') ?? parameters.get('fallback_application_name') ?? 'keyval',
    timeouts: Object.fromEntries(timeouts.filter(([, ms]) => ms > 0)),
    warnings: parameters.warnings,
  };
}

function checkSupport(parameters: Parameters): void {
  for (const { name, unless, fatal, reason } of UNSUPPORTED) {
    const value = parameters.get(name);
    if (value === undefined || unless?.test(value)) continue;
    if (fatal) throw invalidSetting(`${parameters.label(name)} cannot be honoured, because ${reason}; remove it`);
    parameters.warnings.push(`${parameters.label(name)} has no effect, because ${reason}`);
  }
}

function serversOf(parameters: Parameters): Server[] {
  const [hosts, addresses, ports] = [
    parameters.get('host')?.split(','),
    parameters.get('hostaddr')?.split(','),
    parameters.get('port')?.split(',') ?? [''],
  ];
  const count = (addresses ?? hosts)?.length ?? 1;
  if (hosts !== undefined && hosts.length !== count)
    throw parameters.invalid('hostaddr', `a list of ${hosts.length} addresses, one for each host`);
  if (ports.length !== 1 && ports.length !== count)
    throw parameters.invalid('port', `one port, or one for each of the ${count} hosts`);
  return Array.from({ length: count }).flatMap((_, index): Server[] => {
    const portText = ports[ports.length === 1 ? 0 : index] || String(DEFAULT_PORT);
    const port = Number(portText);
    if (!/^\s*\d+\s*$/.test(portText) || port < 1 || port > 65_535)
      throw parameters.invalid('port', 'a number from 1 to 65535');
    const [host = '', address = ''] = [hosts?.[index], addresses?.[index]];
    if (address !== '' && isIP(address) === 0) throw parameters.invalid('hostaddr', 'an IP address');
    if (/^@|password=/i.test(host)) throw parameters.invalid('host', 'a host name, an IP address or a directory');
    const server = (target: string, isDefaultSocket = false): Server => ({
      address: target,
      port,
      name: host || target,
      isSocket: target.startsWith('/'),
      isDefaultSocket,
    });
    if (address !== '' || host !== '') return [server(address || host)];
    // Without a host, psql uses the Unix socket, but the `pg` package uses localhost. Try both.
    const folder = existsSync(PACKAGED_SOCKET_FOLDER) ? PACKAGED_SOCKET_FOLDER : '/tmp';
    return [server(folder, true), server('localhost')];
  });
}

function defaultUser({ env }: Parameters): string {
  const user = currentAccount()?.username ?? env.USER;
  if (!user) throw invalidSetting('the account of this process has no name; put a user in the URL, or set PGUSER');
  return user;
}

/**
 * Returns the authentication methods that `require_auth` allows. The parameter lists either the allowed methods, or the
 * forbidden methods with a leading `!` each.
 */
function authMethodsOf(parameters: Parameters): readonly AuthMethod[] {
  const entries = parameters.get('require_auth')?.split(',');
  if (entries === undefined) return AUTH_METHODS;
  const prefix = entries[0]?.startsWith('!') ? '!' : '';
  if (!entries.every((entry) => AUTH_METHODS.some((method) => prefix + method === entry)))
    throw parameters.invalid('require_auth', `a list of ${AUTH_METHODS.join(', ')}, with a ! before all or none`);
  return AUTH_METHODS.filter((method) => entries.includes(prefix + method) === (prefix === ''));
}

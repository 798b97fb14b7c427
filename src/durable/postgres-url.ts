/**
 * Parses and redacts PostgreSQL connection URIs in libpq's syntax. The `URL` class cannot parse them, because they may
 * list several hosts with ports.
 */
import { redactCredentials } from '../base/secret.ts';

/** The parameters that keyval knows, each with the environment variable that provides its default, if there is one. */
export const POSTGRES_PARAMETERS = {
  host: 'PGHOST',
  hostaddr: 'PGHOSTADDR',
  port: 'PGPORT',
  dbname: 'PGDATABASE',
  user: 'PGUSER',
  password: 'PGPASSWORD',
  passfile: 'PGPASSFILE',
  service: 'PGSERVICE',
  options: 'PGOPTIONS',
  application_name: 'PGAPPNAME',
  fallback_application_name: null,
  client_encoding: 'PGCLIENTENCODING',
  connect_timeout: 'PGCONNECT_TIMEOUT',
  target_session_attrs: 'PGTARGETSESSIONATTRS',
  load_balance_hosts: 'PGLOADBALANCEHOSTS',
  channel_binding: 'PGCHANNELBINDING',
  require_auth: 'PGREQUIREAUTH',
  requirepeer: 'PGREQUIREPEER',
  keepalives: null,
  keepalives_idle: null,
  keepalives_interval: null,
  keepalives_count: null,
  tcp_user_timeout: null,
  sslmode: 'PGSSLMODE',
  requiressl: 'PGREQUIRESSL',
  sslnegotiation: 'PGSSLNEGOTIATION',
  sslrootcert: 'PGSSLROOTCERT',
  sslcert: 'PGSSLCERT',
  sslkey: 'PGSSLKEY',
  sslpassword: null,
  sslcertmode: 'PGSSLCERTMODE',
  sslcrl: 'PGSSLCRL',
  sslcrldir: 'PGSSLCRLDIR',
  sslsni: 'PGSSLSNI',
  sslcompression: 'PGSSLCOMPRESSION',
  ssl_min_protocol_version: 'PGSSLMINPROTOCOLVERSION',
  ssl_max_protocol_version: 'PGSSLMAXPROTOCOLVERSION',
  min_protocol_version: 'PGMINPROTOCOLVERSION',
  max_protocol_version: 'PGMAXPROTOCOLVERSION',
  gssencmode: 'PGGSSENCMODE',
  gsslib: 'PGGSSLIB',
  gssdelegation: 'PGGSSDELEGATION',
  krbsrvname: 'PGKRBSRVNAME',
  replication: null,
  // The remaining parameters are extensions of the `pg` package.
  ssl: null,
  uselibpqcompat: null,
  statement_timeout: null,
  lock_timeout: null,
  idle_in_transaction_session_timeout: null,
  query_timeout: null,
} as const;

export type PostgresParameter = keyof typeof POSTGRES_PARAMETERS;

export function isPostgresParameter(name: string): name is PostgresParameter {
  return Object.hasOwn(POSTGRES_PARAMETERS, name);
}

export interface PostgresUrl {
  /** All parts of the URL under libpq's names. `host` and `port` are comma-separated lists. */
  readonly parameters: ReadonlyMap<PostgresParameter, string>;
  /** Warnings about parts of the URL that are ignored. They never contain a secret. */
  readonly warnings: readonly string[];
}

// An @ after the host is rejected, because it suggests that part of the password would be parsed as the host.
const URI = /^postgres(?:ql)?:\/\/(?:([^/?#]*)@)?([^/?#@]*)(?:\/([^?#@]*))?(?:\?([^#@]*))?$/;
const HOST = /^(?:\[([^\]]+)\]|([^:[\]\s]*))(?::(\d*))?$/;
/** In `options`, a + after `-c` or before the next option is a form-encoded space, as `URLSearchParams` writes it. */
const ENCODED_SPACE = /(?<=-c)\++|\++(?=-)/g;

/** Parses a `postgres://` URL. Returns null if it is malformed. */
export function parsePostgresUrl(text: string): PostgresUrl | null {
  const match = URI.exec(text);
  if (match === null || text.includes('%00')) return null;
  const [, login = '', hostList = '', path = '', query = ''] = match;
  const hosts: string[] = [];
  const ports: string[] = [];
  for (const entry of hostList.split(',')) {
    const [matched, bracketed, name = '', port = ''] = HOST.exec(entry) ?? [];
    if (matched === undefined || Number(port) > 65_535) return null;
    hosts.push(bracketed ?? name);
    ports.push(port);
  }
  const parameters = new Map<PostgresParameter, string>();
  const set = (name: PostgresParameter, value: string): void => {
    if (value !== '' || name === 'options') parameters.set(name, decode(value));
  };
  const [user, password] = splitAt(login, ':');
  set('user', user);
  set('password', password);
  set('host', hosts.join());
  set('port', ports.join());
  set('dbname', path);

  const warnings: string[] = [];
  let followsPassword = false;
  for (const pair of query.split('&').filter(Boolean)) {
    const [encodedName, value] = splitAt(pair, '=');
    const name = decode(encodedName);
    if (!isPostgresParameter(name)) {
      // After a password, an unknown name may be the rest of that password.
      const subject = followsPassword || !/^[\w.-]+$/.test(name) ? 'a parameter' : `the parameter ${name}`;
      warnings.push(`${subject} is unknown and has no effect; remove it, or write an & in a value as %26`);
      continue;
    }
    followsPassword ||= name.endsWith('password');
    set(name, name === 'options' ? value.replaceAll(ENCODED_SPACE, ' ') : value);
  }
  return { parameters, warnings };
}

/** Returns the URL for use in messages: without passwords, and without unknown parameters, which may hold one. */
export function redactPostgresUrl(text: string): string {
  const [start, query] = splitAt(text, '?');
  const shown = query
    .split('&')
    .filter((pair) => isPostgresParameter(decode(splitAt(pair, '=')[0])) && !/password=/i.test(decode(pair)));
  return redactCredentials(start) + (shown.length > 0 ? `?${shown.join('&')}` : '');
}

function splitAt(text: string, separator: string): [before: string, after: string] {
  const index = text.indexOf(separator);
  return index < 0 ? [text, ''] : [text.slice(0, index), text.slice(index + 1)];
}

/** Decodes percent escapes. Unlike libpq, it tolerates a stray %. */
function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text.replaceAll(/%([0-7]\d)/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
  }
}

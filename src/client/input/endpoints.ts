/**
 * The nodes to connect to, as people write them: `host`, `host:port`, `[v6]:port`, several with commas, `keyval://` before them
 * and a slash behind, a `URL`; with the secret, where it stands there: `keyval://:SECRET@host`, or with a user:
 * `keyval://NAME:PASSWORD@host`. No message shows these.
 */
import { formatAddress, parseAddress } from '../../base/address.ts';
import { shown } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';

/** Text, or a `URL`. */
export type Endpoint = string | { readonly href: string };

export interface Endpoints {
  /** As `host:port`, each once. */
  readonly addresses: readonly string[];
  /** Undefined: none is named. */
  readonly secret: string | undefined;
  readonly user?: string;
  readonly password?: string;
}

type Login = Partial<Omit<Endpoints, 'addresses'>>;

/** A comma between endpoints. One in a secret has an @ behind it, before any other URL begins. */
const COMMA = /,(?!(?:(?!keyvals?:\/\/).)*@)/is;
const ENDPOINT = /^\s*(keyvals?:\/\/)?(?:(.*)@)?(.*?)\/?\s*$/is;
/** A zone of IPv6 as URLs write it (RFC 6874). */
const ZONE = /%25(?=\w+\])/;

/** @throws KeyvalError KV_USAGE */
export function parseEndpoints(given: Endpoint | readonly Endpoint[]): Endpoints {
  const texts = (Array.isArray(given) ? given : [given]).flatMap((one) => splitEndpoints(textOf(one)));
  if (texts.length === 0) throw usage('no endpoint is given; write host, host:port or [v6]:port');
  const logins: Login[] = [];
  const addresses = texts.map((text) => {
    const [, scheme, user, rest = ''] = ENDPOINT.exec(text) ?? [];
    if (scheme === undefined && /^\w+:\//.test(user ?? '')) throw usage('a URL begins with keyval:// or keyvals://');
    if (user !== undefined) logins.push(loginIn(user));
    const host = scheme === undefined ? rest : rest.replace(ZONE, '%');
    const address = parseAddress(host);
    if (address !== null && address.port > 0) return formatAddress(address);
    // What begins with a colon may be a secret whose @ is missing; so may a port that is none be a password.
    const told = scheme === undefined ? rest : rest.replace(/(?<=^[^:[]+:)(?!\d{1,5}$).*/s, '…');
    throw usage(`'${told.replace(/^:.*/s, '')}' is no endpoint; write host, host:port or [v6]:port`);
  });
  if (new Set(logins.map((login) => JSON.stringify(login))).size > 1)
    throw usage('the endpoints name different secrets or users; a client has one');
  return { addresses: [...new Set(addresses)], secret: undefined, ...logins[0] };
}

/** Whether any of them begins with `keyvals://`: then all nodes are called with TLS. */
export function asksForTls(given: Endpoint | readonly Endpoint[]): boolean {
  return [given].flat().some((one) => /(?:^|,)\s*keyvals:\/\//i.test(textOf(one)));
}

/** The endpoints in a text with commas. */
export function splitEndpoints(text: string): string[] {
  return text.split(COMMA);
}

function textOf(endpoint: unknown): string {
  if (typeof endpoint === 'string') return endpoint;
  const { href } = (endpoint ?? {}) as Partial<URL>;
  if (typeof href === 'string') return href;
  throw usage(`endpoints are a string, a URL or a list of them, not ${shown(endpoint)}`);
}

/** What stands before the @. */
function loginIn(text: string): Login {
  const colon = text.indexOf(':');
  if (colon < 0) return { user: unescaped(text) };
  const password = unescaped(text.slice(colon + 1));
  return colon === 0 ? { secret: password } : { user: unescaped(text.slice(0, colon)), password };
}

function unescaped(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // a % of its own
  }
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}

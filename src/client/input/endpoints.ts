/**
 * The nodes to connect to, as people write them: `host`, `host:port`, `[v6]:port`, several with commas, `keyval://` before them
 * and a slash behind, a `URL`; with the secret, where it stands there: `keyval://:SECRET@host`. No message shows that.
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
}

/** A comma between endpoints. One in a secret has an @ behind it, before any other URL begins. */
const COMMA = /,(?!(?:(?!keyvals?:\/\/).)*@)/is;
const ENDPOINT = /^\s*(keyvals?:\/\/)?(?:(.*)@)?(.*?)\/?\s*$/is;
/** A zone of IPv6 as URLs write it (RFC 6874). */
const ZONE = /%25(?=\w+\])/;

/** @throws KeyvalError KV_USAGE */
export function parseEndpoints(given: Endpoint | readonly Endpoint[]): Endpoints {
  const texts = (Array.isArray(given) ? given : [given]).flatMap((one) => splitEndpoints(textOf(one)));
  if (texts.length === 0) throw usage('no endpoint is given; write host, host:port or [v6]:port');
  const secrets = new Set<string>();
  const addresses = texts.map((text) => {
    const [, scheme, user, rest = ''] = ENDPOINT.exec(text) ?? [];
    if (user !== undefined) secrets.add(secretIn(user));
    const host = scheme === undefined ? rest : rest.replace(ZONE, '%');
    const address = parseAddress(host);
    if (address !== null && address.port > 0) return formatAddress(address);
    // What begins with a colon may be a secret whose @ is missing.
    throw usage(`'${rest.replace(/^:.*/s, '')}' is no endpoint; write host, host:port or [v6]:port`);
  });
  if (secrets.size > 1) throw usage('the endpoints name different secrets; a cluster has one');
  return { addresses: [...new Set(addresses)], secret: [...secrets][0] };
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
function secretIn(user: string): string {
  if (!user.startsWith(':'))
    throw usage('there are no users, only a secret with a colon before it: keyval://:SECRET@host');
  const secret = user.slice(1);
  try {
    return decodeURIComponent(secret);
  } catch {
    return secret; // a % of its own
  }
}

function usage(message: string): KeyvalError {
  return new KeyvalError('KV_USAGE', message);
}

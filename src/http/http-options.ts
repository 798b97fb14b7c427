/** The options of a node that concern HTTP. */
import { type Kinds, texts } from '../base/option-table.ts';
import { withoutSecret } from '../base/secret.ts';
import { KeyvalError } from '../errors.ts';

export interface HttpOptions {
  /** Names under which plain HTTP is answered, beside IP addresses, `localhost` and the node's own. */
  readonly httpHosts?: readonly string[];
  /** Origins whose pages may use HTTP from a browser, like `https://app.example.com`; default: none. */
  readonly httpOrigins?: readonly string[];
}

export interface HttpSettings {
  readonly hosts: readonly string[];
  readonly origins: readonly string[];
}

export const httpKinds: Kinds<HttpOptions> = { httpHosts: texts, httpOrigins: texts };

/** @throws KeyvalError KV_USAGE */
export function httpSettingsOf({ httpHosts = [], httpOrigins = [] }: HttpOptions): HttpSettings {
  return { hosts: httpHosts.map(hostOf), origins: httpOrigins.map(originOf) };
}

function hostOf(text: string): string {
  if (/^[\w-]+(?:\.[\w-]+)*$/.test(text)) return text.toLowerCase();
  throw new KeyvalError('KV_USAGE', `--http-hosts: '${withoutSecret(text)}' is not a host name without a port`);
}

function originOf(text: string): string {
  const url = URL.parse(text);
  if (url !== null && url.href === `${url.origin}/` && !text.includes('*')) return url.origin;
  const mistake = `--http-origins: '${withoutSecret(text)}' is not an origin like https://app.example.com`;
  throw new KeyvalError('KV_USAGE', mistake);
}

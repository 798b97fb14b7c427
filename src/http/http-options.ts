/** Defines and validates the node options for the HTTP API. */
import { describeValue, type Kinds, text, texts } from '../base/option-table.ts';
import { redactCredentials } from '../base/secret.ts';
import { KeyvalError } from '../errors.ts';

export const prefixDeleteModes = ['path', 'explicit'] as const;
export type PrefixDeleteMode = (typeof prefixDeleteModes)[number];
export const uiModes = ['on', 'off'] as const;

export interface HttpOptions {
  /** Host names accepted in plain HTTP requests, in addition to IP addresses, `localhost` and the node's own name. */
  readonly httpHosts?: readonly string[];
  /** Origins that may call the HTTP API from a browser, such as `https://app.example.com`. Default: none. */
  readonly httpOrigins?: readonly string[];
  /**
   * With `path`, the default, `DELETE /kv/PREFIX/` deletes a prefix. With `explicit`, the request must have the
   * parameter `all` or `prefix`, so that a proxy that rewrites paths cannot turn the deletion of a key into that of a
   * prefix.
   */
  readonly httpPrefixDelete?: PrefixDeleteMode;
  /** Whether the node serves the dashboard at `/ui/`. Default: `on`. */
  readonly ui?: (typeof uiModes)[number];
}

export interface HttpSettings {
  readonly hosts: readonly string[];
  readonly origins: readonly string[];
  readonly prefixDelete: PrefixDeleteMode;
  readonly ui: boolean;
}

export const httpKinds: Kinds<HttpOptions> = { httpHosts: texts, httpOrigins: texts, httpPrefixDelete: text, ui: text };

/**
 * Validates the HTTP options and applies their defaults.
 * @throws KeyvalError KV_USAGE if an option is invalid.
 */
export function httpSettingsOf(options: HttpOptions): HttpSettings {
  const { httpHosts = [], httpOrigins = [], httpPrefixDelete: prefixDelete = 'path', ui = 'on' } = options;
  if (!prefixDeleteModes.includes(prefixDelete))
    throw new KeyvalError(
      'KV_USAGE',
      `--http-prefix-delete must be path or explicit, got ${describeValue(prefixDelete)}`,
    );
  if (!uiModes.includes(ui)) throw new KeyvalError('KV_USAGE', `--ui must be on or off, got ${describeValue(ui)}`);
  return { hosts: httpHosts.map(hostOf), origins: httpOrigins.map(originOf), prefixDelete, ui: ui === 'on' };
}

function hostOf(text: string): string {
  if (/^[\w-]+(?:\.[\w-]+)*$/.test(text)) return text.toLowerCase();
  throw new KeyvalError('KV_USAGE', `--http-hosts: '${redactCredentials(text)}' is not a host name without a port`);
}

function originOf(text: string): string {
  const url = URL.parse(text);
  if (url !== null && url.href === `${url.origin}/` && !text.includes('*')) return url.origin;
  const mistake = `--http-origins: '${redactCredentials(text)}' is not an origin like https://app.example.com`;
  throw new KeyvalError('KV_USAGE', mistake);
}

/** Declares and validates the options of `Vine()`, and applies their defaults. */
import { formatAddress, isIp, isWildcard, parseAddress } from '../../../base/address.ts';
import { CLUSTER_NAME_PATTERN, CLUSTER_NAME_RULE } from '../../../base/cluster-name.ts';
import { bytes, describeValue, flag, type Kind, OptionTable, text, texts } from '../../../base/option-table.ts';
import type { Address, Log } from '../../../base/ports.ts';
import { printable } from '../../../base/printable.ts';
import { normalizeSecret } from '../../../base/secret.ts';
import { type KeyvalError, usage } from '../../../errors.ts';
import { DNS_PORT } from '../../../io/net/dns.ts';
import { ADDRESSES_MAX, NAME_BYTES_MAX } from '../../core/limits.ts';
import { isLoopbackAddress, NETWORK_ADVICE } from '../../core/wire/private-address.ts';
import { checked } from '../call-options.ts';
import { isText } from '../keys.ts';

export const DEFAULT_CLUSTER = 'vine';

/** The severity of a log message. */
export type VineLogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';
/**
 * A custom logger for the `log` option. It is called asynchronously, and anything it throws becomes an `error` event.
 */
export type VineLog = (level: VineLogLevel, message: string, fields: Readonly<Record<string, unknown>>) => unknown;

const LOG_LEVELS: readonly (VineLogLevel | 'silent')[] = ['debug', 'info', 'warn', 'error', 'fatal', 'silent'];

/** The default logger. It leaves standard output to the application. */
const toStandardError: VineLog = (level, message, fields) => {
  const details = Object.keys(fields).length === 0 ? '' : ` ${JSON.stringify(fields)}`;
  console.error(printable(`keyval/vine ${level}: ${message}${details}`));
};

function logOf(minLevel: VineLogLevel | 'silent', log: VineLog | undefined, report: (error: unknown) => void): Log {
  return {
    write(level, message, fields) {
      if (LOG_LEVELS.indexOf(level) < LOG_LEVELS.indexOf(minLevel)) return;
      // Defer the call, so that the user's logger does not run while the gossip member is updating its state.
      Promise.resolve()
        .then(() => (log ?? toStandardError)(level, message, fields))
        .catch(report);
    },
  };
}

/** The options of `Vine()`. */
export interface VineOptions {
  /**
   * The member's name, 1 to 128 bytes. It must be unique in the group and should stay the same across restarts, because
   * quorums and votes identify members by name. Default: `HOSTNAME/ADDRESS:PORT`.
   */
  readonly name?: string | undefined;
  /** The group's name. Members communicate only if they have the same cluster name and secret. Default: `vine`. */
  readonly cluster?: string | undefined;
  /**
   * A shared secret that encrypts and authenticates all traffic. Default: the environment variable
   * KEYVAL_VINE_SECRET. Without a secret, the vine communicates only with loopback addresses.
   */
  readonly secret?: string | Uint8Array | undefined;
  /**
   * Lets a vine without a secret communicate with private addresses too. Anyone who connects from such an address can
   * then read and write the map. Default: false.
   */
  readonly insecure?: boolean | undefined;
  /**
   * Up to four addresses (`IP` or `IP:port`) at which other members can reach this one, for example through port
   * forwarding. Default: the addresses on which the vine listens.
   */
  readonly advertise?: string | readonly string[] | undefined;
  /** The DNS servers that resolve the names passed to `join`, each as `IP` or `IP:port`. Default: the system's. */
  readonly dnsServers?: readonly string[] | undefined;
  /** The lowest level that is logged, or `silent` to disable logging. Default: `warn`. */
  readonly logLevel?: VineLogLevel | 'silent' | undefined;
  /** A function that receives the log messages. Default: messages are written to standard error. */
  readonly log?: VineLog | undefined;
}

export interface VineSettings {
  readonly name: string | undefined;
  readonly cluster: string;
  readonly secret: Uint8Array | null;
  /** True if the vine has neither a secret nor the `insecure` option. */
  readonly isLoopbackOnly: boolean;
  /** The addresses to advertise. Port 0 stands for the port on which the vine listens. */
  readonly advertise: readonly Address[];
  readonly dnsServers: readonly string[];
  readonly log: Log;
}

const textOrTexts: Kind = {
  words: 'a string or a list of strings',
  accepts: (value) => text.accepts(value) || texts.accepts(value),
};

const table = new OptionTable<VineOptions>('Vine', {
  name: { words: `a string of 1 to ${NAME_BYTES_MAX} bytes`, accepts: (value) => isText(value, NAME_BYTES_MAX) },
  cluster: {
    words: CLUSTER_NAME_RULE,
    accepts: (value) => typeof value === 'string' && CLUSTER_NAME_PATTERN.test(value),
  },
  secret: bytes,
  insecure: flag,
  advertise: textOrTexts,
  dnsServers: texts,
  logLevel: {
    words: `one of ${LOG_LEVELS.join(', ')}`,
    accepts: (value) => LOG_LEVELS.some((level) => level === value),
  },
  log: { words: 'a function', accepts: (value) => typeof value === 'function' },
});

/**
 * Validates the options of `Vine()` and fills in the defaults.
 * @param report Receives any error thrown by the user's `log` function.
 * @throws KeyvalError KV_USAGE if an option is unknown or invalid.
 */
export function settingsOf(options: VineOptions, report: (error: unknown) => void): VineSettings {
  const {
    name,
    cluster = DEFAULT_CLUSTER,
    insecure,
    dnsServers = [],
    logLevel = 'warn',
    log,
  } = checked(table, options);
  // Deployment templates leave an unset variable empty.
  const secret = options.secret ?? (process.env.KEYVAL_VINE_SECRET || undefined);
  const isLoopbackOnly = secret === undefined && insecure !== true;
  const advertise = [options.advertise ?? []].flat().map((address) => ipOf('advertise', address, 0));
  if (advertise.length > ADDRESSES_MAX)
    throw usage(`Vine: advertise accepts at most ${ADDRESSES_MAX} addresses, got ${advertise.length}`);
  if (isLoopbackOnly) for (const address of advertise) requireLoopback('Vine: advertise', address);
  return {
    name,
    cluster,
    secret: secret === undefined ? null : secretOf(secret),
    isLoopbackOnly,
    advertise,
    dnsServers: dnsServers.map((server) => formatAddress(ipOf('dnsServers', server, DNS_PORT))),
    log: logOf(logLevel, log, report),
  };
}

/** @throws KeyvalError KV_USAGE if the host is an IP address outside the loopback range. A name is not resolved. */
export function requireLoopback(call: string, address: Address): void {
  if (isIp(address.host) && !isLoopbackAddress(formatAddress(address))) throw notLoopbackError(call, address.host);
}

export function notLoopbackError(call: string, address: string): KeyvalError {
  return usage(`${call}: a vine without a secret uses only loopback addresses, got ${address}; ${NETWORK_ADVICE}`);
}

function ipOf(option: string, given: string, port: number): Address {
  const address = parseAddress(given, port);
  if (address === null || !isIp(address.host) || isWildcard(address.host))
    throw usage(`Vine: ${option} must be a specific IP address with an optional port, got ${describeValue(given)}`);
  return { host: address.host, port: address.port || port };
}

function secretOf(given: string | Uint8Array): Uint8Array {
  const secret = normalizeSecret(Buffer.from(given));
  if (secret.length === 0) throw usage('Vine: the secret is empty; check the secret option and KEYVAL_VINE_SECRET');
  return secret;
}

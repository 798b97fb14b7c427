/**
 * Builds a node's configuration from the command line, the environment and the configuration file. It validates each
 * option, the files that options refer to, the combination of options, and whether the listen address belongs to this
 * machine.
 */

import { resolve } from 'node:path';
import { formatAddress } from '../../base/address.ts';
import type { Address } from '../../base/ports.ts';
import { SPACED_SECRET, SPACED_SECRET_ADVICE } from '../../base/white-space.ts';
import { NO_STORE, storeName } from '../../durable/store-url.ts';
import { KeyvalError } from '../../errors.ts';
import type { NodeOptions } from '../../index.ts';
import { isExposedFile } from '../../io/fs/exposed-file.ts';
import { readSecretFile } from '../../io/fs/files.ts';
import { readNamedFile } from '../../io/fs/watched-file.ts';
import { isOwnAddress } from '../../io/net/acceptor.ts';
import { withOwnPeer } from '../../io/net/own-peer.ts';
import { resolveSettings } from '../../io/store/libpq/settings.ts';
import { hasDefaultStore } from '../../io/store/store-record.ts';
import { namedFilesOf, nodeCertificate } from '../../io/tls/node-certificate.ts';
import { parseUsers, wildcardWarning } from '../../node/access/users-document.ts';
import { optionsNamedIn } from '../../protocol/error-texts.ts';
import { PROTOCOL_VERSION_OLDEST } from '../../protocol/limits.ts';
import {
  type CheckedNodeOptions,
  checkNodeOptions,
  spacedSecretOptions,
  withProcessDefaults,
} from '../../server/check-options.ts';
import { DEFAULT_STORE_MODE, NO_DATA } from '../../server/node-options.ts';
import { version } from '../../version.ts';
import { configurationOf, optionLabel, type ResolvedOption, sourceText } from '../config/configuration.ts';
import type { Setting } from '../config/kinds.ts';
import type { RawValues } from '../shared/values.ts';
import { NODE_FILE_VARIABLE, nodeOptionTable } from './node-option-table.ts';
import { findUnknownVariables, type UnknownVariable } from './unknown-variables.ts';

export const EXPOSED_SECRET = 'all users of this machine can read a secret file: run chmod o-r on it';

export interface NodeConfiguration {
  /** The options for `startNode`. They are valid only if `problems` is empty. */
  readonly options: NodeOptions;
  /**
   * Every option with its value and source, for `--print-config`. Unset options show the value derived from the other
   * options, if there is one.
   */
  readonly found: readonly ResolvedOption[];
  readonly problems: readonly string[];
  /**
   * Warnings about settings that are valid but may not work as intended. Only `--check-config` prints these; a starting
   * node logs its own.
   */
  readonly warnings: readonly string[];
  /** The paths of the secret files that all users can read. */
  readonly exposedSecrets: readonly string[];
  readonly unknownVariables: readonly UnknownVariable[];
  /** A one-line description of the configuration, for `--check-config`. Meaningful only if `problems` is empty. */
  readonly summary: string;
}

const SECRET_FILES = new Set(nodeOptionTable.filter(({ isSecretFile }) => isSecretFile).map(({ name }) => name));

type FoundByName = ReadonlyMap<string, ResolvedOption>;

/**
 * Reads and validates the node's configuration. If `tryAddress` is true, also checks that the listen address belongs to
 * this machine. A starting node skips that check, because binding the port fails anyway.
 */
export async function nodeConfiguration(
  raw: RawValues,
  environment: Readonly<Record<string, string | undefined>>,
  { tryAddress }: { readonly tryAddress: boolean },
): Promise<NodeConfiguration> {
  const fileVariable = NODE_FILE_VARIABLE;
  const { found: given, problems } = await configurationOf({
    options: nodeOptionTable,
    raw,
    environment,
    fileVariable,
  });
  const found = withoutInheritedStore(given);
  const secrets = await readSecrets(found);
  const options = { ...optionsOf(found), ...secrets.options };
  const users = checkUsers(options.users);
  const single = [...problems, ...secrets.problems, ...users.problems, ...checkMemoryLimit(found)];
  // The combination of options can only be validated if each option is valid by itself.
  const combined = problems.length > 0 ? { checked: null, problems: [] } : await checkCombination(options, found);
  const { checked } = combined;
  const foreign = checked === null || !tryAddress ? [] : await checkListenAddress(checked.listen, found);
  const store = checkStoreSettings(checked, environment);
  const exposedSecrets = [...found.values()]
    .flatMap(({ option, value }) => (SECRET_FILES.has(option.name) && typeof value === 'string' ? [value] : []))
    .filter(isExposedFile);
  const spacedSecrets = checked === null ? [] : spacedSecretOptions(checked.settings);
  return {
    options,
    found: checked === null ? [...found.values()] : withDerived(found, checked),
    problems: [...single, ...combined.problems, ...foreign, ...store.problems, ...(await tlsProblems(checked))],
    warnings: [
      ...exposedSecrets.map((path) => `${EXPOSED_SECRET} (${path})`),
      ...spacedSecrets.map((flag) => `${SPACED_SECRET} (${flag}); ${SPACED_SECRET_ADVICE}`),
      ...holdWarnings(options.holdVersion),
      ...users.warnings,
      ...store.warnings,
    ],
    exposedSecrets,
    unknownVariables: findUnknownVariables(environment),
    summary: checked === null ? '' : summaryOf(checked, found),
  };
}

/** A witness has no store, so it ignores the store variables that an image or a shared environment sets for all nodes. */
function withoutInheritedStore(found: FoundByName): FoundByName {
  if (found.get('witness')?.value !== true) return found;
  const result = new Map(found);
  for (const name of ['store', 'store-mode', 'store-merge', 'store-adopt']) {
    const { option, source } = found.get(name) as ResolvedOption;
    if (source.from === 'environment')
      result.set(name, { option, value: option.defaultValue, source: { from: 'default' } });
  }
  return result;
}

/** Returns the options that the user set explicitly. `checkNodeOptions` applies the defaults later. */
function optionsOf(found: FoundByName): NodeOptions {
  const given = nodeOptionTable.flatMap(({ name, field, isSecretFile }) => {
    const one = found.get(name);
    return isSecretFile || one === undefined || one.source.from === 'default' ? [] : [[field, one.value]];
  });
  return Object.fromEntries(given) as NodeOptions;
}

/** A placeholder for a secret whose file cannot be read. It prevents a second error about a missing secret. */
const UNREADABLE_SECRET = Uint8Array.of(0);

async function readSecrets(found: FoundByName): Promise<{ options: NodeOptions; problems: readonly string[] }> {
  const options: Record<string, Uint8Array> = {};
  const problems: string[] = [];
  for (const { field, name } of nodeOptionTable.filter(({ isSecretFile }) => isSecretFile)) {
    const file = found.get(name);
    if (file === undefined || file.value === null) continue;
    try {
      options[field] = await readSecretFile(file.value as string, optionLabel(file));
    } catch (error) {
      options[field] = UNREADABLE_SECRET;
      problems.push(messageOf(error));
    }
  }
  return { options, problems };
}

/**
 * The lowest `--max-memory` that the CLI accepts, because even an empty node uses part of the limit for overhead.
 * Programs that call `startNode` directly may set less.
 */
const MEMORY_BYTES_MIN: number = 16 * 1024 * 1024;

function checkMemoryLimit(found: FoundByName): readonly string[] {
  const one = found.get('max-memory');
  const bytes = one?.value;
  if (one === undefined || typeof bytes !== 'number' || bytes === 0 || bytes >= MEMORY_BYTES_MIN) return [];
  return [`${optionLabel(one)} must be at least 16M, or 0 for no limit, got ${bytes}`];
}

function holdWarnings(version: number | undefined): readonly string[] {
  if (version === undefined || version >= PROTOCOL_VERSION_OLDEST) return [];
  return [
    `--hold-version ${version} (KEYVAL_HOLD_VERSION) is not supported and acts as ${PROTOCOL_VERSION_OLDEST}; remove it`,
  ];
}

function checkUsers(path: string | undefined): Pick<NodeConfiguration, 'problems' | 'warnings'> {
  if (path === undefined) return { problems: [], warnings: [] };
  try {
    const warning = wildcardWarning(parseUsers(readNamedFile({ option: '--users', path }), path).users);
    return { problems: [], warnings: warning === null ? [] : [`--users: ${warning}`] };
  } catch (error) {
    return { problems: [messageOf(error)], warnings: [] };
  }
}

async function tlsProblems(checked: CheckedNodeOptions | null): Promise<readonly string[]> {
  if (checked === null || checked.tls === null) return [];
  try {
    await nodeCertificate(checked.tls, namedFilesOf(checked.tls).map(readNamedFile), checked.settings);
    return [];
  } catch (error) {
    return [messageOf(error)];
  }
}

/** Validates the connection settings of `--store` without connecting, so that `--check-config` can report them. */
function checkStoreSettings(
  checked: CheckedNodeOptions | null,
  environment: NodeJS.ProcessEnv,
): { readonly problems: readonly string[]; readonly warnings: readonly string[] } {
  const location = checked?.store?.location;
  if (location?.kind !== 'shared') return { problems: [], warnings: [] };
  try {
    const { warnings } = resolveSettings(location.url, environment);
    return { problems: [], warnings: warnings.map((warning) => `--store: ${warning}`) };
  } catch (cause) {
    return { problems: [`--store ${storeName(location)}: ${(cause as Error).message}`], warnings: [] };
  }
}

interface CombinedCheck {
  readonly checked: CheckedNodeOptions | null;
  readonly problems: readonly string[];
}

async function checkCombination(options: NodeOptions, found: FoundByName): Promise<CombinedCheck> {
  const first = await tryCheckOptions(options);
  if (typeof first !== 'string') return { checked: first, problems: [] };
  const second = await checkWithoutPeers(options);
  const all = second === null || second === first ? [first] : [first, second];
  return { checked: null, problems: all.map((problem) => withOrigins(problem, found)) };
}

/**
 * Validates the options again without the peers, to find an error in `--listen` that an error in `--peers` would hide.
 * Returns the error message, or null.
 */
async function checkWithoutPeers({ advertise: _, witness: _witness, ...options }: NodeOptions): Promise<string | null> {
  if (options.listen === undefined) return null;
  const result = await tryCheckOptions({ ...options, peers: [] });
  return typeof result === 'string' ? result : null;
}

async function tryCheckOptions(options: NodeOptions): Promise<CheckedNodeOptions | string> {
  try {
    return checkNodeOptions(withProcessDefaults(await withOwnPeer(options)), version, hasDefaultStore);
  } catch (error) {
    return messageOf(error);
  }
}

/**
 * Appends to an error message the source of each option that it mentions, if that option was set in the environment or
 * the configuration file.
 */
function withOrigins(problem: string, found: FoundByName): string {
  const origins = optionsNamedIn(problem).flatMap((name) => {
    const one = found.get(name);
    if (one === undefined || one.source.from === 'flag' || one.source.from === 'default') return [];
    return `--${name} is from ${sourceText(one)}`;
  });
  return origins.length === 0 ? problem : `${problem} (${origins.join(', ')})`;
}

async function checkListenAddress(listen: Address, found: FoundByName): Promise<readonly string[]> {
  if (await isOwnAddress(listen.host)) return [];
  return [withOrigins(`--listen ${formatAddress(listen)} is not an address of this machine`, found)];
}

/** Returns all options, filling in unset ones with the values derived from the other options and from the machine. */
function withDerived(
  found: FoundByName,
  { listen, settings, data, store, workerThreads }: CheckedNodeOptions,
): ResolvedOption[] {
  const effective = new Map<string, Setting | undefined>([
    ['listen', formatAddress(listen)],
    ['advertise', settings.address],
    ['min', settings.minInSync],
    ['partitions', settings.partitions],
    ['data', data === null ? NO_DATA : resolve(data)],
    ['new', settings.isNew],
    // The default store stays unset, because it behaves differently once it is named.
    ['store', store === null ? NO_STORE : undefined],
    ['store-mode', store === null ? undefined : DEFAULT_STORE_MODE],
    ['on-loss', store === null ? settings.onLoss : 'load'],
    ['worker-threads', workerThreads],
  ]);
  return [...found.values()].map((one) => ({
    ...one,
    value: one.value ?? effective.get(one.option.name) ?? null,
  }));
}

function summaryOf({ settings, listen, store }: CheckedNodeOptions, found: FoundByName): string {
  const { cluster, members, secret } = settings;
  const named = members.length === 1 ? 'one node' : `${members.length} nodes`;
  const count = members.length === 0 ? 'nodes discovered through --join' : named;
  const secretText = secret === null ? 'no secret' : `secret from ${found.get('secret-file')?.value}`;
  const { storeMode = DEFAULT_STORE_MODE } = settings;
  const stored = store === null ? ', no store' : `, store ${storeName(store.location)} (${storeMode})`;
  return `cluster ${cluster}, ${count}, this node listens on ${formatAddress(listen)}, ${secretText}${stored}`;
}

function messageOf(error: unknown): string {
  if (error instanceof KeyvalError) return error.message;
  throw error;
}

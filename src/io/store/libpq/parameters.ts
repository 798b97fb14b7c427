/** Merges connection parameters in libpq's order of precedence: the URL, the service file, the PG* variables. */
import { existsSync, readFileSync } from 'node:fs';
import { type UserInfo, userInfo } from 'node:os';
import { join } from 'node:path';
import {
  isPostgresParameter,
  POSTGRES_PARAMETERS,
  type PostgresParameter,
  parsePostgresUrl,
} from '../../../durable/postgres-url.ts';
import { StoreError } from '../../../durable/store-port.ts';
import { INVALID_STORE_URL_TEXT } from '../../../durable/store-url.ts';
import { describeFileError } from '../../fs/file-errors.ts';

/** Returns the error for a setting that cannot be used. */
export function invalidSetting(message: string): StoreError {
  return new StoreError('transient', message);
}

/** Returns the account that this process runs as, or null if its user id has no entry, as in some containers. */
export function currentAccount(): UserInfo<string> | null {
  try {
    return userInfo();
  } catch {
    return null;
  }
}

/**
 * Returns the text of the file that the connection parameter `setting` refers to.
 * @throws StoreError if the file cannot be read.
 */
export function readSettingFile(setting: string, path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (cause) {
    throw invalidSetting(`${setting}: ${describeFileError(path, cause)}`);
  }
}

export class Parameters {
  readonly env: NodeJS.ProcessEnv;
  readonly inUrl: ReadonlyMap<PostgresParameter, string>;
  /**
   * Warnings for the operator about the connection parameters. Code that interprets the parameters appends to this
   * list.
   */
  readonly warnings: string[];
  readonly #inService: ReadonlyMap<PostgresParameter, string> = new Map();

  /** @throws StoreError if the URL is malformed, or if its service is not defined. */
  constructor(url: string, env: NodeJS.ProcessEnv) {
    const parsed = parsePostgresUrl(url);
    if (parsed === null) throw invalidSetting(`the store${INVALID_STORE_URL_TEXT}`);
    this.env = env;
    this.inUrl = parsed.parameters;
    this.warnings = [...parsed.warnings];
    const service = this.get('service');
    if (service !== undefined) this.#inService = this.#readService(service);
  }

  get(name: PostgresParameter): string | undefined {
    const variable = POSTGRES_PARAMETERS[name];
    return this.inUrl.get(name) ?? this.#inService.get(name) ?? ((variable && this.env[variable]) || undefined);
  }

  /**
   * Returns the name to use for a parameter in messages: its environment variable if the value came from there, and
   * otherwise the parameter's own name.
   */
  label(name: PostgresParameter): string {
    const isFromEnv = !this.inUrl.has(name) && !this.#inService.has(name) && this.get(name) !== undefined;
    return (isFromEnv && POSTGRES_PARAMETERS[name]) || name;
  }

  /**
   * Returns the value of an enumerated parameter, or undefined if it is not set.
   * @throws StoreError if the value is not one of `choices`.
   */
  choice<const T extends string>(name: PostgresParameter, choices: readonly T[]): T | undefined {
    const value = this.get(name);
    if (value === undefined || choices.includes(value as T)) return value as T | undefined;
    throw this.invalid(name, `one of ${choices.join(', ')}`);
  }

  /**
   * Returns the value of an integer parameter, or undefined if it is not set.
   * @throws StoreError if the value is not an integer.
   */
  integer(name: PostgresParameter): number | undefined {
    const value = this.get(name);
    if (value === undefined) return undefined;
    if (!/^\s*[-+]?\d{1,9}\s*$/.test(value)) throw this.invalid(name, 'an integer');
    return Number(value);
  }

  /**
   * Returns the error for an invalid parameter value. Only simple values are quoted in it, because a mistyped separator
   * in the URL can append the password to a value.
   */
  invalid(name: PostgresParameter, expected: string): StoreError {
    const value = this.get(name) ?? '';
    return invalidSetting(
      `${this.label(name)} must be ${expected}${/^[\w.,!-]+$/.test(value) ? `, got ${value}` : ''}`,
    );
  }

  /** Returns the path of one of libpq's per-user files, or undefined if there is no home directory. */
  userFile(unixName: string, windowsName: string): string | undefined {
    if (process.platform === 'win32') return this.env.APPDATA && join(this.env.APPDATA, 'postgresql', windowsName);
    const home = this.env.HOME || currentAccount()?.homedir;
    return home ? join(home, unixName) : undefined;
  }

  #readService(service: string): Map<PostgresParameter, string> {
    const { PGSERVICEFILE, PGSYSCONFDIR } = this.env;
    const paths = [
      PGSERVICEFILE || this.userFile('.pg_service.conf', '.pg_service.conf'),
      join(PGSYSCONFDIR || '/etc/postgresql-common', 'pg_service.conf'),
    ].filter((path) => path !== undefined);
    for (const path of paths.filter((one) => one === PGSERVICEFILE || existsSync(one))) {
      const lines = readSettingFile('service', path)
        .split('\n')
        .map((line) => line.trim());
      const start = lines.indexOf(`[${service}]`);
      if (start >= 0) return parseService(path, lines, start + 1);
    }
    throw this.invalid('service', `the name of a section in ${paths.join(' or ')}`);
  }
}

/** Parses the section of a service file that starts at `lines[start]`. The first value of a parameter wins. */
function parseService(path: string, lines: readonly string[], start: number): Map<PostgresParameter, string> {
  const values = new Map<PostgresParameter, string>();
  for (const [offset, line] of lines.slice(start).entries()) {
    if (line.startsWith('[')) break;
    if (line === '' || line.startsWith('#')) continue;
    const [, name = '', value = ''] = /^(\w+)=(.*)$/.exec(line) ?? [];
    if (!isPostgresParameter(name) || name === 'service')
      throw invalidSetting(`line ${start + offset + 1} of ${path} must be NAME=VALUE with a connection parameter`);
    if (value !== '' && !values.has(name)) values.set(name, value);
  }
  return values;
}

/** Looks up passwords in libpq's password file, usually ~/.pgpass. Each line is `host:port:database:user:password`. */
import { statSync } from 'node:fs';
import { invalidSetting, readSettingFile } from './parameters.ts';

const FIELD = String.raw`((?:\\.|[^:\\])*)`;
// An unescaped colon is accepted as part of the password, although libpq would end the password there.
const LINE = new RegExp(`^${FIELD}:${FIELD}:${FIELD}:${FIELD}:(.+)`);

export interface Login {
  /** The names under which the file may list the server. */
  readonly hosts: readonly string[];
  readonly port: number;
  readonly database: string;
  readonly user: string;
}

/**
 * Returns the password of the first matching line, or undefined if there is no such line or no file.
 * @throws StoreError if the file cannot be read, or if other users have access to it.
 */
export function findPassword(path: string, { hosts, port, database, user }: Login): string | undefined {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return undefined;
  if (process.platform !== 'win32' && (stats.mode & 0o077) !== 0)
    throw invalidSetting(`the password file ${path} is ignored because other users have access to it; chmod 600 it`);
  const wanted = [hosts, [String(port)], [database], [user]];
  for (const line of readSettingFile('passfile', path).split('\n')) {
    const fields = line.startsWith('#') ? undefined : LINE.exec(line)?.slice(1);
    if (fields === undefined) continue;
    const matches = (field: string, index: number): boolean =>
      field === '*' || wanted[index]?.includes(unescapeField(field)) === true;
    if (fields.slice(0, 4).every(matches)) return unescapeField(fields[4] as string);
  }
  return undefined;
}

function unescapeField(field: string): string {
  return field.replaceAll(/\\([:\\*])/g, '$1');
}

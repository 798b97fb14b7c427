/** Defines the `--users` option of `keyval-node` and validates the users file. */
import { KeyvalError } from '../../errors.ts';
import { readNamedFile } from '../../io/fs/watched-file.ts';
import { parseUsers } from '../../node/access/users-document.ts';
import { path } from '../config/kinds.ts';
import type { NodeOption } from './node-option-table.ts';

export const usersOption: NodeOption = {
  name: 'users',
  field: 'users',
  environment: 'KEYVAL_USERS',
  kind: path(),
  defaultValue: null,
  describe: 'file with users and their permissions, reloaded when it changes; requires a secret',
};

export function usersProblems(file: string | undefined): readonly string[] {
  try {
    if (file !== undefined) parseUsers(readNamedFile({ option: '--users', path: file }), file);
    return [];
  } catch (error) {
    if (error instanceof KeyvalError) return [error.message];
    throw error;
  }
}

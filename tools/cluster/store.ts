/** The store configurations under which an upgrade is tested, as options of the nodes. */
import { join } from 'node:path';
import { PostgresServer } from '../postgres.ts';

export const STORE_KINDS = ['sqlite', 'postgres'] as const;

export interface StoreSetup {
  readonly kind: (typeof STORE_KINDS)[number];
  readonly mode: 'behind' | 'through';
}

export interface PreparedStore extends AsyncDisposable {
  /** Returns the URL that the node with this state directory uses. */
  urlOf(directory: string): string;
  /** Returns that node's `--store` and `--store-mode` options. */
  argsOf(directory: string): string[];
}

/** Starts a PostgreSQL server if the setup needs one. Disposing of the result stops it. */
export async function prepareStore({ kind, mode }: StoreSetup): Promise<PreparedStore> {
  const server = kind === 'postgres' ? await PostgresServer.create({ syncs: false }) : null;
  const urlOf = (directory: string): string => server?.url() ?? `sqlite:${join(directory, 'keys.db')}`;
  return {
    urlOf,
    argsOf: (directory) => ['--store', urlOf(directory), '--store-mode', mode],
    [Symbol.asyncDispose]: async () => server?.close(),
  };
}

/** C29: `kv.locks` can be used wherever TypeScript's DOM library expects a `LockManager`. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { root } from '../../helpers/installed-package.ts';

const PROGRAM = `
import type { Client } from ${JSON.stringify(join(root, 'src/client/client.ts'))};

export async function use(kv: Client, options: LockOptions, callback: LockGrantedCallback<Promise<number>>): Promise<void> {
  const locks: LockManager = kv.locks;
  const result: number = await kv.lockManager('scope').request('name', options, callback);
  const snapshot: LockManagerSnapshot = await kv.locks.query();
  // @ts-expect-error: the lock may be null
  await kv.locks.request('name', (lock) => lock.name);
  // @ts-expect-error: no such mode
  await kv.locks.request('name', { mode: 'read' }, callback);
  void [locks, result, snapshot];
}
`;

test('kv.locks is assignable to LockManager and accepts the DOM types', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'keyval-dom-types-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const compilerOptions = {
    rewriteRelativeImportExtensions: false,
    lib: ['esnext', 'dom'],
    typeRoots: [join(root, 'node_modules/@types')],
  };
  const config = { extends: join(root, 'tsconfig.json'), compilerOptions, include: ['program.mts'] };
  writeFileSync(join(directory, 'tsconfig.json'), JSON.stringify(config));
  writeFileSync(join(directory, 'program.mts'), PROGRAM);
  const compiling = promisify(execFile)(process.execPath, [
    join(root, 'node_modules/typescript/bin/tsc'),
    '-p',
    directory,
  ]);
  t.is(
    await compiling.then(
      () => '',
      (error) => `${error}${error.stdout}`,
    ),
    '',
  );
});

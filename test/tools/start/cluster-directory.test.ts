/** Tests which data directory of an earlier run `npm start` reuses. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { ClusterDirectory } from '../../../tools/start/cluster-directory.ts';
import type { StartOptions } from '../../../tools/start/options.ts';

const usual: StartOptions = { nodes: 3, port: 6234, load: false, data: 'start', empty: false, maxLease: null };

function checkout(t: ExecutionContext): string {
  const root = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  return root;
}

/** Opens the cluster directory and closes it again. */
function visit(root: string, options: Partial<StartOptions> = {}): ClusterDirectory | null {
  using directory = ClusterDirectory.open(root, { ...usual, ...options });
  return directory;
}

test('npm start uses a separate data directory for each combination of port and node count', (t) => {
  const root = checkout(t);
  const clusters = [{}, { nodes: 5 }, { port: 7000 }];
  const files = clusters.map((options) => join(`${visit(root, options)?.path}`, 'keys'));
  for (const file of files) writeFileSync(file, '');
  t.true(visit(root)?.isRestart);
  t.false(visit(root, { empty: true })?.isRestart);
  t.deepEqual(files.map(existsSync), [false, true, true]);
});

test('a second npm start on the same port cannot open the data directory and deletes nothing', (t) => {
  const root = checkout(t);
  using first = ClusterDirectory.open(root, usual);
  t.is(visit(root, { empty: true }), null);
  t.true(existsSync(`${first?.path}`));
  t.not(visit(root, { port: 7000 }), null);
});

test('npm start reuses the --max-lease value of its previous run, and accepts a different value only if --empty wipes the existing data', (t) => {
  const root = checkout(t);
  visit(root, { maxLease: 30 });
  t.is(visit(root)?.maxLeaseSeconds, 30);
  t.throws(() => visit(root, { maxLease: 60 }), {
    code: 'KV_USAGE',
    message: /was created with --max-lease 30s .*--empty/,
  });
  t.is(visit(root, { maxLease: 60, empty: true })?.maxLeaseSeconds, 60);
});

test('npm start fails with KV_USAGE if its saved --max-lease is corrupted or --data is not a directory', (t) => {
  const root = checkout(t);
  const file = join(`${visit(root)?.path}`, 'max-lease');
  writeFileSync(file, '');
  t.throws(() => visit(root), { code: 'KV_USAGE', message: /max-lease is damaged; --empty/ });
  t.throws(() => visit(root, { data: file }), { code: 'KV_USAGE', message: /--data must be a writable directory/ });
});

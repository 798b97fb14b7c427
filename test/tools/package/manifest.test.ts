/** The rules for package.json: its version, its entry points and its peer dependencies. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { checkVersion, readSections } from '../../../tools/package/version.ts';
import { RELEASES } from '../../../tools/upgrade/versions.ts';

const read = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
const manifest = JSON.parse(read('package.json'));

test('the version in package.json is valid for the changelog and matches package-lock.json and the manual', (t) => {
  t.notThrows(() => checkVersion(manifest.version, read('CHANGELOG.md')));
  t.is(JSON.parse(read('package-lock.json')).version, manifest.version);
  for (const page of ['README.md', 'docs/guide/service.md', 'docs/reference/cli.md'])
    t.deepEqual([...new Set(read(page).match(/keyval-[\d.]+\S*\.tgz/g))], [`keyval-${manifest.version}.tgz`], page);
});

test('the changelog and the manual list the releases that the upgrade tests run', (t) => {
  const table = /^## Releases\n\n(.*?)\n\n/ms.exec(read('docs/operations/upgrading.md'))?.[1] ?? '';
  t.deepEqual(table.match(/\b[0-9a-f]{7}\b/g)?.sort(), RELEASES.toSorted());
  // The changelog starts after the first build.
  const listed = readSections(read('CHANGELOG.md')).flatMap(({ commit }) => commit ?? []);
  t.deepEqual(listed, RELEASES.slice(0, -1));
});

test('checkVersion rejects a package version that is not higher than the previous release in the changelog', (t) => {
  const check =
    (version: string, ...headings: string[]) =>
    (): void =>
      checkVersion(version, headings.map((heading) => `## ${heading}\n\n- A change.\n`).join('\n'));
  t.throws(check('0.2.0', '0.2.0 (unreleased)', '0.2.0 (abcdef1)'), { message: /0\.2\.0 is not above 0\.2\.0/ });
  t.throws(check('0.9.0', '0.9.0 (1234567)', '0.10.0 (abcdef1)'), { message: /is not above/ });
  t.throws(check('1.0.0-rc.1', '1.0.0-rc.1 (unreleased)', '1.0.0 (abcdef1)'), { message: /is not above/ });
  t.throws(check('0.2.0', '0.3.0 (unreleased)', '0.2.0 (abcdef1)'), { message: /make them equal/ });
  t.throws(check('0.2.0', 'Unreleased', '0.2.0 (abcdef1)'), { message: /has the heading '## Unreleased'/ });
  t.throws(check('0.3.0', '0.3.0 (unreleased)', '0.2.0 (unreleased)'), { message: /name its commit/ });
  t.notThrows(check('1.0.0', '1.0.0 (unreleased)', '1.0.0-rc.1 (1234567)', '0.10.0 (abcdef1)', '0.9.0 (abcdef2)'));
});

// Nitro and Next.js deploy only the file that their own resolver finds, which must be the one that Node.js loads.
test('each entry point resolves to one ES module, except for a loader that can require only CommonJS', (t) => {
  const conditions = ['module-sync', 'module'];
  for (const [path, target] of Object.entries<Record<string, unknown> | string>(manifest.exports)) {
    if (typeof target === 'string') continue;
    t.deepEqual(Object.keys(target), ['types', ...conditions, 'require', 'default'], path);
    for (const condition of conditions) t.is(target[condition], target.default, path);
  }
});

// pnpm and Yarn treat a name in peerDependenciesMeta as an optional peer of any version, and npm ignores it.
test('peer dependencies are optional and have no version range, so they never block an installation', (t) => {
  t.is(manifest.peerDependencies, undefined);
  for (const [name, meta] of Object.entries(manifest.peerDependenciesMeta)) t.deepEqual(meta, { optional: true }, name);
});

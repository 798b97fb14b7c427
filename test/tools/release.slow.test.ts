/** Releases a repository that has this checkout's documents, but trivial scripts for tests, benchmarks and packages. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { root } from '../../tools/cluster/checkout.ts';
import { readSections } from '../../tools/package/version.ts';
import { release } from '../../tools/release/release.ts';

const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const PAGES = ['docs/guide/service.md', 'docs/reference/cli.md'];
const UPGRADING = 'docs/operations/upgrading.md';
const VERSIONS = 'tools/upgrade/versions.ts';

function repository(t: ExecutionContext, ciExitCode = 0, benchExitCode = 0, hostileExitCode = 0) {
  const path = mkdtempSync(join(tmpdir(), 'keyval-repository-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  const git = (...args: string[]) => execFileSync('git', args, { cwd: path, encoding: 'utf8' }).trim();
  const read = (file: string) => readFileSync(join(path, file), 'utf8');
  for (const file of ['.gitignore', 'README.md', 'CHANGELOG.md', ...PAGES, UPGRADING, VERSIONS])
    cpSync(join(root, file), join(path, file));
  // This checkout may itself be at the tag of a release.
  writeFileSync(join(path, 'CHANGELOG.md'), read('CHANGELOG.md').replace(/^(## \S+) .*/m, '$1 (unreleased)'));
  const row = new RegExp(`(?<=^\\| ${version} \\| )[0-9a-f]{7}`, 'm');
  writeFileSync(join(path, UPGRADING), read(UPGRADING).replace(row, 'not released yet'));
  const scripts = {
    package: `sh -c 'touch "$1/keyval_$npm_package_version.deb"'`,
    hostile: `exit ${hostileExitCode}`,
    bench: `sh -c 'echo $0 $(git rev-parse --short=7 HEAD) > .git/measured; exit ${benchExitCode}'`,
  };
  writeFileSync(join(path, 'package.json'), JSON.stringify({ name: 'keyval', version, scripts, files: [] }));
  mkdirSync(join(path, '.ci'));
  writeFileSync(join(path, '.ci/run'), `#!/bin/sh\nexit ${ciExitCode}\n`, { mode: 0o755 });
  git('init', '--quiet');
  git('config', 'user.name', 'test');
  git('config', 'user.email', 'test@keyval.invalid');
  git('add', '.');
  git('commit', '--message', 'Start');
  return { path, git, read, options: { out: join(path, '.cache'), next: null, maintainer: null, tested: false } };
}

test.serial('two releases in a row are each tagged, packaged and recorded with their commit', (t) => {
  const { path, git, read, options } = repository(t);
  release(path, { ...options, next: '99.0.0' });
  const commit = git('rev-parse', '--short=7', 'HEAD');
  t.is(release(path, options), 'v99.0.0');
  t.is(read('.git/measured'), `release ${commit}\n`, 'the benchmark runs before the release is recorded');
  t.deepEqual(git('tag').split('\n'), [`v${version}`, 'v99.0.0']);
  t.is(JSON.parse(git('show', 'v99.0.0:package.json')).version, '99.0.0');
  t.is(JSON.parse(read('package.json')).version, '99.1.0');
  const packages = [version, '99.0.0'].flatMap((one) => [`keyval-${one}.tgz`, `keyval_${one}.deb`]);
  t.deepEqual(readdirSync(options.out).sort(), packages.sort());
  t.like(readSections(read('CHANGELOG.md')), [
    { version: '99.1.0', commit: null },
    { version: '99.0.0', commit },
  ]);
  t.regex(read(UPGRADING), new RegExp(`99.0.0 . ${commit} . (\\d+) .\n. 99.1.0 . not released yet . \\1 `));
  t.true(read(VERSIONS).includes(`'${commit}',`));
  t.true(read('README.md').includes('keyval-99.1.0.tgz'));
  t.is(git('status', '--porcelain'), '');
});

test.serial('a release that fails leaves no commit, tag or package', (t) => {
  const { path, git, options } = repository(t, 1);
  t.throws(() => release(path, options), { message: /'\.ci\/run --full' failed/ });
  for (const next of ['0.0.1', 'soon'])
    t.throws(() => release(path, { ...options, next }), { message: /cannot be the next version/ });
  t.deepEqual([git('log', '--format=%s'), git('tag'), git('status', '--porcelain', '--ignored')], ['Start', '', '']);
  writeFileSync(join(path, 'README.md'), '');
  t.throws(() => release(path, options), { message: /has changes/ });
});

test.serial('a failed comparison with the previous release prevents the release, even with --tested', (t) => {
  const { path, git, options } = repository(t, 0, 1);
  t.throws(() => release(path, { ...options, tested: true }), { message: /'npm run bench -- release' failed/ });
  t.deepEqual([git('log', '--format=%s'), git('tag')], ['Start', '']);
});

test.serial('a failed hostile run prevents the release, even with --tested', (t) => {
  const { path, git, options } = repository(t, 0, 0, 1);
  t.throws(() => release(path, { ...options, tested: true }), { message: /'npm run hostile' failed/ });
  t.deepEqual([git('log', '--format=%s'), git('tag')], ['Start', '']);
});

/**
 * Makes a release in two commits. The first records the tested commit as released, and has the tag. The second starts
 * the next version. Both are prepared in a temporary clone, so a failed step leaves the checkout unchanged, and no
 * ignored file gets into a package.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { usage } from '../options.ts';
import { checkVersion } from '../package/version.ts';

export interface ReleaseOptions {
  readonly out: string;
  readonly next: string | null;
  readonly maintainer: string | null;
  readonly tested: boolean;
}

const UPGRADING = 'docs/operations/upgrading.md';

/**
 * Releases the current commit of the checkout in `root`, and returns the tag.
 * @throws KeyvalError KV_USAGE if the checkout is not ready or a step fails.
 */
export function release(root: string, options: ReleaseOptions): string {
  if (git(root, 'status', '--porcelain') !== '') throw usage('the checkout has changes; commit or remove them first');
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const tag = `v${version}`;
  if (git(root, 'tag', '--list', tag) !== '') throw usage(`the tag ${tag} exists; delete it or raise the version`);
  const next = options.next?.replace(/^v/i, '') ?? nextVersionOf(version);
  const [, name = '', email = ''] = /^(.*) <(.*)>/.exec(git(root, 'var', 'GIT_COMMITTER_IDENT')) ?? [];

  using temporary = mkdtempDisposableSync(join(tmpdir(), 'keyval-release-'));
  const [clone, packages] = [join(temporary.path, 'keyval'), join(temporary.path, 'packages')];
  git(root, 'clone', '--config', `user.name=${name}`, '--config', `user.email=${email}`, '.', clone);
  recordRelease(clone, version, git(clone, 'rev-parse', '--short=7', 'HEAD'));
  git(clone, 'commit', '--all', '--message', `Release ${version}`);
  git(clone, 'tag', '--annotate', '--message', `keyval ${version}`, tag);
  startVersion(clone, version, next);
  git(clone, 'commit', '--all', '--message', `Start version ${next}`);
  const last = git(clone, 'rev-parse', 'HEAD');

  git(clone, 'checkout', tag);
  mkdirSync(packages);
  const maintainer = options.maintainer === null ? [] : ['--maintainer', options.maintainer];
  run(clone, 'npm', 'run', 'package', '--', '--out', packages, ...maintainer);
  run(clone, 'npm', 'pack', '--loglevel=warn', '--pack-destination', packages);
  if (!options.tested) run(root, '.ci/run', '--full');
  // The tests run the attacks too, but do not check their timings.
  run(root, 'npm', 'run', 'hostile');
  // In the clone, the newest release is already this one.
  run(root, 'npm', 'run', 'bench', '--', 'release');

  cpSync(packages, options.out, { recursive: true });
  git(clone, 'checkout', last);
  git(root, 'pull', '--ff-only', '--no-rebase', '--no-tags', clone, 'HEAD');
  git(root, 'fetch', '--no-tags', clone, 'tag', tag);
  return tag;
}

/** Returns the next minor version, or the final version after a pre-release. */
function nextVersionOf(version: string): string {
  const [major, minor] = version.split('.');
  return version.includes('-') ? version.replace(/-.*/, '') : `${major}.${Number(minor) + 1}.0`;
}

function recordRelease(root: string, version: string, commit: string): void {
  replace(root, 'CHANGELOG.md', `## ${version} (unreleased)`, `## ${version} (${commit})`);
  replace(root, UPGRADING, `| ${version} | not released yet |`, `| ${version} | ${commit} |`);
  replace(root, 'tools/upgrade/versions.ts', '// The newest is first.\n', `$&  '${commit}',\n`);
}

function startVersion(root: string, previous: string, version: string): void {
  try {
    checkVersion(version, replace(root, 'CHANGELOG.md', `## ${previous} (`, `## ${version} (unreleased)\n\n$&`));
  } catch (cause) {
    throw usage(`'${version}' cannot be the next version: ${(cause as Error).message}`);
  }
  const row = new RegExp(`^\\| ${previous} \\| \\w+ \\|(.*)\n`, 'gm');
  replace(root, UPGRADING, row, `$&| ${version} | not released yet |$1\n`);
  for (const page of ['README.md', 'docs/guide/service.md', 'docs/reference/cli.md'])
    replace(root, page, `keyval-${previous}.tgz`, `keyval-${version}.tgz`);
  run(root, 'npm', 'version', version, '--no-git-tag-version', '--ignore-scripts', '--silent');
}

/** Replaces all matches in a file, and returns its new text. */
function replace(root: string, path: string, pattern: string | RegExp, replacement: string): string {
  const before = readFileSync(join(root, path), 'utf8');
  const after = before.replaceAll(pattern, replacement);
  if (after === before) throw usage(`${path} must contain '${pattern}'; correct it and commit`);
  writeFileSync(join(root, path), after);
  return after;
}

function git(cwd: string, ...args: string[]): string {
  const { error, status, stdout, stderr } = spawnSync('git', args, { cwd, encoding: 'utf8' });
  if (status !== 0) throw usage(`git ${args[0]} failed: ${error?.message ?? stderr.trim()}`);
  return stdout.trim();
}

function run(cwd: string, program: string, ...args: string[]): void {
  const { error, status } = spawnSync(program, args, { cwd, stdio: 'inherit' });
  if (status === 0) return;
  throw usage(
    `nothing was released, because '${[program, ...args].join(' ')}' failed: ${error?.message ?? 'see above'}`,
  );
}

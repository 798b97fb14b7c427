/** `npm run package`: builds the Debian package for this machine's architecture and prints its path. */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { buildIfChanged } from '../build/build.ts';
import { root } from '../cluster/checkout.ts';
import { integer, oneOf, runTool, text, usage } from '../options.ts';
import { addDocuments, type Release } from './documents.ts';
import { addProgram, manifestOf } from './program.ts';
import { EXECUTABLE, Tree } from './tree.ts';
import { checkVersion } from './version.ts';

interface DebOptions {
  readonly out: string;
  readonly revision: number;
  readonly maintainer: string;
  readonly compression: string;
}

/** The files in debian/ that are copied unchanged, with their paths in the package. */
const copiedFiles: readonly (readonly [name: string, path: string, mode?: number])[] = [
  ['node.json', 'usr/share/keyval/node.json'],
  ['keyval.default', 'etc/default/keyval'],
  ['keyval.init', 'etc/init.d/keyval', EXECUTABLE],
  ['keyval.logrotate', 'etc/logrotate.d/keyval'],
  ['keyval.service', 'lib/systemd/system/keyval.service'],
  ['lintian-overrides', 'usr/share/lintian/overrides/keyval'],
];

/** Builds the Debian package and returns its path. Throws a KV_USAGE error if, for example, an option is invalid. */
async function buildDeb({ out, revision, maintainer, compression }: DebOptions): Promise<string> {
  if (!/^[^<>\n]+ <[^<>\s]+@[^<>\s]+>$/.test(maintainer)) {
    throw usage(`--maintainer is 'NAME <USER@HOST>', not '${maintainer}'`);
  }
  try {
    checkVersion(manifestOf(root).version, readFileSync(join(root, 'CHANGELOG.md'), 'utf8'));
  } catch (cause) {
    throw usage((cause as Error).message);
  }
  const architecture = dpkg('dpkg', '--print-architecture');
  try {
    mkdirSync(out, { recursive: true });
  } catch (cause) {
    throw usage(`--out must be a writable directory: ${(cause as Error).message}`);
  }
  if ((await buildIfChanged(root)).exitCode !== 0) throw usage('the source does not compile: see the errors above');
  // A pre-release suffix must start with a tilde, so that dpkg sorts 1.0.0~rc.1 before 1.0.0.
  const release = { version: `${manifestOf(root).version.replace('-', '~')}-${revision}`, maintainer };

  using tree = new Tree();
  addProgram(tree, root);
  addDocuments(tree, root, release);
  for (const [name, path, mode] of copiedFiles) tree.copy(source(name), path, mode);
  addControl(tree, release, architecture);
  const file = join(out, `keyval_${release.version}_${architecture}.deb`);
  dpkg('dpkg-deb', '--root-owner-group', `-Z${compression}`, '--build', tree.root, file);
  return file;
}

function addControl(tree: Tree, { version, maintainer }: Release, architecture: string): void {
  let [conffiles, sums, kibibytes] = ['', '', 0];
  for (const path of tree.files()) {
    const bytes = readFileSync(join(tree.root, path));
    kibibytes += Math.ceil(bytes.length / 1024);
    if (path.startsWith('etc/')) conffiles += `/${path}\n`;
    else sums += `${createHash('md5').update(bytes).digest('hex')}  ${path}\n`;
  }
  const fields = `Version: ${version}\nArchitecture: ${architecture}\nMaintainer: ${maintainer}\nInstalled-Size: ${kibibytes}\n`;
  tree.write('DEBIAN/control', readFileSync(source('control'), 'utf8') + fields);
  tree.write('DEBIAN/conffiles', conffiles);
  tree.write('DEBIAN/md5sums', sums);
  for (const script of ['postinst', 'prerm', 'postrm']) tree.copy(source(script), `DEBIAN/${script}`, EXECUTABLE);
}

function source(name: string): string {
  return join(import.meta.dirname, 'debian', name);
}

function dpkg(program: string, ...args: readonly string[]): string {
  const { error, status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8' });
  if (error) throw usage(`${program} cannot be run (${error.message}): build the package on Debian or Ubuntu`);
  if (status !== 0) throw usage(`${program} failed: ${stderr.trim()}`);
  return stdout.trim();
}

await runTool(
  {
    name: 'package',
    about: 'Builds a Debian package of keyval that bundles Node.js. Requires dpkg, but not root.',
    options: {
      out: text('output directory', join('.cache', 'package')),
      revision: integer('Debian revision, which is appended to the version', 1),
      maintainer: text(
        'name and email address of the package maintainer',
        'keyval contributors <keyval@keyval.invalid>',
      ),
      compression: oneOf('compression format', ['xz', 'gzip', 'none'], 'gzip'),
    },
  },
  async (options) => {
    console.log(await buildDeb({ ...options, out: resolve(options.out) }));
    return 0;
  },
);

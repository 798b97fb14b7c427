/**
 * Adds the executables to the Debian package: the commands `keyval` and `keyval-node` and, in /usr/lib/keyval, the
 * compiled code, its dependencies and Node.js. Debian's Node.js is too old, so the package bundles the version from
 * package-lock.json, which keyval is tested with. Nothing is downloaded.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { transformSync } from 'esbuild';
import { usage } from '../options.ts';
import { EXECUTABLE, type Tree } from './tree.ts';

export const PROGRAM_DIRECTORY = 'usr/lib/keyval';

/**
 * Matches the files of a library that are never loaded, such as tests, docs, types and executables. It also matches
 * nested dependencies, which are copied separately.
 */
const NOT_LOADED =
  /(^|\/)\.|^(node_modules|tests?|docs?|examples?|bench(marks?)?|fixtures|scripts)\/|^(bin|build-test|optional)\.js$|^binding\.gyp$|\.c$|\.([cm]?ts|map|html|png|ico|sh)$|^(?!licen[cs]e|readme).*\.md$/i;

const OTHER_PLATFORMS = `^prebuilds/(?!${process.platform}-${process.arch}/)`;
const LEFT_OUT = new RegExp(`${NOT_LOADED.source}|${OTHER_PLATFORMS}`, 'i');

interface Manifest {
  readonly version: string;
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
}

export function manifestOf(directory: string): Manifest {
  return JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
}

export function addProgram(tree: Tree, root: string): void {
  const inside = (path: string): string => join(PROGRAM_DIRECTORY, path);
  tree.copy(join(root, 'node_modules/node/bin/node'), inside('node'), EXECUTABLE);
  tree.copy(join(root, 'package.json'), inside('package.json'));
  for (const path of ['.dist', 'src/entry', 'src/cli/bin']) {
    tree.copyDirectory(join(root, path), inside(path), /\.(c?ts|cjs)$/);
  }
  for (const library of libraries(root)) tree.copyDirectory(library, inside(relative(root, library)), LEFT_OUT);

  const waitReady = readFileSync(join(import.meta.dirname, 'wait-ready.ts'), 'utf8');
  tree.write(inside('wait-ready.js'), transformSync(waitReady, { loader: 'ts' }).code);
  for (const command of ['keyval', 'keyval-node']) {
    const entry = `src/cli/bin/${command}.js`;
    // The shebang line is removed, because it would run the system's Node.js.
    tree.write(inside(entry), readFileSync(join(root, entry), 'utf8').replace(/^#!.*\n/, ''));
    tree.write(`usr/bin/${command}`, `#!/bin/sh\nexec /${inside('node')} /${inside(entry)} "$@"\n`, EXECUTABLE);
  }
}

/**
 * Returns the directories of the npm packages to ship: keyval's dependencies, `pg`, the installed optional dependencies
 * (`bufferutil`), and everything that these need. Peer dependencies other than `pg` are left out, because only keyval's
 * integrations with third-party libraries use them, and the commands do not load those.
 */
function libraries(root: string): Set<string> {
  const { dependencies = {}, optionalDependencies = {} } = manifestOf(root);
  const found = new Set([...Object.keys(dependencies), 'pg'].map((name) => locate(name, root, root)));
  for (const name of Object.keys(optionalDependencies)) {
    const library = join(root, 'node_modules', name);
    if (existsSync(library)) found.add(library);
  }
  for (const library of found) {
    for (const name of Object.keys(manifestOf(library).dependencies ?? {})) found.add(locate(name, library, root));
  }
  return found;
}

/** Resolves a library as Node.js does, but does not search above the checkout. */
function locate(name: string, from: string, root: string): string {
  const library = join(from, 'node_modules', name);
  if (existsSync(library)) return library;
  if (relative(root, from) === '') throw usage(`the library ${name} is not installed: run npm ci`);
  return locate(name, dirname(from), root);
}

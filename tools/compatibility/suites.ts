/** The sets of released tests, and how each is connected to the current code in an extracted copy of its release. */
import { execFileSync } from 'node:child_process';
import { cpSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join, posix } from 'node:path';
import { present, RELEASED_VERSION_6, RELEASED_VERSION_7, RELEASED_VERSION_8 } from '../upgrade/versions.ts';
import { findPrivateTests, redirectImports } from './public-imports.ts';

export interface Suite {
  readonly commit: string;
  /** Tests run against the build with their own helpers, or against the source with the current helpers. */
  readonly target: 'build' | 'source';
  readonly patterns: readonly string[];
}

// A release's record of the public types would reject every addition to them.
const LIBRARY_TESTS = ['test/{client,adapters,testing/unit}/**/!(public-types.slow).test.ts'];
const JOB_TESTS = [
  'test/client/{drain*,locks/{lock-call,closing-locks,max-hold},recipes/*,namespaces/recipes}.test.ts',
];

export const SUITES: readonly Suite[] = [
  { commit: RELEASED_VERSION_6, target: 'build', patterns: LIBRARY_TESTS },
  { commit: RELEASED_VERSION_7, target: 'build', patterns: LIBRARY_TESTS },
  { commit: RELEASED_VERSION_7, target: 'source', patterns: JOB_TESTS },
  { commit: RELEASED_VERSION_8, target: 'build', patterns: LIBRARY_TESTS },
  { commit: RELEASED_VERSION_8, target: 'source', patterns: JOB_TESTS },
];

export function nameOf({ commit, target }: Suite): string {
  return `${commit}/${target}`;
}

/** Connects the release in `root` to the current code, and returns the reason for each test that must be left out. */
export function prepare({ target }: Suite, root: string, tests: readonly string[]): Map<string, string> {
  // Some tests extract an earlier release themselves.
  execFileSync('git', ['clone', '--quiet', '--bare', '--shared', present.root, join(root, '.git')]);
  if (target === 'build') return useCurrentBuild(root, tests);
  const released = read(root, tests);
  copyCurrent(root, ['package.json', '.dist', 'src', 'test', 'tools']);
  for (const [file, text] of released) writeFileSync(join(root, file), text);
  return new Map();
}

function useCurrentBuild(root: string, tests: readonly string[]): Map<string, string> {
  // In release 0.4.0, this helper imports a private module, which would exclude most tests.
  copyCurrent(root, ['test/helpers/connect.ts']);
  const original = read(root, globSync('{src,test,tools}/**/*.ts', { cwd: root }));
  const stubs = entryStubs(root, original);
  const sources = redirectImports(original, [...stubs.keys()]);
  for (const program of ['keyval', 'keyval-node'])
    stubs.set(`src/cli/${program}.ts`, `import '../../.dist/cli/${program}.js';`);
  stubs.set(
    'tools/build/build.ts',
    'export const buildIfChanged = async (..._: unknown[]) => ({ built: false, exitCode: 0 });',
  );
  // The selection cannot see a computed import, which must not test the released client against itself.
  sources.set('src/client/client.ts', "export { Client } from 'keyval/client';");

  copyCurrent(root, ['package.json', '.dist']);
  // Without `paths`, the compiler resolves the package's name to the published declarations.
  const project = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8'));
  Object.assign(project.compilerOptions, { paths: {}, declaration: false, isolatedDeclarations: false });
  writeFileSync(join(root, 'tsconfig.json'), JSON.stringify(project));
  for (const [file, text] of sources) {
    const checked = file.startsWith('src/') ? `// @ts-nocheck\n${text.replace(/^#!.*/, '')}` : text;
    writeFileSync(join(root, file), stubs.get(file) ?? checked);
  }
  return findPrivateTests(sources, [...stubs.keys()], tests);
}

/** Returns, for the source file of each entry point of the release, a module that re-exports the package's entry. */
function entryStubs(root: string, sources: ReadonlyMap<string, string>): Map<string, string> {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const stubs = new Map<string, string>();
  for (const [subpath, { default: built }] of Object.entries<{ default?: string }>(exports)) {
    if (built === undefined) continue;
    const file = built.replace(/^\.\/\.dist(.*)\.js$/, 'src$1.ts');
    const lists = /^export default |\bas default\b/m.test(sources.get(file) ?? '') ? ['*', '{ default }'] : ['*'];
    stubs.set(file, lists.map((list) => `export ${list} from '${posix.join('keyval', subpath)}';`).join('\n'));
  }
  return stubs;
}

function read(root: string, files: readonly string[]): Map<string, string> {
  return new Map(files.map((file) => [file, readFileSync(join(root, file), 'utf8')]));
}

function copyCurrent(root: string, parts: readonly string[]): void {
  for (const part of parts) {
    rmSync(join(root, part), { recursive: true, force: true });
    const filter = (path: string): boolean => basename(path) !== 'node_modules';
    cpSync(join(present.root, part), join(root, part), { recursive: true, filter });
  }
}

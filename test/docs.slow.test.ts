/**
 * Runs the programs and commands of the README and of docs/ in a folder where the package is installed as users install
 * it. A program that listens for SIGTERM receives that signal, and must then exit without an error.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { codes, type RunningNode, startNode } from '../src/index.ts';
import { addAdapterLibraries, commandEnvironment, install, publishedFiles, root } from './helpers/installed-package.ts';
import { brokenLinks, type CodeBlock, codeBlocks } from './helpers/manual.ts';

const PORT = 26_400;
/** The programs of these pages need credentials or a signal, so they have their own tests in test/examples/. */
const SEPARATELY_RUN_PAGES = ['docs/operations/production.md', 'docs/guide/service.md'];
const STOP_EXAMPLE = import.meta.resolve('./helpers/stop-example.ts');
const run = promisify(execFile);
const peers = [1, 2, 3].map((host) => `127.0.0.${host}:${PORT}`);
/** Returns the paths of the files in `folder` that end with `ending`, relative to the repository root. */
function below(folder: string, ending: string): string[] {
  const names = readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' });
  return names.filter((name) => name.endsWith(ending)).map((name) => `${folder}/${name}`);
}

const pages = new Map(
  ['README.md', 'CONTRIBUTING.md', 'examples/service/README.md', ...below('docs', '.md')].map((path) => [
    path,
    readFileSync(join(root, path), 'utf8'),
  ]),
);
let nodes: RunningNode[] = [];
/** The package is installed once. Each test works in its own subfolder. */
let installation = '';

function blocks(text: string, language: string): string[] {
  return [...text.matchAll(/^```(\w*)\n(.*?)^```$/gms)]
    .filter(([, of]) => of === language)
    .map(([, , code]) => code as string);
}

/** Returns the programs of a page. The TypeScript in docs/internals consists of excerpts from the source. */
function programsIn(path: string): CodeBlock[] {
  const languages = path.startsWith('docs/internals/') ? ['js'] : ['js', 'ts'];
  return codeBlocks(path).filter(({ language }) => languages.includes(language));
}

function linesIn(text: string, language: string, start: string): string[] {
  return blocks(text, language).flatMap((block) => block.split('\n').filter((line) => line.startsWith(start)));
}

/**
 * The `keyval` commands of a page, except those that need a password, a cluster with TLS, or a lock held by the caller.
 * examples/security-pages.slow.test.ts runs the commands of users.md and production.md.
 */
function commandsIn(text: string): string[] {
  const lines = ['keyval ', 'npx --offline keyval '].flatMap((start) => linesIn(text, 'sh', start));
  return lines.filter((line) => !/^keyval user |keyvals:|^keyval (?!lock ).*KEYVAL_FENCE/.test(line));
}

test.before('install the package and start three nodes', async () => {
  installation = install(await publishedFiles());
  addAdapterLibraries(installation);
  nodes = await Promise.all(
    peers.map((listen) => startNode({ peers, listen, data: 'none', new: true, logLevel: 'silent' })),
  );
  await Promise.all(nodes.map((node) => node.ready()));
});

test.after.always('stop the nodes and remove the package', async () => {
  await Promise.all(nodes.map((node) => node.close()));
  rmSync(installation, { recursive: true });
});

test('the manual has programs and commands for the following tests to run', (t) => {
  const texts = [...pages.values()];
  t.true([...pages.keys()].flatMap(programsIn).length >= 50);
  t.true(texts.flatMap(commandsIn).length >= 10);
  t.true(texts.flatMap((text) => linesIn(text, '', 'keyval-node ')).length > 0);
});

for (const [path, text] of pages) {
  const programs = SEPARATELY_RUN_PAGES.includes(path) ? [] : programsIn(path);
  for (const [index, { language, code }] of programs.entries()) {
    test.serial(`example program ${index + 1} in ${path} runs without errors`, async (t) => {
      const app = mkdtempSync(join(installation, 'app-'));
      writeFileSync(
        join(app, `program.${language}`),
        code.replaceAll(/127\.0\.0\.\d/g, (host) => `${host}:${PORT}`),
      );
      const args = [...(code.includes("'SIGTERM'") ? ['--import', STOP_EXAMPLE] : []), `program.${language}`];
      const { stderr } = await run(process.execPath, args, { cwd: app, timeout: 20_000, killSignal: 'SIGKILL' });
      t.is(stderr, '');
    });
  }

  for (const command of commandsIn(text)) {
    test.serial(`a command in ${path} succeeds: ${command}`, async (t) => {
      const app = mkdtempSync(join(installation, 'app-'));
      const env = { ...commandEnvironment(installation), KEYVAL_ENDPOINTS: peers.join(',') };
      const { stdout } = await run('sh', ['-c', command], { cwd: app, env, timeout: 20_000 });
      t.not(stdout, '');
    });
  }

  // These commands name hosts and folders that do not exist here, so the node only validates its configuration.
  for (const command of linesIn(text, '', 'keyval-node ')) {
    test.serial(`a keyval-node command line in ${path} passes --check-config: ${command}`, async (t) => {
      const app = mkdtempSync(join(installation, 'app-'));
      writeFileSync(join(app, 'secret'), 'of 32 letters, drawn by chance: x');
      const launcher = join(installation, 'node_modules', 'keyval', 'src', 'cli', 'bin', 'keyval-node.js');
      const args = command.replace('/etc/keyval/secret', 'secret').split(' ').slice(1);
      args.push('--listen', '127.0.0.1', '--advertise', '10.0.0.1');
      await t.notThrowsAsync(run(process.execPath, [launcher, ...args, '--check-config'], { cwd: app }));
    });
  }

  test(`${path} has no broken links`, (t) => {
    t.deepEqual(brokenLinks(root, path), []);
  });
}

test.serial('the TypeScript programs of the manual compile in strict mode against the published types', async (t) => {
  const app = mkdtempSync(join(installation, 'app-'));
  for (const path of pages.keys()) {
    for (const [index, { language, code }] of programsIn(path).entries()) {
      if (language === 'ts') writeFileSync(join(app, `${path.replaceAll('/', '-')}-${index + 1}.ts`), code);
    }
  }
  t.true(readdirSync(app).length >= 8);
  const compilerOptions = {
    strict: true,
    noUncheckedIndexedAccess: true,
    noEmit: true,
    skipLibCheck: true,
    module: 'nodenext',
    target: 'esnext',
    types: ['node'],
  };
  writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  const errors = await run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc'), '-p', app]).then(
    () => '',
    ({ message, stdout }) => `${message}${stdout}`,
  );
  t.is(errors, '');
});

test('the docs tests find at least 15 example programs and 8 commands in the manual', (t) => {
  const all = [...pages.values()];
  t.true(all.flatMap((text) => blocks(text, 'js')).length >= 15);
  t.true(all.flatMap((text) => commandsIn(text)).length >= 8);
  t.true(all.flatMap((text) => linesIn(text, '', 'keyval-node ')).length >= 2);
});

test('every design rule ID (such as R12) cited in the code is defined in docs/internals', (t) => {
  const cited = [
    ...below('src', '.ts'),
    ...below('tools', '.ts'),
    ...below('tools/mutants', '.txt'),
    ...below('test', '.test.ts'),
    'src/ARCHITECTURE.md',
  ].flatMap((path) => readFileSync(join(root, path), 'utf8').match(/\b[RLHPSVCXY][1-9]\d?\b/g) ?? []);
  const defined = below('docs/internals', '.md')
    .map((page) => pages.get(page))
    .join('');
  t.deepEqual(
    [...new Set(cited)].filter((rule) => !defined.includes(`- **${rule}** `)),
    [],
  );
  t.true(cited.length > 100);
});

test('the table in errors.md matches the error definitions in the code', (t) => {
  for (const [code, { retryable, outcome, exitCode, meaning }] of Object.entries(codes)) {
    const row = `| \`${code}\` | ${retryable ? 'yes' : 'no'} | ${outcome} | ${exitCode} | ${meaning} |`;
    t.true(pages.get('docs/reference/errors.md')?.includes(row), row);
  }
});

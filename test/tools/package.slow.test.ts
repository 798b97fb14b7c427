/** Tests the contents of the npm package, and that it works outside the checkout. */
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { addAdapterLibraries, installed, publishedFiles, root } from '../helpers/installed-package.ts';
import { brokenLinks, exampleFiles, manualPages } from '../helpers/manual.ts';
import { EXPECTED_STAGES, loadingStages } from '../redis/support/loading.ts';

const { bin, exports, version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const run = promisify(execFile);
let files: string[] = [];

test.before('build the package and list its files', async () => {
  files = await publishedFiles();
});

test('the npm package contains only the build, the launchers, the docs and the examples', (t) => {
  const allowed =
    /^(?:\.dist\/.+\.js|\.dist\/cjs\/[\w-]+\.cjs|\.dist\/types\/[\w-]+\.d\.c?ts|src\/(?:cli\/bin|entry)\/[\w-]+\.js|(?:README|CHANGELOG|CONTRIBUTING|src\/ARCHITECTURE|docs\/.+)\.md|docs\/dashboard\.png|docs\/images\/[\w-]+\.svg|examples\/(?:service\/)?[\w.-]+|\.dist\/EMBEDDED\.txt|LICENSE|package\.json)$/;
  t.deepEqual(
    files.filter((file) => !allowed.test(file)),
    [],
  );
  for (const file of [
    '.dist/index.js',
    '.dist/types/index.d.ts',
    '.dist/cli/keyval.js',
    '.dist/cli/keyval-node.js',
    'docs/images/lease.svg',
    'README.md',
    'LICENSE',
  ]) {
    t.true(files.includes(file), file);
  }
});

test('the npm package includes the manual and the examples, and all relative links resolve', (t) => {
  for (const file of [...manualPages(), ...exampleFiles()]) t.true(files.includes(file), file);
  const folder = join(installed(t, files), 'node_modules', 'keyval');
  for (const page of files.filter((file) => file.endsWith('.md'))) t.deepEqual(brokenLinks(folder, page), [], page);
});

const entries = { keyval: 'index', 'keyval/client': 'client', 'keyval/testing': 'testing/index' };

/**
 * Loads each entry point with `load` in a child process, and returns its export names or its error.
 */
async function loaded(app: string, type: 'module' | 'commonjs', load: string): Promise<string[]> {
  const program = `async function main() {
    const load = async (entry) => ${load}(entry);
    for (const entry of ${JSON.stringify(Object.keys(entries))})
      console.log(await load(entry).then((names) => Object.keys(names).join(), (error) => error.message));
    const [all, lean] = [await load('keyval'), await load('keyval/client')];
    console.log(all.Client === lean.Client && all.KeyvalError === lean.KeyvalError);
  }
  main().catch(() => undefined);`;
  const { stdout } = await run(process.execPath, [`--input-type=${type}`, '-e', program], { cwd: app });
  return stdout.trimEnd().split('\n');
}

for (const [title, type, load] of [
  ['import', 'module', 'import'],
  ['require()', 'commonjs', 'require'],
] as const) {
  test(`loading each entry point with ${title} yields the built exports, with one shared copy of each class`, async (t) => {
    const built = Object.values(entries).map((file) => import(join(root, '.dist', `${file}.js`)));
    const names = (await Promise.all(built)).map((module) => Object.keys(module).join());
    t.deepEqual(await loaded(installed(t, files), type, load), [...names, 'true']);
  });
}

test('keyval/vine exports the same gossip map class through import and require()', async (t) => {
  const program = `const whole = require('keyval/vine');
    import('keyval/vine').then(({ default: usual, Vine, KeyvalError }) => console.log(
      new Set([whole, whole.Vine, whole.default, usual, Vine]).size,
      new Set([whole.KeyvalError, KeyvalError, require('keyval').KeyvalError]).size,
      whole().set('k', 'v').get('k')));`;
  const { stdout } = await run(process.execPath, ['--input-type=commonjs', '-e', program], {
    cwd: installed(t, files),
  });
  t.is(stdout, '1 1 v\n');
});

for (const [title, type, load, clientLoad] of [
  ['import', 'module', 'await import', 'require'],
  ['require()', 'commonjs', 'require', 'await import'],
] as const) {
  test(`third-party library adapters loaded with ${title} work with a client from the other module system`, async (t) => {
    const program = `async function main() {
      const require = process.getBuiltinModule('module').createRequire(process.cwd() + '/');
      const node = await (${load}('keyval')).startNode({ port: 0, data: 'none', logLevel: 'silent' });
      await node.ready();
      const { KeyvalStore } = ${load}('keyval/keyv');
      const { KeyvalSessionStore } = ${load}('keyval/express-session');
      const { KeyvalRateLimitStore } = ${load}('keyval/express-rate-limit');
      const { default: driver } = ${load}('keyval/unstorage');
      for (const entry of ['keyval', 'keyval/client']) {
        const client = await (${clientLoad}(entry)).connect(node.address, { codec: 'json' });
        const keyv = new (${load}('keyv')).Keyv(new KeyvalStore(client));
        await keyv.set('a', entry);
        const sessions = new KeyvalSessionStore(client);
        await new Promise((resolve) => sessions.set('a', { cookie: {}, entry }, resolve));
        const session = await new Promise((resolve) => sessions.load('a', (_, loaded) => resolve(loaded)));
        const store = new KeyvalRateLimitStore(client);
        (${load}('express-rate-limit')).rateLimit({ store });
        const storage = (${load}('unstorage')).createStorage({ driver: driver({ client }) });
        await storage.setItem('a', entry);
        console.log(await keyv.get('a'), session.entry, await storage.getItem('a'), (await store.increment('a')).totalHits);
        await client.close();
      }
      console.log(require('keyval/unstorage') === driver);
      await node.close();
    }
    main();`;
    const cwd = installed(t, files);
    addAdapterLibraries(cwd);
    const { stdout } = await run(process.execPath, [`--input-type=${type}`, '-e', program], { cwd, timeout: 55_000 });
    t.is(stdout, 'keyval keyval keyval 1\nkeyval/client keyval/client keyval/client 2\ntrue\n');
  });
}

/** Returns the Node.js arguments that replace `process.versions`. */
function pretend(versions: Record<string, string>): string[] {
  const code = `Object.defineProperty(process, 'versions', { value: ${JSON.stringify(versions)} });`;
  return ['--import', `data:text/javascript,${encodeURIComponent(code)}`];
}

test('every entry point rejects an unsupported Node.js when it is imported or required', async (t) => {
  const cwd = installed(t, files);
  addAdapterLibraries(cwd);
  const names = Object.keys(exports).flatMap((path) => (path.endsWith('.json') ? [] : `keyval${path.slice(1)}`));
  const outcomeOf = async (load: string, versions: Record<string, string>): Promise<string> => {
    const program = `(async () => ${load})().then(() => console.log('loaded'), (error) => console.log(error.code, error.message))`;
    return (await run(process.execPath, [...pretend(versions), '--input-type=commonjs', '-e', program], { cwd }))
      .stdout;
  };
  const rejection = (version: string): string =>
    `KV_USAGE keyval needs Node.js 26 or newer, but this is ${version}; upgrade Node.js\n`;
  for (const name of names) t.is(await outcomeOf(`import('${name}')`, { node: '24.11.0' }), rejection('24.11.0'), name);
  t.is(await outcomeOf(`require('keyval')`, { node: '25.9.0' }), rejection('25.9.0'));
  for (const versions of [{ node: '26.0.0' }, { node: '22.6.0', bun: '1.2.0' }, { node: '20.11.1', deno: '2.1.0' }])
    t.is(await outcomeOf(`import('keyval')`, versions), 'loaded\n');
});

test('the installed commands explain that the build is missing if the install scripts did not run', async (t) => {
  const app = installed(
    t,
    files.filter((file) => !file.startsWith('.dist/')),
  );
  for (const file of Object.values<string>(bin)) {
    const running = run(process.execPath, [join(app, 'node_modules', 'keyval', file), '--version']);
    const { stderr, code } = (await t.throwsAsync(running)) as Error & { stderr: string; code: number };
    t.regex(stderr, /^keyval is not built: .+\n$/);
    t.is(code, 1);
  }
});

test('a strict TypeScript program compiles against the installed package', (t) => {
  const app = installed(t, files);
  writeFileSync(
    join(app, 'program.ts'),
    `import { connect, KeyvalError, startNode } from 'keyval';
    const client = await connect('keyval://127.0.0.1');
    const value: string | null = await client.get('a');
    // @ts-expect-error: not a client
    const wrong: number = await connect('keyval://127.0.0.1');
    export { KeyvalError, startNode, value, wrong };`,
  );
  const compilerOptions = {
    strict: true,
    noEmit: true,
    module: 'nodenext',
    target: 'es2024',
    lib: ['es2024', 'esnext.disposable'],
    types: ['node'],
  };
  writeFileSync(join(app, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['program.ts'] }));
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  t.notThrows(() => execFileSync(process.execPath, [compiler, '-p', app], { encoding: 'utf8' }));
});

for (const [command, file] of Object.entries<string>(bin)) {
  test(`the installed package provides the ${command} command`, async (t) => {
    const path = join(installed(t, files), 'node_modules', 'keyval', file);
    const { stdout } = await run(process.execPath, [path, '--version']);
    t.is(stdout.trim(), version);
  });
}

test('an embedded node serves the prebuilt dashboard, and loads its files only when they are first requested', async (t) => {
  const program = `const loaded = [];
    process.getBuiltinModule('module').registerHooks({ load: (url, context, next) => (loaded.push(url), next(url, context)) });
    const hasFiles = () => loaded.some((url) => url.includes('ui-files'));
    const node = await (await import('keyval')).startNode({ port: 0, data: 'none', logLevel: 'silent' });
    await node.ready();
    const before = hasFiles();
    const script = await (await fetch('http://' + node.address + '/ui/app.js')).text();
    console.log(before, hasFiles(), script.includes('/*! preact'));
    await node.close();`;
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], { cwd: installed(t, files) });
  t.is(stdout, 'false true true\n');
});

test('the installed package loads the Redis gateway for the first Redis client, and Lua for the first script', async (t) => {
  const entries = ['keyval/client', 'keyval'];
  const stages = await loadingStages(installed(t, files), entries);
  t.deepEqual(stages, EXPECTED_STAGES);
});

test('the installed package can persist to SQLite, and explains that PostgreSQL needs the pg package', async (t) => {
  const program = `import { startNode } from 'keyval';
    const options = { port: 0, data: 'none', logLevel: 'silent', storeMode: 'through' };
    await startNode({ ...options, store: 'postgres:///keys?host=' + process.cwd() })
      .then((node) => node.close(), (error) => console.log(error.message));
    const node = await startNode({ ...options, store: 'sqlite:keys.db' });
    await node.ready();
    const client = await node.client();
    await client.put('greeting', 'kept on a disk', { timeoutMs: 50_000 });
    await client.close();
    await node.close();`;
  const cwd = installed(t, files);
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], { cwd, timeout: 55_000 });
  t.regex(stdout, /requires the pg package; install it next to keyval/);
  t.true(readFileSync(join(cwd, 'keys.db')).includes('kept on a disk'));
});

test('a PostgreSQL store rejects an old pg package and names the version that it needs', async (t) => {
  const cwd = installed(t, files);
  const pg = join(cwd, 'node_modules', 'pg');
  mkdirSync(join(pg, 'lib'), { recursive: true });
  writeFileSync(join(pg, 'lib', 'index.js'), '');
  writeFileSync(join(pg, 'package.json'), '{ "name": "pg", "version": "8.6.0", "main": "./lib" }');
  const program = `import { startNode } from 'keyval';
    await startNode({ port: 0, data: 'none', logLevel: 'silent', store: 'postgres:///keys?host=' + process.cwd() })
      .then((node) => node.close(), (error) => console.log(error.code, error.message));`;
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], { cwd });
  t.regex(stdout, /^KV_USAGE .* requires pg 8\.7 or later, but 8\.6\.0 is installed; upgrade it/);
});

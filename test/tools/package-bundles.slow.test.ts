/**
 * Tests programs that are bundled into one file and run without the package. The client and its
 * renewal thread must work, and the server must not be bundled.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { Certificates } from '../../tools/certificates.ts';
import { installed, publishedFiles } from '../helpers/installed-package.ts';
import { FileNode, readyNode } from '../helpers/node.ts';

const require = createRequire(import.meta.url);
// The tests are serial, because a bundler blocks this thread, in which the nodes of the other tests would run.
const run = promisify(execFile);
const server = new FileNode();
let files: string[] = [];

test.before('build the package and list its files', async () => {
  files = await publishedFiles();
});

/** This program exits once the node also sees the connection of the renewal thread. */
const main = `
async function main() {
  const kv = await connect(process.argv[2], { name: process.argv[3], tls: process.argv[4] && { caFile: process.argv[4] } });
  kv.on('warning', (error) => console.log(error.message));
  await kv.put('greeting', 'hello');
  // Only the embedded cron library produces this message.
  await kv.schedule('job', { cron: '61 * * * *' }, () => {}).catch((error) => /minute: 61/.test(error) || console.log(error));
  const lock = await kv.lock('greeting', { fetch: true });
  const own = (nodes) => nodes.flatMap((node) => node.connections).filter(({ name }) => name === process.argv[3]);
  while (own(await kv.connections()).length < 2);
  console.log(lock.value, lock.held);
  await kv.close();
}
void main();
`;

type Bundle = (entry: string, folder: string, format: 'esm' | 'cjs', conditions?: string[]) => Promise<void>;

const esbuild: Bundle = async (entry, folder, format, conditions) => {
  const outExtension = { '.js': format === 'esm' ? '.mjs' : '.cjs' };
  const options = { bundle: true, platform: 'node', format, outdir: folder, outExtension, logLevel: 'silent' };
  await require('esbuild').build({ entryPoints: [entry], conditions, ...options });
};

const webpack: Bundle = async (entry, folder, format, conditions = []) => {
  const isModule = format === 'esm';
  const output = { path: folder, filename: isModule ? 'program.mjs' : 'program.cjs', module: isModule };
  const options = { entry, output, target: 'node', mode: 'production', experiments: { outputModule: isModule } };
  const resolve = { conditionNames: [...conditions, '...'] };
  const stats = await promisify(require('webpack'))({ ...options, resolve, optimization: { minimize: false } });
  if (stats.hasErrors()) throw new Error(stats.toString());
};

for (const [title, bundle, format, source] of [
  ['esbuild, ES modules', esbuild, 'esm', `import { connect } from 'keyval';`],
  ['esbuild, CommonJS', esbuild, 'cjs', `const { connect } = require('keyval/client');`],
  ['webpack, ES modules', webpack, 'esm', `import { connect } from 'keyval';`],
  ['webpack, CommonJS', webpack, 'cjs', `const { connect } = require('keyval/client');`],
] as const) {
  test.serial(`${title}: the client bundles into one working file without the server's dependencies`, async (t) => {
    const app = installed(t, files);
    const entry = join(app, format === 'esm' ? 'program.mjs' : 'program.cjs');
    writeFileSync(entry, source + main);
    const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    await bundle(entry, folder, format);
    const [file, ...others] = readdirSync(folder);
    t.deepEqual(others, []);
    t.notRegex(readFileSync(join(folder, file as string), 'utf8'), /pino|piscina|package\.json/);
    t.regex(readFileSync(join(folder, file as string), 'utf8'), /keyval needs Node\.js/, 'the version check is kept');
    t.regex(readFileSync(join(folder, file as string), 'utf8'), /! croner [\d.]+\s.*MIT/, 'the licence notice is kept');
    const { address } = await server.node();
    const { stdout, stderr } = await run(process.execPath, [join(folder, file as string), address, title]);
    t.deepEqual([stdout, stderr], ['hello true\n', '']);
    using certificates = new Certificates();
    const secured = await readyNode(t, certificates.options);
    const args = [join(folder, file as string), secured.address, title, certificates.options.tlsCa];
    t.is((await run(process.execPath, args)).stdout, 'hello true\n', 'over TLS');
    // Without the installed package, which a webpack bundle would find on the machine that built it.
    rmSync(join(app, 'node_modules'), { recursive: true });
    args[1] = `wss://${secured.address}`;
    t.deepEqual({ ...(await run(process.execPath, args)) }, { stdout: 'hello true\n', stderr: '' }, 'over WebSocket');
  });
}

for (const [title, bundle, format, source] of [
  ['esbuild', esbuild, 'cjs', `const { Vine } = require('keyval/vine');`],
  ['webpack', webpack, 'esm', `import Vine from 'keyval/vine';`],
] as const) {
  test.serial(
    `${title}: the gossip module (keyval/vine) bundles into one working file without the server's dependencies`,
    async (t) => {
      const app = installed(t, files);
      const name = format === 'esm' ? 'program.mjs' : 'program.cjs';
      const program = `const vine = Vine().listen('127.0.0.1').set('k', 'v');
      vine.on('data', 'k').then(console.log).then(() => vine.end());`;
      writeFileSync(join(app, name), source + program);
      await bundle(join(app, name), join(app, 'out'), format);
      rmSync(join(app, 'node_modules'), { recursive: true });
      t.notRegex(readFileSync(join(app, 'out', name), 'utf8'), /pino|piscina/);
      t.is((await run(process.execPath, [join(app, 'out', name)])).stdout, 'v\n');
    },
  );
}

for (const [title, bundle] of Object.entries({ esbuild, webpack })) {
  test.serial(
    `${title}: a program that uses require('keyval'), which includes the server, can be bundled and run`,
    async (t) => {
      const app = installed(t, files);
      writeFileSync(join(app, 'program.cjs'), `const { connect } = require('keyval');${main}`);
      const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
      t.teardown(() => rmSync(folder, { recursive: true }));
      await bundle(join(app, 'program.cjs'), folder, 'cjs');
      const { address } = await server.node();
      const { stdout } = await run(process.execPath, [join(folder, 'program.cjs'), address, `${title}, complete`]);
      t.is(stdout, 'hello true\n');
    },
  );
}

for (const [title, bundle] of Object.entries({ esbuild, webpack })) {
  test.serial(`${title}: with a custom condition, require() and import share one copy of keyval`, async (t) => {
    const app = installed(t, files);
    writeFileSync(join(app, 'shared.cjs'), `module.exports = [require('keyval'), require('keyval/client')];`);
    const program = `import { Client } from 'keyval/client';
    import required from './shared.cjs';
    console.log(required.map((entry) => entry.Client === Client).join());`;
    writeFileSync(join(app, 'program.mjs'), program);
    for (const format of ['esm', 'cjs'] as const) {
      await bundle(join(app, 'program.mjs'), join(app, format), format, ['production']);
      const file = join(app, format, format === 'esm' ? 'program.mjs' : 'program.cjs');
      t.is((await run(process.execPath, [file])).stdout, 'true,true\n', format);
    }
  });
}
